package volume

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// TestNICs: each card gets an address, keeps it when another one goes, and shares it with nobody.
func TestNICs(t *testing.T) {
	ctx := t.Context()
	v := open(t, newMemory(t, 512).Session("a"))
	d, err := ParseDefinition([]byte(`{"name": "db", "memory_mib": 64, "disks": [{"name": "root", "size_bytes": "1M"}],
		"vlan": 10, "more_nics": [{"vlan": 20, "mtu": 9000}, {}, {"mac": " 02:00:00:00:00:0A "}]}`))
	must(t, err)
	d, err = v.create(ctx, d)
	must(t, err)
	was := d.NICs()
	if len(was) != 4 || was[0].VLAN != 10 || was[1].MTU != 9000 || !d.Newer() || slotVersion(t, v) != 2 {
		t.Fatalf("%+v", was)
	}
	d, err = v.Redefine(ctx, "db", "", func(d Definition) (Definition, error) {
		d.MoreNICs = append(slices.Clone(d.MoreNICs[1:]), NICDef{}, NICDef{})
		return d, nil
	})
	if must(t, err); d.MoreNICs[0] != was[2] {
		t.Errorf("%+v, and before %+v", d.NICs(), was)
	}
	other := vm("web", 1)
	for _, c := range []Definition{{MAC: "02:00:00:00:00:0a"}, {MoreNICs: []NICDef{{MAC: was[0].MAC}}}, {MoreNICs: []NICDef{{MAC: "02-00-00-00-00-0a"}}}} {
		other.MAC, other.MoreNICs = c.MAC, c.MoreNICs
		if _, err := v.create(ctx, other); !errors.Is(err, ErrExists) {
			t.Errorf("%+v: %v", c.NICs(), err)
		}
	}
}

func TestNewerFieldsRefused(t *testing.T) {
	v := open(t, newMemory(t, 512).Session("a"))
	for fields, want := range map[string]string{
		`"vlan": 4095`:                 "vlan 4095: expected 1 to 4094",
		`"more_nics": [{"mtu": 100}]`:  "network card 2: mtu 100: expected 1280 to 9000",
		`"more_nics": [{"mac": "no"}]`: `network card 2: mac "no"`,
		`"mac": "02:00:00:00:00:01", "more_nics": [{}, {"mac": "02:00:00:00:00:01"}]`: "network card 3: mac 02:00:00:00:00:01: another card",
		`"more_nics": [{}, {}, {}, {}, {}, {}, {}, {}]`:                               "9 network cards: expected at most 8",
		`"cd": "root"`:                         "only a VM with boot=firmware",
		`"cd": "iso", "boot": "firmware"`:      `cd "iso": expected the name of one of its disks`,
		`"cloud_init": {"hostname": "a b\nc"}`: "cloud_init: ",
	} {
		d, err := ParseDefinition([]byte(`{"name": "db", "memory_mib": 64, "disks": [{"name": "root", "size_bytes": "1M"}], ` + fields + "}"))
		must(t, err)
		if _, err := v.create(t.Context(), d); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", fields, err)
		}
	}
}

// TestBIOSDefinition: it may have a CD, has no variables, and released hosts must not read it.
func TestBIOSDefinition(t *testing.T) {
	d, err := ParseDefinition([]byte(`{"name": "db", "memory_mib": 64, "disks": [{"name": "iso", "size_bytes": "1M"}], "boot": "BIOS", "cd": "iso"}`))
	must(t, err)
	d, err = open(t, newMemory(t, 512).Session("a")).create(t.Context(), d)
	must(t, err)
	if d.Boot != BootBIOS || d.Version() != checkpointVersion || d.hasExtras() {
		t.Errorf("boot %q, version %d, extras: %t", d.Boot, d.Version(), d.hasExtras())
	}
}

// TestDeletedCD: the drive goes with its disk, so that the definition can still be read.
func TestDeletedCD(t *testing.T) {
	v := open(t, newMemory(t, 512).Session("a"))
	d := withFirmware("db")
	d.CD, d.Disks = "iso", append(d.Disks, DiskDef{Name: "iso", SizeBytes: 1 << 20})
	d, err := v.create(t.Context(), d)
	must(t, err)
	must(t, v.RemoveDisk(t.Context(), d, "iso"))
	if d, err = v.Definition(t.Context(), "db"); err != nil || d.CD != "" {
		t.Errorf("%q, %v", d.CD, err)
	}
}
