package locate

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestPrepare has files with holes stand in for the MSRs of three CPUs, of which only the first has SpecLockMap off.
func TestPrepare(t *testing.T) {
	root := t.TempDir()
	if err := specLockMapOff(root); err == nil {
		t.Error("a host without MSRs passes")
	}
	var all []*os.File
	for cpu, bit := range map[string]byte{"0": 0x40, "1": 0, "17": 0} {
		path := filepath.Join(root, "dev/cpu", cpu, "msr")
		made := os.MkdirAll(filepath.Dir(path), 0o755)
		f, err := os.Create(path)
		if err = errors.Join(made, err); err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteAt([]byte{1, 2, 3, 4, 5, 6, 7 | bit, 8}, 0xc0011020); err != nil {
			t.Fatal(err)
		}
		all = append(all, f)
	}
	if err := specLockMapOff(root); err == nil || !strings.Contains(err.Error(), "on CPU 1: it is on") {
		t.Errorf("before: %v", err)
	}
	if err := errors.Join(prepare(root, Event{SpecLockMap: true}), specLockMapOff(root)); err != nil {
		t.Errorf("after: %v", err)
	}
	for _, f := range all {
		b := make([]byte, 8)
		if _, err := f.ReadAt(b, 0xc0011020); err != nil || !bytes.Equal(b, []byte{1, 2, 3, 4, 5, 6, 0x47, 8}) {
			t.Errorf("%s has % x, %v", f.Name(), b, err)
		}
	}
	if err := prepare(root, Event{}); err != nil {
		t.Errorf("a processor of Intel's without counters: %v", err)
	}
	freeze := filepath.Join(root, freezeOnSMI)
	err := errors.Join(os.MkdirAll(filepath.Dir(freeze), 0o755), os.WriteFile(freeze, []byte("0"), 0o644), prepare(root, Event{}))
	if b, _ := os.ReadFile(freeze); err != nil || string(b) != "1" {
		t.Errorf("freeze_on_smi is %q, %v", b, err)
	}
}
