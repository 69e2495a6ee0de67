package pair

import "time"

// A state transfer that the guest has outrun has slowed the guest down in vain, and the next one
// probably will, too. So the wait is much longer than after other failures.
const (
	busyWaitFirst = 5 * time.Minute
	busyWaitMost  = time.Hour
	// busyWaitFactor keeps the attempts for a large guest to a fifth of the time.
	busyWaitFactor = 4
)

// backoff puts state transfers off after TooBusy.
type backoff struct {
	wait, until time.Duration
	via         Path // of the transfer that was given up
}

// backsOff says that it is too early for another transfer. The direct link is tried at once if
// only the management network has proved too slow.
func (m *Machine) backsOff() bool {
	return m.now < m.busy.until && (m.busy.via == Direct || m.via != Direct)
}

// tooBusy gives up a state transfer that doesn't converge.
func (m *Machine) tooBusy() {
	if m.role != Seeding {
		return
	}
	m.busy.wait = min(max(2*m.busy.wait, busyWaitFirst), busyWaitMost)
	wait := max(m.busy.wait, busyWaitFactor*(m.now-m.since)).Round(time.Minute)
	m.busy.until, m.busy.via = m.now+wait, m.via
	m.endSeed()
	m.open()
	m.change(AboutSeed, Alone, ReasonSeedingFailed, TooBusy.cause(), "wait", wait)
}
