package boot

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/duet-ft/duet/hvd/mem"
)

// loadWith loads a kernel for so many processors.
func loadWith(t *testing.T, cpus int) (*Entry, []byte) {
	t.Helper()
	m, err := mem.New(64 << 20)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	e, err := Load(m, &Image{Kernel: bzImage(1), Root: "root=/dev/vda1"}, Options{CPUs: cpus, Cmdline: "mine=1"})
	if err != nil {
		t.Fatal(err)
	}
	return e, m.Bytes()
}

// TestTablesListAllCPUs has ACPICA read them, for both ways to boot.
func TestTablesListAllCPUs(t *testing.T) {
	for _, cpus := range []int{1, 2, 4, 8} {
		_, memory := loadWith(t, cpus)
		for way, tables := range map[string]map[string][]byte{
			"direct": tablesFrom(t, memory[acpiBase:][:36], memory, 0), "firmware": firmwareTables(t, cpus),
		} {
			t.Run(fmt.Sprint(way, cpus), func(t *testing.T) { checkCPUs(t, tables, cpus, way == "firmware") })
		}
	}
}

func checkCPUs(t *testing.T, tables map[string][]byte, cpus int, hasKeyboard bool) {
	dir := t.TempDir()
	var text []byte
	for _, name := range []string{"APIC", "DSDT"} {
		if err := os.WriteFile(filepath.Join(dir, name+".dat"), tables[name], 0o644); err != nil {
			t.Fatal(err)
		}
		acpica(t, dir, "iasl", "-d", name+".dat")
		source, err := os.ReadFile(filepath.Join(dir, name+".dsl"))
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, source...)
	}
	acpica(t, dir, "iasl", "DSDT.dsl") // the compiler finds names that are used twice
	var ids []uint64
	for id := range uint64(cpus) {
		ids = append(ids, id)
	}
	text = bytes.ReplaceAll(text, []byte("_UID, Zero"), []byte("_UID, 0x00"))
	for _, pattern := range []string{
		`Processor ID : (\w+)`, `Local Apic ID : (\w+)\n.*\n.*Processor Enabled : 1`, `"ACPI0007".*\n.*_UID, 0x(\w+)`,
	} {
		var got []uint64
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			id, err := strconv.ParseUint(string(match[1]), 16, 8)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, id)
		}
		if !slices.Equal(got, ids) {
			t.Errorf("%s: %v", pattern, got)
		}
	}
	for part, want := range map[string]bool{"Address : FEC00000": true, "Method (_PRT": true, "PNP0303": hasKeyboard} {
		if bytes.Contains(text, []byte(part)) != want {
			t.Errorf("%s is there: %v", part, !want)
		}
	}
}

func TestOnlyLockstepGetsItsArguments(t *testing.T) {
	const front, back = "root=/dev/vda1 rw console=ttyS0 ", "panic=10 mine=1"
	const lockstep = "clocksource=tsc tsc=reliable tsc_early_khz=1000000 highres=off nohz=off " +
		"random.trust_cpu=off random.trust_bootloader=on transparent_hugepage=madvise "
	for cpus, want := range map[int]string{0: front + lockstep + back, 1: front + back, 8: front + back} {
		e, memory := loadWith(t, cpus)
		if got, _, _ := bytes.Cut(memory[cmdlineAddr:], []byte{0}); string(got) != want {
			t.Errorf("with %d CPUs: %q", cpus, got)
		}
		if (e.Accessed.State == Untouched) != (cpus > 0) {
			t.Errorf("with %d CPUs the kernel is %v", cpus, e.Accessed.State)
		}
	}
}
