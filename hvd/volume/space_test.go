package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestFragments creates, grows and deletes at random on a small volume. Only a lack of room in all
// refuses anything, and each disk keeps its content.
func TestFragments(t *testing.T) {
	ctx, r := t.Context(), rand.New(rand.NewPCG(3, 4))
	m := NewMemory(MinBytes/4096, 4096)
	must(t, Format(ctx, m.Session("format")))
	v := extended(t, m.Session("a"))
	empty, model, pieces, refused := free(t, v), map[string][]byte{}, 0, 0
	for range 80 {
		name := fmt.Sprint("vm", r.IntN(10))
		old, room := model[name], free(t, v)/alignment*alignment
		n := uint64(len(old)) + alignment + r.Uint64N(2000)*4096
		def, err := v.Definition(ctx, name)
		switch {
		case old == nil:
			def = vm(name, 0)
			def.Disks[0].SizeBytes = n
			if _, err = v.create(ctx, def); err == nil {
				err = zeroed(ctx, v, name, "root")
			}
		case r.IntN(3) == 0:
			must(t, errors.Join(err, v.Delete(ctx, name, "")))
			delete(model, name)
			continue
		default:
			err = build(ctx, v, Growth{def, "root", n}, nil)
		}
		if fits := roundUp(n, alignment)-roundUp(uint64(len(old)), alignment) <= room; !fits && errors.Is(err, ErrFull) {
			refused++
			continue
		}
		must(t, err)
		model[name] = append(old, make([]byte, int(n)-len(old))...)
		d, err := v.OpenDisk(ctx, name, "root")
		must(t, err)
		ends := d.layout.Load().ends
		pieces = max(pieces, len(ends))
		for _, end := range ends { // across each border, in parts of blocks
			p := model[name][end*4096-4608 : min(n, end*4096+1536)]
			copy(p, strings.Repeat(fmt.Sprint(name, r.Int()), len(p)))
			must(t, d.Write(ctx, (end*4096-4608)/SectorSize, p))
		}
		if !bytes.Equal(read(t, v, name, "root"), model[name]) {
			t.Fatalf("disk of %s at %v has other content", name, d.layout.Load().extents)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(model)) {
		if !bytes.Equal(read(t, v, name, "root"), model[name]) {
			t.Errorf("disk of %s was overwritten", name)
		}
		must(t, v.Delete(ctx, name, ""))
	}
	if pieces < 3 || refused == 0 || free(t, v) != empty || slotVersion(t, v) != 1 {
		t.Errorf("%d pieces at most, %d refusals; then %d bytes free of %d, version %d", pieces, refused, free(t, v), empty, slotVersion(t, v))
	}
}

// TestOlderPartner: version 6 is written only with permission, and only while it is needed.
func TestOlderPartner(t *testing.T) {
	ctx := t.Context()
	m, db := restored(t)
	v := open(t, m.Session("a"))
	zero := func(ctx context.Context, d *DiskIO) error { return Zero(ctx, d, nil) }
	before := m.clone()
	for what, err := range map[string]error{
		"snapshot":      build(ctx, v, &Copy{Definition: db, Snapshot: &Snapshot{Name: "s"}}, nil),
		"second extent": v.GrowDisk(ctx, db, "root", 2<<20, zero),
	} {
		if !errors.Is(err, ErrOldFormat) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if !maps.EqualFunc(m.data, before.data, bytes.Equal) || slotVersion(t, v) != newerVersion {
		t.Errorf("a refusal has written, or a restore has left version %d", slotVersion(t, v))
	}
	room := free(t, v)
	if err := v.GrowDisk(ctx, db, "data", 9<<20, func(context.Context, *DiskIO) error { return errPowerCut }); !errors.Is(err, errPowerCut) {
		t.Fatal(err)
	}
	if must(t, v.Shed(ctx, db)); free(t, v) != room {
		t.Errorf("a growth in place that failed keeps %d bytes", room-free(t, v))
	}
	must(t, extended(t, m.Session("b")).GrowDisk(ctx, db, "root", 2<<20, zero))
	if _, err := v.Disk(ctx, "db", "root"); err == nil || slotVersion(t, v) != extentsVersion {
		t.Errorf("a disk in two pieces has one extent, or version %d", slotVersion(t, v))
	}
	must(t, v.RemoveDisk(ctx, db, "root"))
	if got := describe(t, v)["db"]; got != "512 v1 1092:d1/d1" || slotVersion(t, v) != newerVersion {
		t.Errorf("without that disk: %q, version %d", got, slotVersion(t, v))
	}
}

// TestFullPair: 64 VMs with firmware, three disks and a snapshot each fit, and sgdisk agrees.
func TestFullPair(t *testing.T) {
	ctx := t.Context()
	m := NewMemory(1<<30/512, 512)
	must(t, Format(ctx, m.Session("format")))
	v := extended(t, m.Session("a"))
	empty := free(t, v)
	for i := range MaxVMs {
		d := vm(fmt.Sprint("vm", i), 1)
		d.Boot, d.Disks = BootFirmware, append(d.Disks, DiskDef{Name: "b", SizeBytes: 1 << 20}, DiskDef{Name: "c", SizeBytes: 1 << 20})
		_, err := v.create(ctx, d)
		must(t, err)
	}
	list, err := v.Definitions(ctx)
	must(t, err)
	must(t, v.update(ctx, func(u *update) error { // in one update, which saves seconds
		for _, d := range list {
			c, draft := &Copy{Definition: d, Snapshot: &Snapshot{Name: "s"}}, NewDraft("a", "snapshot", d.Name)
			must(t, v.reserve(u, &draft, c))
			_, err := c.commit(u, draft)
			must(t, err)
			u.drafts = nil
		}
		return nil
	}))
	c, err := v.Contents(ctx)
	if err != nil || len(c.Places) != MaxVMs || len(c.Snapshots) != MaxVMs || free(t, v) != empty-MaxVMs*12<<20 {
		t.Fatalf("%d VMs, %d snapshots, %d bytes taken: %v", len(c.Places), len(c.Snapshots), empty-free(t, v), err)
	}
	tb, err := readTable(ctx, v.b)
	must(t, err)
	if shown, _ := tb.free(tb.used()); shown != free(t, v) {
		t.Errorf("the GPT shows %d bytes as free, of %d", shown, free(t, v))
	}
	f, err := os.Create(filepath.Join(t.TempDir(), "volume.img"))
	must(t, err)
	defer f.Close()
	for lba, block := range m.data {
		_, err := f.WriteAt(block, int64(lba)*512)
		must(t, err)
	}
	out, err := exec.Command(sgdiskPath(t), "--verify", "--print", f.Name()).CombinedOutput()
	for _, want := range []string{"No problems found", "duet:vm0:root", "duet:more"} {
		if err != nil || !bytes.Contains(out, []byte(want)) {
			t.Errorf("sgdisk doesn't say %q: %v\n%s", want, err, out)
		}
	}
}

// TestStaleView: the GPT of version 6 decides nothing, and is repaired.
func TestStaleView(t *testing.T) {
	ctx := t.Context()
	m, db := restored(t)
	v := extended(t, m.Session("a"))
	old, err := readTable(ctx, v.b)
	must(t, err)
	must(t, build(ctx, v, &Copy{Definition: db, Snapshot: &Snapshot{Name: "s"}}, version(db, "2")))
	want, room := describe(t, v), free(t, v)
	old.show(nil)
	must(t, writeTable(ctx, v.b, old))
	if h, err := Inspect(ctx, v.b); err != nil || !h.Damaged() || h.Free != room || !maps.Equal(describe(t, v), want) {
		t.Errorf("with an empty GPT: %+v, %v", h, err)
	}
	must(t, v.Repair(ctx))
	if h, err := Inspect(ctx, v.b); err != nil || h.Damaged() || len(h.Parts) != 7 || h.Parts[6].Name != "duet:db@s:data" {
		t.Errorf("repaired: %+v, %v", h, err)
	}
}

// TestDiscardAcrossExtents: only the disk's own blocks are given back.
func TestDiscardAcrossExtents(t *testing.T) {
	b := &unmapLog{MemorySession: NewMemory(100, 512).Session("a")}
	d, err := OpenExtents(b, []Extent{{50, 10}, {10, 10}})
	must(t, err)
	must(t, d.Discard(t.Context(), 8, 5*SectorSize))
	if want := []Extent{{58, 2}, {10, 3}}; !slices.Equal(b.unmapped, want) {
		t.Errorf("%v were unmapped, want %v", b.unmapped, want)
	}
}

type unmapLog struct {
	*MemorySession
	shaped
	unmapped []Extent
}

func (*unmapLog) ThinZeroes() bool { return true }

func (u *unmapLog) Unmap(_ context.Context, lba, n uint64) error {
	u.unmapped = append(u.unmapped, Extent{lba, n})
	return nil
}
