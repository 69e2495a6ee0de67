package define

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/settings"
	"github.com/duet-ft/duet/hvd/volume"
)

// fixed are the fields that no patch changes, and what does.
var fixed = map[string]string{
	"name":  "a VM can't be renamed by a patch: use duet vm rename",
	"uuid":  "it tells hosts and volume which VM this is, and never changes",
	"slot":  "it is the VM's place on the volume, and never changes",
	"disks": "they are changed by duet disk create, grow and delete",
}

// asleep are the fields that change only while the VM is stopped, and why.
var asleep = map[string]string{
	"memory_mib": "the guest has the memory that it was started with, and its copy on the other host needs as much",
	"cpu":        "the guest has read what its processor can do, and its programs rely on that",
	"cpus":       "the guest has the processors that it was started with",
	"protection": "a guest is started for lockstep or for checkpoints, and keeps that",
	"mac":        "the guest has read the address, and its copy on the other host needs the same",
	"vlan":       "the card is a part of the guest's hardware, and its copy on the other host needs the same",
	"mtu":        "the guest has read the size, and its copy on the other host needs the same",
	"more_nics":  "the cards are a part of the guest's hardware, and its copy on the other host needs the same",
	"cd":         "the drive is a part of the guest's hardware, and its copy on the other host needs the same",
	"disk_bus":   "the controller is a part of the guest's hardware, and its copy on the other host needs the same",
	"disks":      "a disk's bus is a part of the guest's hardware, and its copy on the other host needs the same",
	"cloud_init": "the guest has it on a disk, and reads that when it boots",
	"cid":        "the guest has read the address, and its copy on the other host needs the same",
	"boot":       "a guest with firmware has other hardware, and its copy on the other host needs the same",
	"output":     "both copies of the guest must go by the same rule",
}

// Text is a definition as Create takes it back: without the states of disks, which are Duet's.
func Text(def volume.Definition) (json.RawMessage, error) {
	def.Disks = slices.Clone(def.Disks)
	for i := range def.Disks {
		def.Disks[i].State = ""
	}
	return json.Marshal(def)
}

// Merge applies a JSON merge patch (RFC 7396) that a person may have written: a field that is null gets what Create chooses.
// It has volume.MaxDefinition bytes at most. Errors wrap volume.ErrInvalid.
func Merge(def volume.Definition, patch []byte) (volume.Definition, error) {
	invalid := func(err error) (volume.Definition, error) {
		return def, fmt.Errorf("%w: %w", volume.ErrInvalid, err)
	}
	if len(patch) > volume.MaxDefinition {
		return invalid(fmt.Errorf("it has %d bytes, and may have %d", len(patch), volume.MaxDefinition))
	}
	var fields map[string]json.RawMessage
	if err := settings.Decode(patch, new(volume.Definition)); err != nil { // with the place of what is wrong
		return invalid(err)
	}
	if err := settings.Decode(patch, &fields); err != nil {
		return invalid(err)
	}
	before, err := Text(def)
	if err != nil {
		return invalid(err)
	}
	var merged map[string]json.RawMessage
	if err := json.Unmarshal(before, &merged); err != nil {
		return invalid(err)
	}
	mergeInto(merged, fields)
	text, err := json.Marshal(merged)
	if err != nil {
		return invalid(err)
	}
	next, err := volume.ParseDefinition(text)
	if err != nil {
		return def, err
	}
	for i := range next.Disks { // their states aren't the patch's
		if i < len(def.Disks) && next.Disks[i].Name == def.Disks[i].Name {
			next.Disks[i].State = def.Disks[i].State
		}
	}
	next.RouterUndecided, next.Pending = def.RouterUndecided, def.Pending
	for name := range fields {
		if strings.EqualFold(name, "router") {
			next.RouterUndecided = false
		}
	}
	return next, refuse(def, next)
}

// mergeInto applies the fields of a patch to those of an object. An object is merged, too, and any other value takes the place of the former one.
func mergeInto(to, patch map[string]json.RawMessage) {
	for name, value := range patch {
		name = strings.ToLower(name)
		var inner map[string]json.RawMessage
		switch err := json.Unmarshal(value, &inner); {
		case err != nil:
			to[name] = value
		case inner == nil: // null
			delete(to, name)
		default:
			former := map[string]json.RawMessage{}
			_ = json.Unmarshal(to[name], &former) // there may be none
			mergeInto(former, inner)
			to[name], _ = json.Marshal(former) // it came from JSON
		}
	}
}

// refuse fails if a field differs that no patch changes.
func refuse(def, next volume.Definition) error {
	for _, name := range Changes(def, next) {
		if name == "disks" && volume.SameDisks(def, next) {
			continue
		}
		if why := fixed[name]; why != "" {
			return fmt.Errorf("%w: VM %s: %s: %s", volume.ErrInvalid, def.Name, name, why)
		}
	}
	return nil
}

// Changes are the fields that differ, by their names in JSON.
func Changes(a, b volume.Definition) (names []string) {
	a.Pending = b.Pending                       // They are no field.
	if a.RouterUndecided != b.RouterUndecided { // deciding for "no" changes router, too
		a.Router, a.RouterUndecided = !b.Router, b.RouterUndecided
	}
	if sameCards(a.MoreNICs, b.MoreNICs) && !slices.Equal(a.MoreNICs, b.MoreNICs) { // only their cables differ
		a.MoreNICs, a.Disconnected = b.MoreNICs, !b.Disconnected
	}
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	for i := range x.NumField() {
		if !reflect.DeepEqual(x.Field(i).Interface(), y.Field(i).Interface()) {
			name, _, _ := strings.Cut(x.Type().Field(i).Tag.Get("json"), ",")
			names = append(names, name)
		}
	}
	return names
}

// sameCards reports whether two lists have the same hardware, connected or not.
func sameCards(a, b []volume.NICDef) bool {
	return slices.EqualFunc(a, b, func(x, y volume.NICDef) bool {
		x.Disconnected = y.Disconnected
		return x == y
	})
}

// Told lists the fields that differ, for an event. Those that say what a guest may send, or what
// its backups lack, have their new values; others may hold passwords.
func Told(was, next volume.Definition) string {
	names := Changes(was, next)
	for i, name := range names {
		switch {
		case name == "router" && next.Router:
			names[i] = "router (now yes)"
		case name == "router":
			names[i] = "router (now no)"
		case name == "addresses":
			names[i] = "addresses (now " + cmp.Or(strings.Join(next.Addresses, " "), "none") + ")"
		case name == "no_backup":
			names[i] = "no_backup (now " + cmp.Or(strings.Join(next.NoBackup, " "), "none") + ")"
		}
	}
	return strings.Join(names, ", ")
}

// Asleep says why one of the fields changes only while the VM is stopped; empty if they may change at any time.
func Asleep(names []string) string {
	for _, name := range names {
		if why := asleep[name]; why != "" {
			return name + " changes only while the VM is stopped: " + why
		}
	}
	return ""
}
