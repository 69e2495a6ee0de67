package boot

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot/ovmf"
	"github.com/duet-ft/duet/hvd/mem"
)

// runScript carries out a table loader's script, as firmware does, with files at the addresses that place gives them.
func runScript(t *testing.T, files map[string][]byte, place map[string]uint64) {
	t.Helper()
	text := func(b []byte) string { s, _, _ := bytes.Cut(b[:56], []byte{0}); return string(s) }
	for script := files[fileScript]; len(script) > 0; script = script[128:] {
		args := script[4:]
		file := files[text(args)]
		if file == nil {
			t.Fatalf("no file %q", text(args))
		}
		switch command := le.Uint32(script); command {
		case 1:
			if align := uint64(le.Uint32(args[56:])); place[text(args)]%align != 0 {
				t.Fatalf("%q must be at a multiple of %d", text(args), align)
			}
		case 2:
			at, size, to := le.Uint32(args[112:]), args[116], place[text(args[56:])]
			if size == 4 {
				le.PutUint32(file[at:], le.Uint32(file[at:])+uint32(to))
			} else {
				le.PutUint64(file[at:], le.Uint64(file[at:])+to)
			}
		case 3:
			at, start, size := le.Uint32(args[56:]), le.Uint32(args[60:]), le.Uint32(args[64:])
			file[at] = checksum(file[start : start+size])
		default:
			t.Fatalf("command %d", command)
		}
	}
}

// firmwareTables are the ACPI tables as a guest finds them, by their signatures. Each is reached from the root pointer, and has its checksum.
func firmwareTables(t *testing.T, cpus int) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	for _, f := range FirmwareFilesFor(cpus, 64<<20, [16]byte{}, nil) {
		files[f.Name] = f.Data
	}
	const base = 0x7000000
	runScript(t, files, map[string]uint64{fileRoot: acpiBase, fileTables: base})
	return tablesFrom(t, files[fileRoot], files[fileTables], base)
}

// tablesFrom follows a root pointer into memory that begins at base.
func tablesFrom(t *testing.T, root, memory []byte, base uint64) map[string][]byte {
	t.Helper()
	if checksum(root[:20]) != 0 || checksum(root) != 0 {
		t.Error("the root pointer's checksums are wrong")
	}
	found := map[string][]byte{}
	read := func(addr uint64) []byte {
		b := memory[addr-base:]
		b = b[:le.Uint32(b[4:])]
		if found[string(b[:4])] = b; checksum(b) != 0 {
			t.Errorf("the checksum of %s is wrong", b[:4])
		}
		return b
	}
	for list := read(le.Uint64(root[24:]))[36:]; len(list) > 0; list = list[8:] {
		read(le.Uint64(list))
	}
	read(le.Uint64(found["FACP"][140:]))
	return found
}

// acpica runs one of its tools in a directory.
func acpica(t *testing.T, dir, tool string, args ...string) string {
	t.Helper()
	if _, err := exec.LookPath(tool); err != nil {
		t.Skip("needs the package acpica-tools")
	}
	cmd := exec.CommandContext(t.Context(), tool, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", tool, err, out)
	}
	return string(out)
}

