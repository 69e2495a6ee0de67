package qemu

import (
	"fmt"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/kvm"
)

// emulatedTSCRate tells a kernel on TCG the rate of its TSC, which is this computer's. If QEMU is
// preempted while the kernel calibrates against the PIT, its clock can run ten times too fast.
var emulatedTSCRate = sync.OnceValue(func() string {
	return fmt.Sprint("tsc_early_khz=", measureKHz(kvm.HostTSC))
})

func measureKHz(counter func() uint64) uint64 {
	// The quickest of several readings is one that wasn't preempted.
	sample := func() (at time.Time, count uint64) {
		least := time.Hour
		for range 100 {
			before, n := time.Now(), counter()
			if took := time.Since(before); took < least {
				least, at, count = took, before, n
			}
		}
		return at, count
	}
	from, first := sample()
	time.Sleep(50 * time.Millisecond)
	to, last := sample()
	return uint64(float64(last-first) * 1e6 / float64(to.Sub(from)))
}
