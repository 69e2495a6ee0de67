package cputest

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/tier"
)

// harness is all that cputest and liotest may be built from: what builds a guest and starts an
// emulated machine. The packages under test are compiled by each test that runs them.
var harness = strings.Fields(`
	appliance/netboot/cpio hvd/kvm hvd/mem
	image/cache image/child image/compile image/guest image/inputs image/needs image/nested
	image/progress image/sparse image/step image/tier image/workload
	image/lab/bochs image/lab/ether image/lab/qemu image/lab/transcript
	image/internal/cputest image/internal/emulated image/internal/liotest image/internal/source`)

// TestImportsOnlyTheHarness keeps the daemon, the CLI, the web UI and the image's builder out of
// the inputs of cputest and liotest.
func TestImportsOnlyTheHarness(t *testing.T) {
	tier.In(t, "check")
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	files, err := inputs.Sources(t.Context(), "", nil, "-test", ".", "../liotest")
	if err != nil {
		t.Fatal(err)
	}
	var imported []string
	for _, file := range files {
		if filepath.Ext(file) == ".go" {
			imported = append(imported, strings.TrimPrefix(filepath.Dir(file), root+"/"))
		}
	}
	slices.Sort(imported)
	for _, pkg := range slices.Compact(imported) {
		if !slices.Contains(harness, pkg) {
			t.Errorf("%s is imported, so each change of it would repeat hours of tests", pkg)
		}
	}
	for _, pkg := range harness {
		if !slices.Contains(imported, pkg) {
			t.Errorf("%s is no longer imported: remove it from harness", pkg)
		}
	}
}
