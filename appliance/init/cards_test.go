package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestProbeCards(t *testing.T) {
	pci := t.TempDir()
	for name, content := range map[string]string{
		"0000:01:00.0/class": "0x020000\n", "0000:02:00.0/class": "0x020000\n", "0000:02:00.0/driver": "", "0000:03:00.0/class": "0x030000\n",
	} {
		path := filepath.Join(pci, "devices", name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	probeCards(pci)
	if last, err := os.ReadFile(filepath.Join(pci, "drivers_probe")); string(last) != "0000:01:00.0" {
		t.Errorf("the kernel was asked last to look at %q: %v", last, err)
	}
}