// TestFirmwareTables has ACPICA's own tools read and execute them.
func TestFirmwareTables(t *testing.T) {
	tables, dir := firmwareTables(t, 1), t.TempDir()
	run := func(tool string, args ...string) string { return acpica(t, dir, tool, args...) }
	for name, wants := range map[string][]string{
		"APIC": {"Address : FEC00000", "Interrupt : 00000002", "Trigger Mode : 3"},
		"FACP": {"8042 Present on ports 60/64 (V2) : 1", "RTC Century Index : 32"},
		"DSDT": {`EisaId ("PNP0303")`, `EisaId ("PNP0F13")`, `EisaId ("PNP0501")`, `EisaId ("PNP0B00")`, `"ACPI0007"`},
	} {
		if err := os.WriteFile(filepath.Join(dir, name+".aml"), tables[name], 0o644); err != nil {
			t.Fatal(err)
		}
		run("iasl", "-d", name+".aml")
		text, err := os.ReadFile(filepath.Join(dir, name+".dsl"))
		for _, want := range wants {
			if err != nil || !bytes.Contains(text, []byte(want)) {
				t.Errorf("%s lacks %s: %v", name, want, err)
			}
		}
	}
	for mode, line := range []int{board.SlotIRQ(4), board.SlotPin(4)} {
		out := run("acpiexec", "-b", fmt.Sprintf(`execute \_PIC %d; execute \_SB.PCI0._PRT`, mode), "DSDT.aml")
		if !regexp.MustCompile(fmt.Sprintf(`0004FFFF\n.*\n.*\n.*= %016X\n`, line)).MatchString(out) {
			t.Errorf("in mode %d, slot 4 doesn't have line %d:\n%s", mode, line, out)
		}
	}
}

func TestFirmwareFiles(t *testing.T) {
	disks := []board.Disk{{CD: true}, {}}
	files := map[string][]byte{}
	for _, f := range FirmwareFiles(5<<30, [16]byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}, disks) {
		files[f.Name] = f.Data
	}
	const memory = "0000000000000000" + "000000c000000000" + "01000000" + "0000000001000000" + "0000008000000000" + "01000000"
	if got := fmt.Sprintf("%x", files[fileMemory]); got != memory {
		t.Errorf("memory: %s", got)
	}
	if got := string(files["bootorder"]); got != "/pci@i0cf8/scsi@5/disk@0,0\n/pci@i0cf8/scsi@4/channel@0/disk@0,0\n\x00" {
		t.Errorf("order: %q", got)
	}
	anchor, tables := files["etc/smbios/smbios-anchor"], files["etc/smbios/smbios-tables"]
	if len(anchor) != 24 || checksum(anchor) != 0 || int(le.Uint32(anchor[12:])) != len(tables) {
		t.Errorf("SMBIOS begins with %x", anchor)
	}
	if got := fmt.Sprintf("%x", tables[8:24]); got != "0403020106050807090a0b0c0d0e0f10" {
		t.Errorf("the UUID is %s", got)
	}
	var kinds []byte
	for len(tables) > 0 {
		kinds = append(kinds, tables[0])
		_, tables, _ = bytes.Cut(tables[tables[1]:], []byte{0, 0})
	}
	if !bytes.Equal(kinds, []byte{1, 3, 127}) {
		t.Errorf("SMBIOS has structures %v", kinds)
	}
}

func TestLoadFirmware(t *testing.T) {
	m, err := mem.NewWithFlash(1<<20, FlashBytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	chip, err := ovmf.Flash()
	if err != nil {
		t.Fatal(err)
	}
	// Two firmware volumes follow each other, and the first one says that it ends where the board's writable cells do.
	if string(chip[40:44]) != "_FVH" || le.Uint64(chip[32:]) != board.VariableBytes || string(chip[board.VariableBytes+40:][:4]) != "_FVH" {
		t.Errorf("the firmware's variables take %#x bytes", le.Uint64(chip[32:]))
	}
	variables := bytes.Repeat([]byte{1}, board.VariableBytes)
	if LoadFirmware(m, chip[1:], nil) == nil || LoadFirmware(m, chip, variables[1:]) == nil {
		t.Error("firmware or variables that are too small were loaded")
	}
	for _, own := range [][]byte{nil, variables} {
		if err := LoadFirmware(m, chip, own); err != nil {
			t.Fatal(err)
		}
		if b, err := m.View(mem.HighBase-FlashBytes, FlashBytes); err != nil || !bytes.Equal(b, append(own, chip[len(own):]...)) {
			t.Errorf("with %d bytes of variables the chip has other bytes: %v", len(own), err)
		}
	}
}
