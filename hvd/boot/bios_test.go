package boot

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/seabios"
	"github.com/duet-ft/duet/hvd/mem"
)

func TestLoadBIOS(t *testing.T) {
	m, errMemory := mem.NewWithFlash(4<<20, BIOSFlashBytes)
	bios, errBIOS := seabios.BIOS()
	if err := errors.Join(errMemory, errBIOS); err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if err := LoadBIOS(m, bios, seabios.VGA); err != nil {
		t.Fatal(err)
	}
	const farJump = "\xea\x5b\xe0\x00\xf0" // to f000:e05b
	for addr, want := range map[uint64]string{0xfffffff0: farJump, 0xffff0: farJump, 1<<32 - BIOSFlashBytes: "\x55\xaa"} {
		if got, err := m.View(addr, uint64(len(want))); string(got) != want {
			t.Errorf("at %#x: %x, %v", addr, got, err)
		}
	}
}

func TestBIOSHasRSDT(t *testing.T) {
	tables, root, _ := looseTables(1, true, nil)
	rsdt := tables[le.Uint32(root[16:]):]
	if got := string(rsdt[:4]) + string(tables[le.Uint32(rsdt[36:]):][:4]) + string(tables[le.Uint32(rsdt[40:]):][:4]); got != "RSDTFACPAPIC" {
		t.Errorf("the root pointer leads to %q", got)
	}
}

func TestDirectBootNamesScreen(t *testing.T) {
	for _, screen := range []bool{false, true} {
		line := new(Image).Cmdline(Options{Screen: screen})
		if strings.Contains(line, "console=tty0 console=ttyS0") != screen {
			t.Errorf("screen %t: %s", screen, line)
		}
		for cpus := range 2 {
			if bytes.Contains(acpiTables(cpus, screen, false), []byte("KBD_")) != screen {
				t.Errorf("screen %t, %d processors: the keyboard is named otherwise", screen, cpus)
			}
		}
	}
}
