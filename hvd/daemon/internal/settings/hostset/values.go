// Package hostset changes the settings of a running host: host.json, the password, the certificate,
// the key for updates, the alerts and the backups of VMs.
//
// # Place
//
// Package settings has the host's Store, and decides when staged changes apply. values.go and
// check.go are pure; files.go has the I/O.
//
// # The life of a change
//
//	patch --> checked --+--> live fields: written at once
//	                    +--> the others: staged --> Apply, when no VM is on the host --+
//	                                                                                   |
//	          kept <-- Confirm -- on trial, if network or storage changed <------------+
//	                                  +-- Undo, or the process starts anew --> the old values
//
// Staged values stay out of host.json, because the VMs' processes read that file when they start.
//
// # Fields of the pair
//
// Each of their paths has a version. The hosts exchange versions and values, and the later version
// wins, so a host that was off catches up. A path that was never changed through the API has no
// version, and each host keeps its own value. Only a new host inherits such values: see alike.go.
//
// # Files
//
//	/perm/duet/settings.json    staged values, the old values of a trial, the versions, and the
//	                            VMs' names for backup.exclude
//	/perm/duet/alerts.json      hostcfg.Alerts
//	/perm/duet/proxy.json       proxy.Settings
//	/perm/duet-secrets/backup.json    hostcfg.Backup
package hostset

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/proxy"
	"github.com/duet-ft/duet/hvd/settings"
)

// These settings have files of their own.
const (
	Password    = "password"
	Certificate = "certificate"
	UpdateKey   = "update_key"
	Alerts      = "alerts"
	Backup      = "backup"
	Proxy       = "proxy"
)

var (
	ownFiles = []string{Password, Certificate, UpdateKey, Alerts, Backup, Proxy}
	// Shared are the fields that belong to the pair.
	Shared = []string{Alerts, Backup, "mirror", "ntp", Password, "plain_http", Proxy, "stall_limit_ms", "syslog", "token", UpdateKey, "volume"}
	// live are the fields that apply at once. A new field of host.json needs a restart until it is
	// here.
	live = []string{Alerts, Backup, Certificate, "mirror", "ntp", Password, "plain_http", Proxy, "syslog", "token", UpdateKey, "ups"}
	// network are the fields that appliance/netcfg applies.
	network = []string{"bond", "direct", "management", "mtu", "static", "storage", "vlan"}
)

// Values maps paths, such as "vlan" or "static.address", to JSON texts. In a difference between two
// Values, "" stands for a path that is removed.
type Values map[string]string

func field(path string) string {
	name, _, _ := strings.Cut(path, ".")
	return name
}

func (v Values) Paths() []string { return slices.Sorted(maps.Keys(v)) }

// Has reports whether a path belongs to one of the fields.
func (v Values) Has(fields ...string) bool { return len(v.only(fields...)) > 0 }

// HasNetwork reports whether a path is about the host's networks.
func (v Values) HasNetwork() bool { return v.Has(network...) }

// Text is the value of a path that holds a string, or "".
func (v Values) Text(path string) (s string) {
	_ = json.Unmarshal([]byte(v[path]), &s) // a missing path gives ""
	return s
}

func (v Values) setText(path, s string) {
	delete(v, path)
	if s != "" {
		b, _ := json.Marshal(s)
		v[path] = string(b)
	}
}

func (v Values) filter(keep func(path string) bool) Values {
	kept := Values{}
	for path, value := range v {
		if keep(path) {
			kept[path] = value
		}
	}
	return kept
}

func (v Values) only(fields ...string) Values {
	return v.filter(func(path string) bool { return slices.Contains(fields, field(path)) })
}

func (v Values) without(fields ...string) Values {
	return v.filter(func(path string) bool { return !slices.Contains(fields, field(path)) })
}

// with applies a difference.
func (v Values) with(diff Values) Values {
	next := Values{}
	maps.Copy(next, v)
	maps.Copy(next, diff)
	return next.filter(func(path string) bool { return next[path] != "" })
}

// to returns the difference that turns v into next.
func (v Values) to(next Values) Values {
	diff := next.filter(func(path string) bool { return v[path] != next[path] })
	for path := range v {
		if next[path] == "" {
			diff[path] = ""
		}
	}
	return diff
}

// object returns the values as a nested JSON object.
func (v Values) object() json.RawMessage {
	top := map[string]any{}
	for path, value := range v {
		name, inner, nested := strings.Cut(path, ".")
		if !nested {
			top[name] = json.RawMessage(value)
			continue
		}
		fields, _ := top[name].(map[string]json.RawMessage)
		if fields == nil {
			fields = map[string]json.RawMessage{}
			top[name] = fields
		}
		fields[inner] = json.RawMessage(value)
	}
	b, _ := json.MarshalIndent(top, "", "  ") // invalid JSON gives nil, which no parser accepts
	return b
}

