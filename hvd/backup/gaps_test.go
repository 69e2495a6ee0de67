package backup

import (
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

func TestGapsStayUntilTheirPlaceIsReadAgain(t *testing.T) {
	h := newHistory(t, newMemory(), backuptest.New(1, 100*cluster, 100*cluster), false)
	h.vm.Write(0, 0, 100)
	gap := func(offset, n uint64) stream.Gap { return stream.Gap{Disk: "root", Offset: offset, Bytes: n} }
	wide, small, later := gap(3*cluster-512, cluster+1024), gap(20*cluster, 512), gap(30*cluster, 4096)
	before, behind := gap(3*cluster-512, 512), gap(4*cluster, 512)
	for i, step := range []struct {
		change     func()
		read, want []stream.Gap
	}{
		{func() {}, []stream.Gap{wide, small}, []stream.Gap{wide, small}},
		{func() { h.vm.Write(1, 20, 1) }, nil, []stream.Gap{wide, small}},
		{func() { h.vm.Write(0, 3, 1) }, nil, []stream.Gap{before, behind, small}},
		{func() { h.vm.Write(0, 20, 11) }, []stream.Gap{later}, []stream.Gap{before, behind, later}},
		{func() { h.vm.Forgot = true }, nil, nil},
	} {
		step.change()
		h.vm.Gaps = step.read
		m := h.backUp()
		from := must(Open(t.Context(), h.dest, "db", m.ID, nil))
		from.Close()
		listed := h.list()[i].API().Gaps
		if !slices.Equal(from.Header().Gaps, step.want) || (listed == nil) != (step.want == nil) || listed != nil && !slices.Equal(*listed, step.want) {
			t.Errorf("backup %d restores with the gaps %v, and is listed with %v; want %v", i, from.Header().Gaps, listed, step.want)
		}
		if tracked := i > 0 && !h.vm.Forgot; (m.Since != "") != tracked {
			t.Errorf("backup %d has the changes since %q", i, m.Since)
		}
		if (m.Mark == "") != (step.want != nil) {
			t.Errorf("backup %d offers release 0.3.0 the mark %q", i, m.Mark)
		}
	}
}
