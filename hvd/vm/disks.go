package vm

import (
	"context"
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// Disks is a Rim that keeps what the guest was told is written until the volume has it (hvd/writecache). With another Rim, the guest waits for
// the volume at each request.
type Disks interface {
	// Made takes a request as the guest makes it, on either host. unwritten says of a read that the volume doesn't have yet what it reads.
	Made(board.Effect) (unwritten bool)
	// Answers says how the disks should answer, which do as now says.
	Answers(now blk.Answers) blk.Answers
	// Unsaid is how many effects wait for the volume that the gate has let go.
	Unsaid() int
	// UnsaidBytes is how many bytes these have.
	UnsaidBytes() int64
	// Began notes that the guest's state is taken, for a secondary.
	Began()
	// Written is how many of the changes since then the volume has. A secondary gets it by Trim.
	Written() uint64
	Trim(n uint64)
}

// tellWritten is how often a secondary hears what the volume has. Until then it keeps that, too.
const tellWritten = 20 * time.Millisecond

// changeAnswers has the guest's disks answer as the rim says, and reports whether that is news.
func (e *engine) changeAnswers() (changed bool, err error) {
	d, ok := e.rim.(Disks)
	if !ok || !e.board.HasDisks() {
		return false, nil
	}
	is := e.board.DisksAnswer()
	if want := d.Answers(is); want != is {
		return true, e.input(event.Entry{Kind: event.Answers, ID: uint64(want)})
	}
	return false, nil
}

// answer has the guest's disks answer as the rim says, and tells the secondary what the volume has.
func (e *replaying) answer(now time.Time) error {
	if changed, err := e.changeAnswers(); changed || e.send == nil || now.Sub(e.toldAt) < tellWritten {
		return err
	}
	d, ok := e.rim.(Disks)
	if !ok || !e.board.HasDisks() || e.board.DisksAnswer() == blk.Done {
		return nil
	}
	e.toldAt = now
	n := d.Written()
	if n == e.told {
		return nil
	}
	e.told = n
	return e.input(event.Entry{Kind: event.Written, ID: n})
}

// LookAtDisks has the loop ask the rim how the disks should answer.
func (e *engine) LookAtDisks() { e.bell.ring() }

// Listener is a Wire that is also shown the frames that the guest receives.
type Listener interface {
	Received(frame []byte)
}

// Apply implements lockstep.Machine.
func (w watched) Apply(e event.Entry) error {
	if w.disks != nil && e.Kind == event.Written {
		w.disks.Trim(e.ID)
	}
	if l, ok := w.wire.(Listener); ok && e.Kind.IsFrame() {
		l.Received(e.Data)
	}
	if e.Kind == event.Patch {
		defer w.display.publish(w.Board)
	}
	return w.Machine.Apply(e)
}

// Resize grows a disk of a live machine. ok reports whether the guest now sees at least that size.
// A paused guest takes no input, as its log may have ended.
func (e *engine) Resize(ctx context.Context, disk int, sectors uint64) (ok bool, err error) {
	done := make(chan bool, 1) // a call that was given up may still happen
	err = e.Inside(ctx, func() error {
		disks := e.board.Disks()
		if disk < 0 || disk >= len(disks) || disks[disk].CD || disks[disk].SATA || sectors > blk.MaxSectors {
			return fmt.Errorf("disk %d can't grow to %d sectors", disk, sectors)
		}
		if has := disks[disk].Sectors >= sectors; has || e.paused != nil || e.stopped {
			done <- has
			return nil
		}
		done <- true
		err := e.input(event.Entry{Kind: event.Resize, Disk: disk, ID: sectors})
		if err != nil {
			e.end(err)
		}
		return err
	})
	return err == nil && <-done, err
}
