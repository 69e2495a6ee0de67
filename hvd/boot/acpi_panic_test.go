package boot

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
)

// TestPanicDeviceWithFirmware links the tables as both kinds of firmware do, and has ACPICA execute
// the device's methods. Its simulated port keeps what is written.
func TestPanicDeviceWithFirmware(t *testing.T) {
	for _, cfg := range []board.Config{
		{PVPanic: true, Firmware: FirmwareFiles(64<<20, [16]byte{}, nil)},
		{PVPanic: true, Firmware: BIOSFiles(2, 64<<20, [16]byte{}, nil), BIOS: true, CPUs: 2},
	} {
		DescribeBoard(cfg)
		files, dir := map[string][]byte{}, t.TempDir()
		for _, f := range cfg.Firmware {
			files[f.Name] = f.Data
		}
		const base, device = 0x7000000, `execute \_SB.PCI0.ISA.PANC.`
		runScript(t, files, map[string]uint64{fileRoot: acpiBase, fileTables: base})
		dsdt := tablesFrom(t, files[fileRoot], files[fileTables], base)["DSDT"]
		if err := os.WriteFile(filepath.Join(dir, "DSDT.aml"), dsdt, 0o644); err != nil {
			t.Fatal(err)
		}
		out := acpica(t, dir, "acpiexec", "-b", device+"_HID; "+device+"_CRS; "+device+"WRPT 2; "+device+"RDPT", "DSDT.aml")
		for _, want := range []string{`"QEMU0001"`, "47 01 05 05 05 05 01 01", "[Integer] = 0000000000000002"} {
			if !strings.Contains(out, want) {
				t.Errorf("BIOS %t: no %s in\n%s", cfg.BIOS, want, out)
			}
		}
	}
}
