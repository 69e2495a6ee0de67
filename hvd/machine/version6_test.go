package machine

import (
	_ "embed"
	"testing"

	"github.com/duet-ft/duet/hvd/boot"
)

//go:embed testdata/version6.golden
var golden6 string

// TestVersionSix is TestVersion for version 6.
func TestVersionSix(t *testing.T) {
	direct, uefi := bothBoots(t)
	direct.Processor.Complete(richHost())
	direct.Processor.Name = "golden"
	for _, c := range []*Config{&direct, &uefi} {
		c.Board.Offloads, c.Board.Indirect = true, true
	}
	(&boot.Computer{UUID: [16]byte{1}, RAM: uefi.MemoryBytes, CPUs: 1, CPUName: "golden"}).Describe(uefi.Board.Firmware)
	checkGolden(t, CompletePC, golden6, "direct\n"+hardware(t, direct)+"UEFI\n"+hardware(t, uefi))
}
