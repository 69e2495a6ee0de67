package lockstep

import (
	"errors"

	"github.com/duet-ft/duet/hvd/event"
)

// Without more to go by, a secondary begins a run only when the primary has ended it, and an
// answer waits for the guest's work twice. A Promise at position n says that no further input comes
// there, and that the run from n ends at the guest's own next exit. So both copies make that run
// side by side.
//
// A guest may make no exit for long. Before the primary stops it, it writes a Recall and waits,
// with the guest standing still, to hear where the secondary is:
//
//	at exit n+1     the primary runs on, since it will get there, too
//	inside the run  it waits there, perhaps ahead of the primary, and tells its count of traps.
//	                The primary runs on to an exit, or stops at a trap beyond that count
//
// If neither comes, a second Recall has the secondary list the pages that it has written. The
// primary's Resync has these as well, which undoes the run.
//
// A primary that has to go on without an answer resyncs. That is as safe as any divergence: effects
// leave by fingerprints, never by promises, and a copy that ran ahead is in a state that the guest
// could have reached.

// Recaller answers the Recall of the promise at a position.
type Recaller interface {
	Recall(pos uint64) error
}

// Promised reports whether the machine stands in a promised run, and the log ends there.
func (s *Secondary[E]) Promised() bool {
	l := s.Log
	return l.promised && l.promisedAt == s.Machine.Position() && !l.have && len(l.buf) == 0
}

// RunAhead makes the run that is Promised, up to its exit or until the host interrupts it.
func (s *Secondary[E]) RunAhead() error {
	err := s.run(Free)
	if errors.Is(err, ErrStopped) { // Confirm needs the primary's last Mark
		s.ended, err = err, nil
	}
	return err
}

// endDue reports whether the log goes on behind the end that RunAhead has come to.
func (s *Secondary[E]) endDue() bool {
	if s.ended == nil {
		return false
	}
	have, err := s.Log.peek()
	return err != nil || have && s.Log.head.Kind != event.Recall
}
