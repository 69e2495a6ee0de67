package iscsi

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/duet-ft/duet/image/target"
	"github.com/duet-ft/duet/image/tier"
)

func TestLUNsOfRealTargets(t *testing.T) {
	tier.In(t, "slow")
	t.Parallel()
	// tgt has a controller at LUN 0, and the disk behind it.
	for _, served := range []*target.Target{startTgt(t, target.Config{}), startBy(t, target.Start, target.Config{})} {
		cfg := testConfig(served, "a")
		if list, err := LUNs(t.Context(), cfg); err != nil || !slices.Contains(list, cfg.LUN) || uint64(len(list)) != cfg.LUN+1 {
			t.Errorf("with the disk at LUN %d: %v, %v", cfg.LUN, list, err)
		}
	}
}

func FuzzLUNs(f *testing.F) {
	b := []byte{0, 0, 0, 24, 0, 0, 0, 0}
	const wellKnown = 0xc101 << 48
	for _, address := range []uint64{encodeLUN(3), wellKnown, encodeLUN(300), encodeLUN(9)} {
		b = binary.BigEndian.AppendUint64(b, address)
	}
	if list := parseLUNs(b); !slices.Equal(list, []uint64{3, 300}) { // 9 is behind the stated length
		f.Errorf("got %v", list)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		if list := parseLUNs(b); len(list) > len(b)/8 || slices.ContainsFunc(list, func(n uint64) bool { return n >= 16384 }) {
			t.Errorf("%x gives %v", b, list)
		}
	})
}
