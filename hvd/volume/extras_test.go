package volume

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
)

func withFirmware(name string) Definition {
	d := vm(name, 20)
	d.Boot = BootFirmware
	return d
}

func extrasOf(t *testing.T, v *Volume, name string) *Extras {
	t.Helper()
	d, err := v.Definition(t.Context(), name)
	must(t, err)
	x, err := v.OpenExtras(t.Context(), d)
	must(t, err)
	return x
}

// noise are variables that don't shrink.
func noise(seed byte) []byte {
	b := make([]byte, 0x84000)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

// TestVariablesLast cuts the power within each of some saves, for both sizes of blocks: the volume has the former variables or the new ones.
func TestVariablesLast(t *testing.T) {
	ctx, r := t.Context(), rand.New(rand.NewPCG(1, 2))
	for _, blockSize := range []int{512, 4096} {
		m := newMemory(t, blockSize)
		_, err := open(t, m.Session("a")).create(ctx, withFirmware("db"))
		must(t, err)
		var former []byte
		for n := range byte(4) {
			s := m.Session("a")
			x := extrasOf(t, open(t, s), "db")
			crashAt(s, 1, true)
			if err := x.SaveVariables(ctx, noise(100)); !errors.Is(err, errPowerCut) {
				t.Fatal(err)
			}
			m.Crash(func(uint64) bool { return r.IntN(4) > 0 })
			x = extrasOf(t, open(t, m.Session("b")), "db")
			if got, err := x.Variables(ctx); err != nil || !bytes.Equal(got, former) {
				t.Fatalf("blocks of %d, save %d was broken off: %d bytes, %v", blockSize, n, len(got), err)
			}
			former = noise(n)
			must(t, x.SaveVariables(ctx, former))
			m.Crash(func(uint64) bool { return false })
		}
		x := extrasOf(t, open(t, m.Session("b")), "db")
		for slot := range uint64(2) {
			must(t, x.variables.Write(ctx, slot*variablesSlot/SectorSize+9, make([]byte, SectorSize)))
		}
		if _, err := x.Variables(ctx); !errors.Is(err, ErrDamaged) {
			t.Errorf("with both copies damaged: %v", err)
		}
	}
}

// slotVersion is that of the definitions on a volume.
func slotVersion(t *testing.T, v *Volume) uint32 {
	t.Helper()
	head := make([]byte, slotHeader)
	must(t, v.b.Read(t.Context(), v.lba(slotAt[0]), head))
	return binary.LittleEndian.Uint32(head[8:])
}

// TestBootChanges: a VM gets room for variables with its firmware, where its disk can still grow, and loses it with the firmware. Only for so long
// are the definitions closed to older releases.
func TestBootChanges(t *testing.T) {
	ctx := t.Context()
	v := open(t, newMemory(t, 512).Session("a"))
	d, err := v.create(ctx, vm("db", 20))
	must(t, err)
	boot := func(by string) {
		_, err := v.Redefine(ctx, "db", "", func(d Definition) (Definition, error) { d.Boot = by; return d, nil })
		must(t, err)
	}
	for range 2 {
		if x := extrasOf(t, v, "db"); x != nil || slotVersion(t, v) != 1 {
			t.Fatalf("without firmware: %+v, version %d", x, slotVersion(t, v))
		}
		boot(BootFirmware)
		x := extrasOf(t, v, "db")
		if got, err := x.Variables(ctx); got != nil || err != nil || slotVersion(t, v) != 2 {
			t.Fatalf("new variables have %d bytes, in version %d: %v", len(got), slotVersion(t, v), err)
		}
		must(t, x.SaveVariables(ctx, []byte("kept")))
		_, err := v.Redefine(ctx, "db", "", func(d Definition) (Definition, error) { d.MemoryMiB++; return d, nil })
		must(t, err)
		must(t, v.GrowDisk(ctx, d, "root", 200<<20, func(context.Context, *DiskIO) error { return nil }))
		if got, err := extrasOf(t, v, "db").Variables(ctx); string(got) != "kept" {
			t.Errorf("after other changes: %q, %v", got, err)
		}
		boot("")
	}
}

func TestBootAsPeopleWriteIt(t *testing.T) {
	for text, want := range map[string]string{"firmware": BootFirmware, " Firmware ": BootFirmware, "BIOS": BootBIOS, "direct": "", "": ""} {
		if d, err := ParseDefinition([]byte(`{"boot": "` + text + `"}`)); err != nil || d.Boot != want {
			t.Errorf("%q: %q, %v", text, d.Boot, err)
		}
	}
	d := vm("db", 20)
	d.Boot = "legacy"
	if _, err := open(t, newMemory(t, 512).Session("a")).create(t.Context(), d); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), `"firmware"`) {
		t.Error(err)
	}
}

// TestProcessorChanges: the definitions are closed to the release before only while one of them names a processor.
func TestProcessorChanges(t *testing.T) {
	v := open(t, newMemory(t, 512).Session("a"))
	was, err := v.create(t.Context(), vm("db", 20))
	must(t, err)
	for _, c := range []struct {
		typed, stored string
		version       uint32
	}{{" X86_64-V3", CPUV3, 3}, {"x86-64-v2", CPUV2, 3}, {"Basic", "", 1}} {
		parsed, err := withFields("db", `"cpu": "`+c.typed+`"`)
		must(t, err)
		d, err := v.Redefine(t.Context(), "db", "", func(d Definition) (Definition, error) { d.CPU = parsed.CPU; return d, nil })
		if must(t, err); d.CPU != c.stored || slotVersion(t, v) != c.version || d.Hardware() == was.Hardware() {
			t.Errorf("%q is stored as %q, in version %d", c.typed, d.CPU, slotVersion(t, v))
		}
		was = d
	}
	was.CPU = "host"
	if err := was.check(); !errors.Is(err, ErrInvalid) {
		t.Errorf("cpu %q: %v", was.CPU, err)
	}
}
