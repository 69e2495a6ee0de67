package vmproc

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/kvm"
)

const (
	// pulseEvery is the pulse's shortest sleep.
	pulseEvery = driver.Heartbeat / 4
	// stoodStill is from what delay of its own clock on the pulse tells of it,
	// once per quietFor.
	stoodStill = 4 * driver.Heartbeat
	quietFor   = 10 * time.Second
	// pulseNice and pulseSlice put the pulse's thread ahead of the others: the
	// weight of nine of them, and the shortest time slice that Linux has, which
	// lets it run at once when it wakes up.
	pulseNice  = -10
	pulseSlice = 100 * time.Microsecond
)

// pulse is a driver.Pulse with a thread of its own, which runs also while the guest's thread keeps a processor busy. It has no lock in
// common with the loop: a thread that holds a lock may itself be waiting for a processor.
type pulse struct {
	driver.Pulse
	send  func(payload []byte) error
	say   func(line string)
	begun time.Time // what the pulse's times are counted from
}

func (p *pulse) transmit(m pair.Message) error { return p.send(m.Encode()) }

// beat sends a message of the loop's.
func (p *pulse) beat(m pair.Message, now time.Time) error {
	return p.Beat(m, now.Sub(p.begun), p.transmit)
}

// turn notes that the loop goes round.
func (p *pulse) turn(now time.Time) { p.Turn(now.Sub(p.begun)) }

// repeat sends the last message again if it is time to.
func (p *pulse) repeat(now time.Time) error { return p.Repeat(now.Sub(p.begun), p.transmit) }

// run repeats what is overdue until ctx ends. It sleeps in the kernel rather than
// by a timer of Go's, whose expiry another thread would have to notice, and ahead
// of other threads where the host allows it.
//
// Its thread isn't a real-time one, and must not be: to come back from the kernel
// while another thread looks at this goroutine's stack for the garbage collector,
// Go's runtime spins and yields until that is done. A real-time thread yields to
// no ordinary one. If the other has the same processor, everything on it stands
// still until Linux cuts real-time threads off, 0.95 s later.
func (p *pulse) run(ctx context.Context) {
	runtime.LockOSThread() // for good: the thread ends with this goroutine
	_ = unix.SchedSetAttr(0, &unix.SchedAttr{
		Size: unix.SizeofSchedAttr, Policy: unix.SCHED_NORMAL, Flags: unix.SCHED_FLAG_RESET_ON_FORK,
		Nice: pulseNice, Runtime: uint64(pulseSlice),
	}, 0)
	var told time.Time
	for last := time.Now(); ctx.Err() == nil; {
		sleep := max(pulseEvery, p.Due()-last.Sub(p.begun))
		kvm.Sleep(-1, sleep) // a signal only makes it shorter
		now := time.Now()
		if err := p.repeat(now); err != nil {
			go p.say("heartbeat: " + err.Error())
		}
		if still := now.Sub(last) - sleep; still > stoodStill && now.Sub(told) > quietFor {
			told = now
			go p.say(fmt.Sprintf("this host stood still for %d ms; its peer may have taken it for dead", still.Milliseconds()))
		}
		last = now
	}
}
