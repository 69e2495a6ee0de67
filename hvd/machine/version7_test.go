package machine

import (
	_ "embed"
	"testing"

	"github.com/duet-ft/duet/hvd/boot"
)

//go:embed testdata/version7.golden
var golden7 string

// TestVersionSeven is TestVersion for version 7.
func TestVersionSeven(t *testing.T) {
	direct, uefi := bothBoots(t)
	direct.Processor.Complete(richHost())
	direct.Processor.Name = "golden"
	for _, c := range []*Config{&direct, &uefi} {
		c.Board.Offloads, c.Board.Indirect, c.Board.PVPanic = true, true, true
	}
	boot.DescribeBoard(uefi.Board)
	checkGolden(t, PanicReports, golden7, "direct\n"+hardware(t, direct)+"UEFI\n"+hardware(t, uefi))
}
