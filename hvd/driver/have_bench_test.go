package driver

import (
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/confine"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// BenchmarkAtSizeHave is the processor time of recording frames after a peer has listed all pages
// of a large guest, against that for a guest of 16 GiB.
func BenchmarkAtSizeHave(b *testing.B) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for b.Loop() {
		small := recordAfterHave(b, 16<<30)
		b.ReportMetric(recordAfterHave(b, 128<<30)/small, "128GiB-x-16GiB")
		b.ReportMetric(recordAfterHave(b, 256<<30)/small, "256GiB-x-16GiB")
	}
}

func recordAfterHave(b *testing.B, guest uint64) float64 {
	debug.SetMemoryLimit(int64(confine.HeapLimit(guest)))
	pages, sums := int(guest/wire.PageSize), make([]byte, wire.MaxHave*wire.SumSize)
	t := &Transfer{have: newHave(0, pages)}
	var payload []byte
	for first := 0; first < pages; first += wire.MaxHave {
		payload, _ = wire.AppendHave(payload[:0], first, sums) // take refuses what went wrong
		if _, err := t.have.take(payload); err != nil {
			b.Fatal(err)
		}
	}
	t.Known(pages-1, sums[:wire.PageSize]) // the first round's last question
	debug.FreeOSMemory()                   // as a VM's process does after a transfer
	defer runtime.KeepAlive(t)
	log := lockstep.NewRecorder(event.Base{})
	return tenfold.Best(tenfold.Process, func() {
		for i := range 100_000 {
			if log.Input(event.Entry{Kind: event.Frame, Data: sums[:1514]}); i%43 == 0 {
				log.Take()
			}
		}
	})
}
