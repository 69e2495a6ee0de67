package define

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/volume"
)

func TestMerge(t *testing.T) {
	def := volume.Definition{
		Name: "db", UUID: "6ba7b810-9dad-41d1-80b4-00c04fd430c8", Slot: 3, MemoryMiB: 2048, MAC: "02:12:34:56:78:9a", CID: 6,
		Disks: []volume.DiskDef{{Name: "root", SizeBytes: 1<<60 - 4096, State: volume.DiskPartial}}, Output: volume.OutputVerified, Cmdline: "quiet",
	}
	for _, c := range []struct {
		patch, changes, asleep string
		want                   func(d volume.Definition) bool
	}{
		{`{}`, "", "", func(d volume.Definition) bool { return true }},
		{`{"memory_mib": 4096}`, "memory_mib", "memory_mib changes only while", func(d volume.Definition) bool { return d.MemoryMiB == 4096 }},
		{`{"Memory_MiB": "4G", "cmdline": "quiet"}`, "memory_mib", "memory_mib", func(d volume.Definition) bool { return d.MemoryMiB == 4096 }},
		{"\ufeff{\"cmdline\": null, \"kernel\": \"untouched\"}", "kernel cmdline", "", func(d volume.Definition) bool { return d.Cmdline == "" && d.Kernel == "untouched" }},
		{`{"mac": null, "output": null}`, "mac output", "mac changes only", func(d volume.Definition) bool { return d.MAC == "" && d.Output == "" }},
		{`{"disk_bus": " SATA"}`, "disk_bus", "disk_bus changes only", func(d volume.Definition) bool { return d.Bus("root") == "sata" }},
		{`{"disk_bus": "virtio"}`, "", "", func(d volume.Definition) bool { return d.Bus("root") == "virtio" }},
		{
			`{"disks": [{"name": "root", "size_bytes": 1152921504606842880, "bus": "sata"}]}`, "disks", "disks changes only",
			func(d volume.Definition) bool {
				return d.Bus("root") == "sata" && d.Disks[0].State == volume.DiskPartial
			},
		},
		{`{"unprotected": true}`, "unprotected", "", func(d volume.Definition) bool { return d.Unprotected }},
		{`{"name": "db", "slot": 3, "disks": [{"name": "root", "size_bytes": 1152921504606842880}]}`, "", "", func(d volume.Definition) bool { return true }},
	} {
		got, err := Merge(def, []byte(c.patch))
		changes := Changes(def, got)
		if err != nil || !c.want(got) || strings.Join(changes, " ") != c.changes || !strings.HasPrefix(Asleep(changes), c.asleep) || c.asleep == "" && Asleep(changes) != "" {
			t.Errorf("%s: %+v, changes %q (%q), %v", c.patch, got, changes, Asleep(changes), err)
		}
	}
	for patch, want := range map[string]string{
		`{"memory": 5}`:                   "line 1, column 2: memory: there is no such field; did you mean memory_mib?",
		`{"name": "web"}`:                 "VM db: name: a VM can't be renamed by a patch: use duet vm rename",
		`{"uuid": null}`:                  "VM db: uuid: it tells hosts and volume which VM this is",
		`{"slot": 4}`:                     "VM db: slot: it is the VM's place on the volume",
		`{"disks": []}`:                   "VM db: disks: they are changed by duet disk create, grow and delete",
		`{"disks": [{"name": "root"}]}`:   "VM db: disks: they are changed by",
		`[]`:                              "it must be an object in braces",
		`{"cid": 5, "CID": 6}`:            "cid is given twice",
		strings.Repeat(" ", 1<<20) + "{}": "it has 1048578 bytes",
	} {
		got, err := Merge(def, []byte(patch))
		if !errors.Is(err, volume.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %+v, %v, want %q", patch, got, err, want)
		}
	}
	text, err := Text(def)
	again, wrong := volume.ParseDefinition(text)
	def.Disks[0].State = ""
	if err != nil || wrong != nil || !reflect.DeepEqual(again, def) {
		t.Errorf("%s is %+v (%v, %v)", text, again, err, wrong)
	}
}

// TestMergeObjects: a patch changes the fields of cloud_init that it names.
func TestMergeObjects(t *testing.T) {
	var def volume.Definition
	for _, step := range [][2]string{
		{`{"cloud_init": {"hostname": "db", "user_data": null}}`, `{"hostname":"db"}`},
		{`{"cloud_init": {"User_Data": "#cloud-config"}}`, `{"hostname":"db","user_data":"#cloud-config"}`},
		{`{"cloud_init": {"hostname": null}}`, `{"user_data":"#cloud-config"}`},
		{`{"cloud_init": null}`, `null`},
	} {
		var err error
		def, err = Merge(def, []byte(step[0]))
		if got, _ := json.Marshal(def.CloudInit); err != nil || string(got) != step[1] {
			t.Errorf("%s: %s, %v", step[0], got, err)
		}
	}
}

func FuzzMerge(f *testing.F) {
	def := volume.Definition{Name: "db", MemoryMiB: 64, Disks: []volume.DiskDef{{Name: "root", SizeBytes: 1 << 20}}}
	f.Add([]byte(`{"memory_mib": "4G", "mac": null}`))
	f.Add([]byte(`{"disks": [null], "CMDLINE": "a"}`))
	f.Fuzz(func(t *testing.T, patch []byte) {
		got, err := Merge(def, patch)
		if err != nil {
			return
		}
		if got.Name != def.Name || got.UUID != def.UUID || len(got.Disks) != 1 || got.Disks[0] != def.Disks[0] {
			t.Errorf("%s made %+v", patch, got)
		}
		if text, err := Text(got); err != nil || !json.Valid(text) {
			t.Errorf("%s made %s, %v", patch, text, err)
		}
	})
}

func TestTold(t *testing.T) {
	plain, free := volume.Definition{}, volume.Definition{Cmdline: "password=x", Router: true, Addresses: []string{"192.0.2.7", "2001:db8::/64"}}
	for _, c := range [][2]string{
		{Told(plain, free), "router (now yes), addresses (now 192.0.2.7 2001:db8::/64), cmdline"},
		{Told(free, plain), "router (now no), addresses (now none), cmdline"},
	} {
		if c[0] != c[1] {
			t.Errorf("%q, want %q", c[0], c[1])
		}
	}
}

func TestOnlyRouterDecidesAnOldDefinition(t *testing.T) {
	old := volume.Definition{Name: "db", RouterUndecided: true}
	for patch, told := range map[string]string{
		`{"up_port": 22}`: "up_port", `{"Router": false}`: "router (now no)",
		`{"router": null}`: "router (now no)", `{"router": true}`: "router (now yes)",
	} {
		next, err := Merge(old, []byte(patch))
		if err != nil || Told(old, next) != told || next.RouterUndecided != (told == "up_port") {
			t.Errorf("%s: %q, %+v, %v", patch, Told(old, next), next, err)
		}
	}
}
