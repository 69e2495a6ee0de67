package trapset

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/kvm"
)

// writer runs a guest for ten minutes that writes rate pages a second, going round a working set,
// and needs a resync about every 2 s. It returns the largest resync but the first, and the first
// writes a second.
func writer(rate, workingSet uint64) (largest, writes uint64) {
	const ticks = 250 * 600
	c, l := begin()
	r, since := rand.New(rand.NewPCG(1, 2)), uint64(0)
	for tick := range ticks {
		l.Now += 4 * time.Millisecond
		fresh := min(rate/250, workingSet-l.Written)
		l.Traps[kvm.KindWrite], l.Written, since = l.Traps[kvm.KindWrite]+fresh, l.Written+fresh, since+1
		if tick > 250 && r.IntN(500) == 0 {
			if l.Resyncs > 0 {
				largest = max(largest, l.Written)
			}
			l.Resyncs, l.ResyncBytes, l.Written, since = l.Resyncs+1, l.ResyncBytes+l.Written*2048, 0, 0
		}
		next, chosen := c.Next(*l)
		if chosen {
			l.Every = next.Every
		}
		if chosen || since >= l.Every {
			l.Harvests, l.Written, since = l.Harvests+1, 0, 0
		}
	}
	return largest, l.Traps[kvm.KindWrite] / 600
}

func TestResyncsAreSmallWhileTheyOccur(t *testing.T) {
	for _, rate := range []uint64{1e3, 50e3, 250e3} {
		largest, _ := writer(rate, 1<<30)
		t.Logf("%6d fresh pages a second: a resync has %d at most", rate, largest)
		if largest > 2*FewPages {
			t.Errorf("that is more than %d", 2*FewPages)
		}
	}
}

// A guest that goes round 16 MiB would fault on every page that it writes.
func TestSmallResyncsDoNotSlowALoop(t *testing.T) {
	const workingSet = 4096
	usual := uint64(workingSet * 250 / MaxEvery)
	if _, writes := writer(250e3, workingSet); writes > 2*usual {
		t.Errorf("%d first writes a second, and %d with the rarest harvests", writes, usual)
	}
}
