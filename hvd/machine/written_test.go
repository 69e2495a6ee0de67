package machine

import (
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/transfer"
	"github.com/duet-ft/duet/hvd/trapset"
)

func TestWrittenCountsOrEstimates(t *testing.T) {
	memory, err := mem.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	m := &Machine{Memory: memory, page: new(kvm.NewRunPage(make([]byte, mem.PageSize))), dirty: make([]uint64, 4), logged: true, every: 4}
	c := m.page.Counters()
	want := func(pages uint64, errs ...error) {
		t.Helper()
		for _, err := range errs {
			if err != nil {
				t.Fatal(err)
			}
		}
		if m.Written() != pages {
			t.Errorf("%d pages, want %d", m.Written(), pages)
		}
	}
	c.Set, c.Kinds[kvm.KindWrite] = kvm.FlagWrite, 5
	want(5+40, memory.Write(0, make([]byte, 40*mem.PageSize)), memory.Write(0, []byte{1}))
	want(0, m.tick(), m.tick(), m.tick(), m.tick())
	c.Set = 0 // as where the host finds points: the last harvest found 10 pages a tick
	want(30, m.tick(), m.tick(), m.tick())
}

// BenchmarkAtSizeResync packs the largest resync that hvd/trapset allows while there are resyncs:
// its bound, and a tick of 250,000 pages a second.
func BenchmarkAtSizeResync(b *testing.B) {
	const largest = trapset.FewPages + 1000
	memory, pages := tenfold.Fill(b, make([]byte, largest*mem.PageSize), "rows"), make([]int, largest)
	for i := range pages {
		pages[i] = i
	}
	var delta []byte
	pack := func(n int) float64 {
		return tenfold.Best(tenfold.Thread, func() {
			delta = transfer.AppendDelta(delta[:0], nil, pages[:n], func(p int) []byte { return memory[p*mem.PageSize:][:mem.PageSize] }, &transfer.Memo{})
		})
	}
	for b.Loop() {
		took := pack(largest)
		b.ReportMetric(took/pack(trapset.FewPages), "x-2048-pages")
		b.ReportMetric(took*1e3, "ms")
	}
}
