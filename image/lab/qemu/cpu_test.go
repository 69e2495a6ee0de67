package qemu

import (
	"testing"
	"time"
)

func TestCPUQuirks(t *testing.T) {
	for version, want := range map[string]bool{
		"QEMU emulator version 7.2.22 (Debian 1:7.2+dfsg-7+deb12u18)\n": true,
		"QEMU emulator version 10.0.2\n":                                false,
		"":                                                              true,
	} {
		if got := cpuQuirks(version); (got != nil) != want {
			t.Errorf("%q gets %q", version, got)
		}
	}
}

// TestCMPXCHG16B asks the installed QEMU about its CPU, also when a test has chosen another model.
func TestCMPXCHG16B(t *testing.T) {
	for _, extra := range [][]string{{"-S"}, {"-S", "-cpu", "EPYC-Rome,+svm"}} {
		m, err := Start(Config{Name: "a", Dir: t.TempDir(), MemoryMiB: 64, Extra: extra})
		if err != nil {
			t.Fatal(err)
		}
		defer m.Kill()
		var cpus []struct {
			Path string `json:"qom-path"`
		}
		for m.qmp.execute(t.Context(), "query-cpus-fast", nil, &cpus) != nil { // until it listens
			select {
			case <-m.Done():
				t.Fatal(m.Err())
			case <-time.After(10 * time.Millisecond):
			}
		}
		var has bool
		property := map[string]any{"path": cpus[0].Path, "property": "cx16"}
		if err := m.qmp.execute(t.Context(), "qom-get", property, &has); err != nil {
			t.Fatal(err)
		}
		if want := cpuQuirks(versionOf(binary)) == nil; has != want {
			t.Errorf("with %q: cx16 is %v, want %v", extra, has, want)
		}
	}
}
