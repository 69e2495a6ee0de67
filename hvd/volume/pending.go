package volume

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Pending are the changes that wait for a user's next start of a VM. They are the difference to the
// definition, so that the fields that they don't name can go on changing. A Pending is never
// modified, since copies of a Definition share it.
type Pending struct {
	// Fields has new values in JSON by their paths, such as "memory_mib", "cloud_init.hostname" or
	// "disks.root.bus". null is the default.
	Fields map[string]json.RawMessage `json:"fields,omitempty"`
	// Add are new disks, whose space is reserved and zeroed.
	Add []DiskDef `json:"add_disks,omitempty"`
	// Delete names disks, which stay whole until the changes are applied.
	Delete []string `json:"delete_disks,omitempty"`
}

// values are the fields of a definition by their paths. An object has the value {} beside its
// fields. Of the disks they have only the buses.
type values map[string]json.RawMessage

const null = "null"

func busPath(disk string) string { return "disks." + disk + ".bus" }

func (d Definition) values() values {
	all, top := values{}, values{}
	text, _ := json.Marshal(d) // It has only texts, numbers and lists of them.
	_ = json.Unmarshal(text, &top)
	delete(top, "disks")
	for name, value := range top {
		var inner values
		if all[name] = value; json.Unmarshal(value, &inner) == nil {
			all[name] = json.RawMessage("{}")
			for field, value := range inner {
				all[name+"."+field] = value
			}
		}
	}
	for _, k := range d.Disks {
		if k.Bus != "" {
			all[busPath(k.Name)], _ = json.Marshal(k.Bus)
		}
	}
	return all
}

// Value returns the JSON of the field with a path as in Pending.Fields, or nil for a default.
func (d Definition) Value(path string) json.RawMessage { return d.values()[path] }

// changesTo returns the changes that make next of v.
func (v values) changesTo(next values) values {
	changes := values{}
	for path := range v {
		changes[path] = json.RawMessage(null)
	}
	maps.Copy(changes, next)
	maps.DeleteFunc(changes, func(path string, value json.RawMessage) bool { return string(value) == string(v[path]) })
	return changes
}

// with returns the definition with other values.
func (d Definition) with(changes values) (Definition, error) {
	all, top := d.values(), map[string]any{}
	maps.Copy(all, changes)
	for _, path := range slices.Sorted(maps.Keys(all)) { // An object comes before its fields.
		name, field, nested := strings.Cut(path, ".")
		switch object, _ := top[name].(values); {
		case object != nil:
			object[field] = all[path]
		case nested:
		case string(all[path]) == "{}":
			top[name] = values{}
		default:
			top[name] = all[path]
		}
	}
	next := Definition{RouterUndecided: d.RouterUndecided}
	text, err := json.Marshal(top)
	if err == nil {
		err = decodeStrict(text, &next)
	}
	next.Disks = slices.Clone(d.Disks)
	for i, k := range next.Disks {
		if next.Disks[i].Bus = ""; err == nil && all[busPath(k.Name)] != nil {
			err = json.Unmarshal(all[busPath(k.Name)], &next.Disks[i].Bus)
		}
	}
	return next, err
}

// Next returns the definition as it is once its pending changes are applied.
func (d Definition) Next() Definition {
	next, _ := d.next() // What the volume stores or reads has passed checkPending.
	return next
}

func (d Definition) next() (Definition, error) {
	p := d.Pending
	if p == nil {
		return d, nil
	}
	d.Disks = append(disksBut(d.Disks, p.Delete), p.Add...)
	next, err := d.with(p.Fields)
	next.forgetDeleted()
	next.tidyBuses()
	return next, err
}

// deletes reports whether the deletion of a disk is pending.
func (d Definition) deletes(disk string) bool {
	return d.Pending != nil && slices.Contains(d.Pending.Delete, disk)
}

// forgetDeleted takes the disks that the VM doesn't have out of the fields that name disks.
func (d *Definition) forgetDeleted() {
	gone := func(disk string) bool { return d.find(disk) < 0 }
	if d.NoBackup = slices.DeleteFunc(slices.Clone(d.NoBackup), gone); len(d.NoBackup) == 0 {
		d.NoBackup = nil
	}
	if gone(d.CD) {
		d.CD = ""
	}
}

// aimAt makes the difference to next the pending changes.
func (d *Definition) aimAt(next Definition) {
	p, kept := &Pending{}, *d
	for _, k := range d.Disks {
		if next.find(k.Name) < 0 {
			p.Delete = append(p.Delete, k.Name)
		}
	}
	for _, k := range next.Disks {
		if k.Bus = ""; d.find(k.Name) < 0 {
			p.Add = append(p.Add, k)
		}
	}
	kept.Disks = disksBut(d.Disks, p.Delete)
	kept.forgetDeleted()
	next.forgetDeleted()
	p.Fields = kept.values().changesTo(next.values())
	if d.Pending = p; len(p.Fields)+len(p.Add)+len(p.Delete) == 0 {
		d.Pending = nil
	}
}

// supersede carries the pending changes of old over to d, which has changed at once. The later
// change of a field wins, and a card that stays keeps its cable.
func (d *Definition) supersede(old Definition) {
	if d.Pending = old.Pending; d.Pending == nil {
		return
	}
	cabled := *d // d with the cables of old
	cabled.MoreNICs = slices.Clone(d.MoreNICs)
	cabled.plug(old.NICs())
	p := *old.Pending
	p.Fields = maps.Clone(p.Fields)
	for path := range old.values().changesTo(cabled.values()) {
		delete(p.Fields, path)
	}
	d.Pending = &p
	next := d.Next()
	next.plug(old.Next().NICs())
	next.plug(slices.DeleteFunc(d.NICs(), func(n NICDef) bool { return slices.Contains(old.NICs(), n) }))
	d.aimAt(next)
}

// plug connects or disconnects each card like the one with its MAC address in a list.
func (d *Definition) plug(like []NICDef) {
	for _, n := range like {
		if n.MAC == d.MAC {
			d.Disconnected = n.Disconnected
		}
		if i := slices.IndexFunc(d.MoreNICs, func(m NICDef) bool { return m.MAC == n.MAC }); i >= 0 {
			d.MoreNICs[i].Disconnected = n.Disconnected
		}
	}
}

// checkPending fails if the pending changes couldn't be applied.
func (d Definition) checkPending() error {
	if d.Pending == nil {
		return nil
	}
	next, err := d.next()
	if err == nil && (next.Name != d.Name || next.UUID != d.UUID || next.Slot != d.Slot) {
		err = fmt.Errorf("%w: VM %s keeps its name, UUID and slot", ErrInvalid, d.Name)
	}
	if err = cmp.Or(err, next.check()); err != nil {
		return fmt.Errorf("%w; that is with its pending changes, of which duet vm withdraw %s FIELD withdraws one", err, d.Name)
	}
	return nil
}

// withNext returns VMs as they are and as they will be, since both claim their addresses.
func withNext(vms ...Definition) []Definition {
	all := slices.Clone(vms)
	for _, d := range vms {
		if d.Pending != nil {
			all = append(all, d.Next())
		}
	}
	return all
}

// ReservedMiB is the memory that the VM has now or after its pending changes, whichever is more.
func (d Definition) ReservedMiB() int { return max(d.MemoryMiB, d.Next().MemoryMiB) }

// pendingOf returns the VMs' pending changes by their UUIDs, as a slot stores them.
func pendingOf(vms []Definition) map[string]*Pending {
	all := map[string]*Pending{}
	for _, d := range vms {
		if d.Pending != nil {
			all[d.UUID] = d.Pending
		}
	}
	return all
}
