package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/iscsi"
)

// shared is a volume with two VMs, and their shares.
func shared(t *testing.T) (Blocks, []Share) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, b := t.Context(), NewMemory(1<<17, SectorSize).Session("a")
	check(Format(ctx, b))
	v, err := Open(ctx, b)
	check(err)
	var all []Share
	for _, name := range []string{"db", "web"} {
		def := Definition{Name: name, Slot: AutoSlot, MemoryMiB: 64, Boot: BootFirmware, Disks: []DiskDef{{Name: "root", SizeBytes: 1 << 20}}}
		def, err = v.Create(ctx, def, func(Definition) ([]byte, error) { return make([]byte, SectorSize), nil })
		check(err)
		s, err := v.ShareOf(ctx, name)
		check(err)
		if _, _, err := s.Open(b); !errors.Is(err, ErrNotReady) || s.Disks != nil {
			t.Errorf("a disk that may hold another one's former data: %v, %v", s.Disks, err)
		}
		check(v.Fill(ctx, def, "root", DiskNew, func(context.Context, *DiskIO) error { return nil }))
		s, err = v.ShareOf(ctx, name)
		check(err)
		all = append(all, s)
	}
	return b, all
}

// TestShares: no block is two VMs', and none has definitions or the partition table.
func TestShares(t *testing.T) {
	_, shares := shared(t)
	first := shares[0].Superblock
	all := []iscsi.Blocks{{First: 0, Count: first + arbiterAt/SectorSize}}
	for _, definitions := range []uint64{1 << 20, 8 << 20} {
		all = append(all, iscsi.Blocks{First: first + definitions/SectorSize, Count: slotMax / SectorSize})
	}
	for _, s := range shares {
		own, _ := s.Blocks()
		if all = append(all, own...); len(own) != 5 {
			t.Errorf("a disk, arbiter, counter, stamps and extras: %v", own)
		}
	}
	slices.SortFunc(all, func(a, b iscsi.Blocks) int { return int(a.First) - int(b.First) })
	for i, b := range all[1:] {
		if b.First < all[i].First+all[i].Count {
			t.Errorf("%v and %v overlap", all[i], b)
		}
	}
}

func TestShareOnAnotherVolume(t *testing.T) {
	b, shares := shared(t)
	other, _ := shared(t)
	s := shares[0]
	for _, damaged := range []uint64{s.Superblock, gptHeaderLBA} {
		was := make([]byte, SectorSize)
		ctx := t.Context()
		if err := errors.Join(b.Read(ctx, damaged, was), b.Write(ctx, damaged, make([]byte, SectorSize)), s.On(ctx, b), b.Write(ctx, damaged, was)); err != nil {
			t.Errorf("without block %d: %v", damaged, err)
		}
	}
	for _, wrong := range []Blocks{other, NewMemory(1, SectorSize).Session("a")} {
		if err := s.On(t.Context(), wrong); !errors.Is(err, ErrNotDuet) {
			t.Error(err)
		}
	}
}

func TestAddresses(t *testing.T) {
	for fields, want := range map[string]string{
		`"addresses": []`: "1 []",
		`"router": true`:  "4 []",
		`"addresses": [" 192.0.2.20", "", "2001:DB8::/64", "192.0.2.20"]`: "4 [192.0.2.20/32 2001:db8::/64]",
		`"addresses": ["192.0.2.20/24"]`:                                  "write 192.0.2.20 for that address alone, or 192.0.2.0/24 for its whole network",
		`"addresses": ["db.example"]`:                                     "expected an IP address or a network",
	} {
		d, err := withFields("db", fields)
		if err == nil {
			err = d.checkAddresses()
		}
		got := fmt.Sprint(d.Version(), " ", d.Networks())
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", fields, got, want)
		}
	}
}
