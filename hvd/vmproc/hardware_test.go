package vmproc

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/nocloud"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
)

// defined is the process of a VM whose definition has those further fields, on a volume in memory.
func defined(t *testing.T, fields string) *Process {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, s := t.Context(), volume.NewMemory(1<<17, volume.SectorSize).Session("a")
	check(volume.Format(ctx, s))
	v, err := volume.Open(ctx, s)
	check(err)
	p := guarded(t, warden.Config{})
	p.def, err = volume.ParseDefinition([]byte(`{"name": "db", "memory_mib": 64, "mac": "02:00:00:00:00:01",
		"disks": [{"name": "root", "size_bytes": "1M"}, {"name": "iso", "size_bytes": "1M"}]` + fields + "}"))
	check(err)
	p.def, err = v.Create(ctx, p.def, func(volume.Definition) ([]byte, error) { return make([]byte, volume.SectorSize), nil })
	check(err)
	for _, k := range p.def.Disks {
		check(v.Fill(ctx, p.def, k.Name, volume.DiskNew, func(context.Context, *volume.DiskIO) error { return nil }))
	}
	p.share, err = v.ShareOf(ctx, "db")
	check(err)
	check(p.openDisks(s))
	return p
}

// TestHardware: a definition of the first releases gets the machine that it got there.
func TestHardware(t *testing.T) {
	for fields, want := range map[string]func(board.Config) bool{
		"": func(c board.Config) bool {
			return machine.Config{Board: c}.Version() == 1 && len(c.Disks) == 2 && c.MAC[5] == 1
		},
		`, "more_nics": [{"vlan": 20, "mtu": 9000}]`: func(c board.Config) bool {
			return machine.Config{Board: c}.Version() == 3 && c.Firmware == nil && c.NICs[0].MAC[5] == 1 && c.NICs[1].VLAN == 20 && c.NICs[1].MTU == 9000
		},
		`, "boot": "firmware", "cd": "iso", "kernel": "untouched"`: func(c board.Config) bool {
			return c.Firmware != nil && c.Untouched && c.Seed != [32]byte{} && !c.Disks[0].CD && !c.Disks[0].ReadOnly && c.Disks[1].CD
		},
		`, "disk_bus": "sata", "cloud_init": {}`: func(c board.Config) bool {
			return c.Disks[0].SATA && c.Disks[1].SATA && c.Disks[2].SATA
		},
		`, "cloud_init": {}`: func(c board.Config) bool {
			return len(c.Disks) == 3 && c.Disks[2].ReadOnly && c.Disks[2].Serial == seedName && !c.Disks[0].SATA && !c.Disks[2].SATA
		},
	} {
		p := defined(t, fields)
		if c, err := p.board(hardware{}, p.def); err != nil || !want(c) {
			t.Errorf("with %q: %v, disks %+v, cards %+v", fields, err, c.Disks, c.NICs)
		}
	}
}

// TestScreenAndBIOS: version 5 gives each way to boot a screen.
func TestScreenAndBIOS(t *testing.T) {
	p := defined(t, "")
	for _, offloads := range []bool{false, true} {
		if c, err := p.board(hardware{offloads: offloads}, p.def); err != nil || c.Screen != offloads {
			t.Errorf("direct, offloads %t: screen %t, %v", offloads, c.Screen, err)
		}
	}
	p = defined(t, `, "boot": "bios", "cd": "iso"`)
	c, err := p.board(hardware{offloads: true}, p.def)
	menu := slices.ContainsFunc(c.Firmware, func(f chipset.FirmwareFile) bool { return f.Name == "etc/show-boot-menu" && f.Data[0] == 1 })
	if err != nil || !c.BIOS || c.Screen || !menu || p.flashBytes() != boot.BIOSFlashBytes {
		t.Errorf("BIOS %t, screen %t, menu %t, a chip of %d bytes: %v", c.BIOS, c.Screen, menu, p.flashBytes(), err)
	}
}

// TestSeed: the guest's last disk has what the definition says when it boots, under another instance for each change.
func TestSeed(t *testing.T) {
	p := defined(t, `, "cloud_init": {"user_data": "#cloud-config\n# the first one\n"}`)
	next := p.def
	next.CloudInit = &nocloud.Config{}
	for _, def := range []volume.Definition{p.def, next} {
		disk := make([]byte, volume.SeedSize)
		if err := errors.Join(p.writeSeed(t.Context(), def), p.disks[2].Read(t.Context(), 0, disk)); err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(disk, []byte(instanceID(def))) || bytes.Contains(disk, []byte("the first one")) != (def.CloudInit == p.def.CloudInit) {
			t.Errorf("the disk isn't that of %+v", def.CloudInit)
		}
	}
	if instanceID(next) == instanceID(p.def) {
		t.Error("cloud-init would ignore the change")
	}
	next.CloudInit = &nocloud.Config{Address: "192.0.2.20/24"}
	disk, before := make([]byte, volume.SeedSize), instanceID(next)
	next.MAC = "02:00:00:00:00:77"
	err := errors.Join(p.writeSeed(t.Context(), next), p.disks[2].Read(t.Context(), 0, disk))
	if err != nil || !bytes.Contains(disk, []byte(next.MAC)) || instanceID(next) == before {
		t.Errorf("the address doesn't follow the card: %v", err)
	}
}

// TestStations: each card is announced in its VLAN, and in those that the guest has tagged itself.
func TestStations(t *testing.T) {
	cards := []board.NIC{{MAC: [6]byte{2, 1}}, {MAC: [6]byte{2, 2}, VLAN: 20}}
	from := func(mac [6]byte, vlan uint16) []byte {
		return board.Tagged(slices.Concat(make([]byte, 6), mac[:], make([]byte, 48)), vlan)
	}
	var s stations
	for _, f := range [][]byte{from(cards[0].MAC, 0), from(cards[0].MAC, 7), from(cards[0].MAC, 7), from(cards[1].MAC, 20), {1}} {
		s.learn(cards, f)
	}
	var got []board.NIC
	for _, f := range s.announcements(cards) {
		got = append(got, board.NIC{MAC: [6]byte(f[6:]), VLAN: board.VLANOf(f)})
	}
	if want := append(slices.Clone(cards), board.NIC{MAC: cards[0].MAC, VLAN: 7}); !slices.Equal(got, want) {
		t.Errorf("%+v", got)
	}
	for vlan := range uint16(4095) {
		s.learn(cards, from(cards[0].MAC, vlan))
	}
	if all := s.announcements(cards); len(all) != 2+4094 || board.VLANOf(all[len(all)-1]) != 4094 {
		t.Errorf("%d announcements", len(all))
	}
}

// TestSATANeedsVersionSeven: an older build refuses the guest's recording, also if the guest has booted
// before the partner was known.
func TestSATANeedsVersionSeven(t *testing.T) {
	p := withAES(t)
	for bus, want := range map[string]bool{"": false, volume.BusSATA: true} {
		p.def.DiskBus = bus
		if hw, err := p.hardware(t.Context(), p.def); err != nil || hw.pvpanic != want {
			t.Errorf("disk_bus=%s: %+v, %v", bus, hw, err)
		}
	}
}