// merged applies the fields of a merge patch (RFC 7396). Paths have two parts at most.
func (v Values) merged(patch map[string]json.RawMessage) Values {
	next := v.with(nil)
	for name, value := range patch {
		name = strings.ToLower(name)
		var inner map[string]json.RawMessage
		switch err := json.Unmarshal(value, &inner); {
		case err != nil:
			next[name] = string(value)
		case inner == nil:
			next = next.without(name)
		}
		for key, value := range inner {
			path := name + "." + strings.ToLower(key)
			if next[path] = mergedValue(next[path], value); next[path] == "" {
				delete(next, path)
			}
		}
	}
	return next
}

// mergedValue patches the value of one path, which may be an object. "" means that nothing is left.
func mergedValue(old string, patch json.RawMessage) string {
	var changes map[string]json.RawMessage
	if json.Unmarshal(patch, &changes) != nil {
		return string(patch)
	}
	fields := map[string]json.RawMessage{}
	_ = json.Unmarshal([]byte(old), &fields) // there may be no old value
	for key, value := range changes {
		key = strings.ToLower(key)
		if string(value) == "null" {
			delete(fields, key)
		} else {
			fields[key] = value
		}
	}
	if changes == nil || len(fields) == 0 {
		return ""
	}
	b, _ := json.Marshal(fields) // it came from JSON
	return string(b)
}

func valuesOf(cfg *hostcfg.Config) Values {
	b, _ := json.Marshal(cfg) // it has only strings, numbers and addresses
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(b, &fields)
	return Values{}.merged(fields)
}

// Config parses the values that belong in host.json.
func (v Values) Config() (*hostcfg.Config, error) {
	cfg, err := hostcfg.Parse(v.without(ownFiles...).object())
	return cfg, withoutPlace(err)
}

// withoutPlace drops an error's line and column, which refer to a text that the user never saw.
func withoutPlace(err error) error {
	if e := (*settings.Error)(nil); errors.As(err, &e) {
		return errors.New(e.Cause)
	}
	return err
}

// patchable has the fields of a patch that aren't plain texts.
type patchable struct {
	hostcfg.Config
	Alerts *hostcfg.Alerts `json:"alerts"`
	Backup *hostcfg.Backup `json:"backup"`
	Proxy  *proxy.Settings `json:"proxy"`

	CertificatePassword string `json:"certificate_password" settings:"secret"`
}

// Patched applies a merge patch that a person may have written. Check judges the result.
func (v Values) Patched(patch []byte) (Values, error) {
	var fields map[string]json.RawMessage
	text, err := settings.Clean(patch)
	if err != nil {
		return nil, err
	}
	if json.Unmarshal(text, &fields) != nil {
		return nil, errors.New(`a change must be a JSON object, such as {"vlan": 42}`)
	}
	rest := map[string]json.RawMessage{}
	for name, value := range fields {
		if slices.Contains(network, strings.ToLower(name)) {
			value = []byte(settings.WithPrefixLengths(string(value)))
			fields[name] = value
		}
		if lower := strings.ToLower(name); sections[lower].path != nil || !slices.Contains(ownFiles, lower) {
			rest[name] = value
		} else if json.Unmarshal(value, new(string)) != nil {
			return nil, errors.New(lower + " must be a text in quotes")
		}
	}
	text, _ = json.Marshal(rest) // it came from JSON
	if err := settings.Decode(text, new(patchable)); err != nil {
		return nil, withoutPlace(err)
	}
	next := v.merged(fields)
	return next, next.convertBinary()
}

// secrets are the paths whose values are never shown.
var secrets = append(secretsOf("", reflect.TypeFor[patchable]()), Password, Certificate)

func secretsOf(prefix string, t reflect.Type) (paths []string) {
	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Tag.Get("settings") == "secret":
			paths = append(paths, prefix+name)
		case f.Type.Kind() == reflect.Pointer:
			paths = append(paths, secretsOf(prefix+name+".", f.Type.Elem())...)
		}
	}
	return paths
}

// redacted returns the values without their secrets, and the paths of the secrets that are set.
func (v Values) redacted() (shown Values, set []string) {
	shown = v.with(nil)
	for _, path := range secrets {
		parts := strings.Split(path, ".")
		n := min(len(parts), 2) // further parts are within the value
		outer := strings.Join(parts[:n], ".")
		if rest, found := withoutMember(shown[outer], parts[n:]); found {
			shown, set = shown.with(Values{outer: rest}), append(set, path)
		}
	}
	slices.Sort(set)
	return shown, set
}

// withoutMember removes a nested member from a JSON value. "" means that nothing is left.
func withoutMember(value string, keys []string) (rest string, found bool) {
	if len(keys) == 0 || value == "" {
		return "", value != ""
	}
	var members map[string]json.RawMessage
	_ = json.Unmarshal([]byte(value), &members) // a non-object has no members
	rest, found = withoutMember(string(members[keys[0]]), keys[1:])
	return mergedValue(value, fmt.Appendf(nil, "{%q: %s}", keys[0], cmp.Or(rest, "null"))), found
}

func isCHAP(path string) bool {
	return slices.Contains([]string{"volume.user", "volume.secret", "volume.target_user", "volume.target_secret"}, path)
}
