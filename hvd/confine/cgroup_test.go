package confine

import (
	"os"
	"path/filepath"
	"testing"
)

func TestWeightGrowsWithCPUs(t *testing.T) {
	for cpus, want := range map[int]string{1: "200", 8: "1600"} {
		file, err := os.Create(filepath.Join(t.TempDir(), "cpu.weight"))
		if err != nil {
			t.Fatal(err)
		}
		err = (&Cgroup{weight: file}).Weigh(cpus)
		if got, _ := os.ReadFile(file.Name()); err != nil || string(got) != want {
			t.Errorf("%d CPUs weigh %q, want %s (%v)", cpus, got, want, err)
		}
	}
}
