package vms

import (
	"math"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/volume"
)

func TestAdmissionCountsBuffers(t *testing.T) {
	for _, c := range []struct {
		guest   int
		others  []int
		host    int
		refusal string
	}{
		{384, []int{128}, 960, ""},
		{16384, nil, 16384 + 1792 + 192, ""},
		{16385, nil, 16384 + 1792 + 192, "it needs 1984 itself, so 16384 are left"},
		{16384, []int{262144}, 286144, ""},
		{16384, []int{262144}, 286143, "so 16383 are left"},
		{32, []int{16384}, 17000, "so 0 are left"}, // an earlier release has admitted that one
		{math.MaxInt, nil, 1024, "so 784 are left"},
	} {
		err := checkMemory(volume.Definition{Name: "db", MemoryMiB: c.guest}, c.others, c.host)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
