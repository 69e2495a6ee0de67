package volume

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/nocloud"
)

func withDisks(t *testing.T, d Definition, names ...string) Definition {
	d.Disks = nil
	for _, name := range names {
		d.Disks = append(d.Disks, DiskDef{Name: name, SizeBytes: 1 << 20})
	}
	d, err := d.complete(nil)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestPreviewNamesWhatIsDuplicated(t *testing.T) {
	db := withDisks(t, Definition{
		Name: "db", MemoryMiB: 64, Addresses: []string{"192.0.2.0/28"}, UpAddress: "192.0.2.9", UpPort: 80,
		CloudInit: &nocloud.Config{Hostname: "db.example.org", Address: "192.0.2.8/24"},
	}, "root")
	test := db
	test.Name = "test"
	p, err := Copy{Definition: test}.Preview([]Definition{db}, "db")
	for _, want := range []string{"192.0.2.0/28", "192.0.2.9", "192.0.2.8/24", "db.example.org"} {
		if err != nil || p.Original != "db" || !strings.Contains(fmt.Sprint(p.Lines), want) {
			t.Errorf("%+v lacks %s: %v", p, want, err)
		}
	}
	renamed := db
	renamed.Name = "orders"
	if p, _ := (Copy{Definition: db}).Preview([]Definition{renamed}, "db"); p.Original != "orders" {
		t.Errorf("beside a renamed original: %+v", p)
	}
	if p, err := (Copy{Definition: test}).Preview(nil, "db"); err != nil || p.Original != "" || p.Lines != nil {
		t.Errorf("without an original: %+v, %v", p, err)
	}
}

func TestReplacementKeepsAddedDisks(t *testing.T) {
	saved := withDisks(t, Definition{Name: "db", MemoryMiB: 64, Boot: BootFirmware}, "root", "gone")
	now := withDisks(t, saved, "logs", "root", "iso")
	now.CD, now.DiskBus, now.NoBackup, now.Addresses = "iso", BusSATA, []string{"logs"}, []string{"192.0.2.9"}
	c, u := Copy{Definition: saved, Replaces: now.UUID}, new(update)
	u.vms = []Definition{now}
	d, err := c.settle(u)
	want := []DiskDef{saved.Disks[0], saved.Disks[1], {Name: "logs", SizeBytes: 1 << 20, Bus: BusSATA}, {Name: "iso", SizeBytes: 1 << 20, Bus: BusSATA}}
	if err != nil || !slices.Equal(d.Disks, want) || d.CD != "iso" || !slices.Equal(d.NoBackup, now.NoBackup) {
		t.Errorf("%+v, %v", d, err)
	}
	u.vms[0].Pending = new(Pending)
	p, err := c.Preview(u.vms, "db")
	if !slices.Contains(p.Lines, "Its pending changes are dropped.") {
		t.Errorf("%+v, %v", p, err)
	}
	for _, want := range []string{"Disk root (1 MiB) is overwritten.", "Disk gone (1 MiB) is added.", `Setting addresses is removed; it is ["192.0.2.9"] now.`} {
		if err != nil || p.Original != "" || !slices.Contains(p.Lines, want) {
			t.Errorf("%+v lacks %q: %v", p, want, err)
		}
	}
	full := withDisks(t, saved, strings.Fields("root a b c d e f g h i j k l m n o")...)
	if _, err := c.Preview([]Definition{full}, "db"); !strings.Contains(fmt.Sprint(err), "first delete 1 of the disks that were added since: a, b") {
		t.Errorf("with 17 disks: %v", err)
	}
}

func FuzzStaticAddresses(f *testing.F) {
	for config, want := range map[string]string{
		"ethernets: {eth0: {addresses: [192.0.2.20/24, '2001:db8::5/64'], gateway4: 192.0.2.1}}": "192.0.2.20/24 2001:db8::5/64",
		"routes:\r\n- to: 10.0.0.0/8\r\n- to: 0.0.0.0/0\r\n# addresses: [192.0.2.7/24]":          "",
		"mac_address: 02:00:00:00:00:01\nsubnets:\n- type: static\n  address: \"192.0.2.21\"":    "192.0.2.21",
	} {
		if got := strings.Join(staticAddresses(config), " "); got != want {
			f.Errorf("%q has %q, want %q", config, got, want)
		}
		f.Add(config)
	}
	f.Fuzz(func(t *testing.T, config string) {
		for _, text := range staticAddresses(config) {
			if _, ok := network(text); !ok {
				t.Errorf("%q is no address", text)
			}
		}
	})
}
