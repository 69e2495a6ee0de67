package boot

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestSMBIOSLacksProcessorAndMemory wants the structures of DSP0134's annex A that a VM has
// something for. Firmware adds type 0.
func TestSMBIOSLacksProcessorAndMemory(t *testing.T) {
	c := Computer{UUID: [16]byte{1}, RAM: 16 << 30, CPUs: 4}
	files := FirmwareFilesFor(c.CPUs, c.RAM, c.UUID, nil)
	c.Describe(files)
	var have []byte
	for _, f := range files {
		for b := f.Data; f.Name == fileStructures && len(b) > 0; {
			have = append(have, b[0])
			_, b, _ = bytes.Cut(b[b[1]:], []byte{0, 0})
		}
	}
	if want := []byte{1, 3, 2, 4, 16, 17, 19, 19, 32, 127}; !slices.Equal(have, want) {
		t.Errorf("it has the types %d, want %d", have, want)
	}
}

func TestDmidecodeAgrees(t *testing.T) {
	const uuid = "01020304-0506-0708-0900-0000000000ff"
	t.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin")
	for ram, size := range map[uint64]string{32 << 20: "32 MB", 32767 << 20: "32767 MB", 64 << 30: "64 GB", 1 << 40: "1 TB"} {
		c := Computer{[16]byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 15: 255}, ram, 6, "AuthenticAMD", "AMD EPYC 9354", 0x178bfbff_00a10f11}
		dump := filepath.Join(t.TempDir(), "dump")
		if err := os.WriteFile(dump, c.withoutFirmware(0), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command("dmidecode", "--from-dump", dump).CombinedOutput()
		said := strings.ReplaceAll(string(out), "iB", "B") // newer versions say GiB
		last := ram - 1
		if ram > 3<<30 {
			last += 1 << 30
		}
		for _, want := range []string{
			"SMBIOS 2.8 present", "System is a virtual machine", "Serial Number: " + uuid, "UUID: " + uuid,
			"Version: AMD EPYC 9354", "ID: 11 0F A1 00 FF FB 8B 17", "Core Count: 6", "Thread Count: 6", "Populated, Enabled",
			"\tSize: " + size, "Maximum Capacity: " + size, fmt.Sprintf("Ending Address: 0x%011X", last), "End Of Table",
		} {
			if err != nil || !strings.Contains(said, want) {
				t.Fatalf("no %q (%v) in\n%s", want, err, said)
			}
		}
		for _, complaint := range []string{"<", "Wrong", "Invalid", "broken"} {
			if strings.Contains(said, complaint) {
				t.Fatalf("%q in\n%s", complaint, said)
			}
		}
	}
}
