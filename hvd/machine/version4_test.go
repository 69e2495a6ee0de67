package machine

import (
	_ "embed"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// golden4 was written by this test at the release d9dcef3f.
//
//go:embed testdata/version4.golden
var golden4 string

// TestVersionWholeProcessor is TestVersion for version 4.
func TestVersionWholeProcessor(t *testing.T) {
	direct, uefi := bothBoots(t)
	checkGolden(t, WholeProcessor, golden4, "direct\n"+hardware(t, direct)+"UEFI\n"+hardware(t, uefi))
}

// bothBoots are machines of version 4.
func bothBoots(t *testing.T) (direct, uefi Config) {
	p, err := vcpu.Choose(vcpu.V3, richHost())
	if err != nil {
		t.Fatal(err)
	}
	disk := board.Disk{Sectors: 1000, Serial: "golden", Shape: blk.Shape{Block: 4096, Discard: 64 << 10}}
	direct = Config{MemoryBytes: 64 << 20, Processor: p, Board: seeded([]board.Disk{disk})}
	uefi = direct
	uefi.FlashBytes, uefi.Board.Disks = boot.FlashBytes, []board.Disk{disk, {Sectors: 1000, CD: true}}
	uefi.Board.NICs, uefi.Board.Seed = []board.NIC{{MAC: [6]byte{2, 1}, VLAN: 20}}, [32]byte{1}
	uefi.Board.Firmware = boot.FirmwareFiles(uefi.MemoryBytes, [16]byte{1}, uefi.Board.Disks)
	return direct, uefi
}

// hardware describes a machine: its processor, the firmware's files, each PCI function's
// configuration space before and after it is filled with ones, and what a seeded guest gets.
func hardware(t *testing.T, c Config) string {
	var is strings.Builder
	fmt.Fprintf(&is, "version %d, leaves %x\n", c.Version(), sum(fmt.Append(nil, c.leaves(richHost()))))
	fmt.Fprintf(&is, "features %v\nMSRs without an exit %x\n", c.Processor.Names(), c.Processor.MSRs())
	for _, f := range c.Board.Firmware {
		fmt.Fprintf(&is, "%s %x\n", f.Name, sum(f.Data))
	}
	b := boardOf(t, c)
	for slot := range uint32(32) {
		features := b.MMIORead(0xfe000004+uint64(slot)<<14, 4)
		var space []uint32
		for at := uint32(0); at < 256; at += 4 {
			b.PortOut(0xcf8, 4, 1<<31|slot<<11|at)
			space = append(space, b.PortIn(0xcfc, 4))
			b.PortOut(0xcfc, 4, 0xffffffff)
			space = append(space, b.PortIn(0xcfc, 4))
		}
		if space[0] != 0xffffffff {
			fmt.Fprintf(&is, "slot %d: %08x, features %08x, space %x\n", slot, space[0], features, sum(fmt.Append(nil, space)))
		}
	}
	var ports []byte
	for port := range uint16(0x1000) {
		ports = append(ports, byte(b.PortIn(port, 1)))
	}
	fmt.Fprintf(&is, "ports %x\n%s\n", sum(ports), devices(t, c))
	return is.String()
}

func checkGolden(t *testing.T, version int, was, is string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(fmt.Sprintf("testdata/version%d.golden", version), []byte(is), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if d := cmp.Diff(was, is); d != "" {
		t.Errorf("the machine isn't what version %d was; see TestVersion's comment (-was +is):\n%s", version, d)
	}
}
