package machine

import (
	_ "embed"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
)

//go:embed testdata/version3.golden
var golden3 string

// TestVersionWithFirmware is TestVersion for what a machine with firmware has more: its files, its PCI functions, and how its devices begin.
func TestVersionWithFirmware(t *testing.T) {
	disks := []board.Disk{{Sectors: 1000, Serial: "golden"}, {Sectors: 1000, CD: true}}
	c := Config{MemoryBytes: 64 << 20, FlashBytes: boot.FlashBytes, Board: board.Config{
		Disks: disks, MAC: [6]byte{2, 1}, CID: 3, Wall: time.Unix(1e9, 0), Seed: [32]byte{1},
		Firmware: boot.FirmwareFiles(64<<20, [16]byte{1}, disks), NICs: []board.NIC{{MAC: [6]byte{2, 1}}, {MAC: [6]byte{2, 2}, VLAN: 20, MTU: 9000}},
	}}
	if v := c.Version(); v != OwnFirmware || !Runs(v) {
		t.Errorf("it is of version %d", v)
	}
	memory, err := mem.NewWithFlash(c.MemoryBytes, c.FlashBytes)
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	b, err := board.New(c.Board, memory)
	if err != nil {
		t.Fatal(err)
	}
	var is strings.Builder
	fmt.Fprintf(&is, "leaves %x\n", vcpu.WithClock(vcpu.WithTSCAdjust(vcpu.Leaves([]kvm.CPUID{{Function: 7}}))))
	for _, f := range c.Board.Firmware {
		fmt.Fprintf(&is, "%s %x\n", f.Name, sum(f.Data))
	}
	for slot := range uint32(32) {
		b.PortOut(0xcf8, 4, 1<<31|slot<<11)
		if id := b.PortIn(0xcfc, 4); id != 0xffffffff {
			fmt.Fprintf(&is, "slot %d: %08x, features %08x\n", slot, id, b.MMIORead(0xfe000004+uint64(slot)<<14, 4))
		}
	}
	state, err := b.State()
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintf(&is, "state %x\n", sum(state))
	if *update {
		if err := os.WriteFile("testdata/version3.golden", []byte(is.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if d := cmp.Diff(golden3, is.String()); d != "" {
		t.Errorf("the machine isn't what version 3 was; see TestVersion's comment (-was +is):\n%s", d)
	}
}
