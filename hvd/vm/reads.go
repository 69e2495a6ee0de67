package vm

import (
	"sync"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/diskref"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// reads is a live machine's account of what its guest reads from its disks.
type reads struct {
	tracker diskref.Tracker // the loop's

	mu     sync.Mutex
	keeper diskref.Keeper
}

// issued notes what the guest asks its disks for. unwritten says of a read that the volume doesn't have yet what it reads.
func (r *reads) issued(x board.Effect, unwritten bool) {
	if op := x.Request.Op; x.Kind == board.DiskRequest && op != blk.OpFlush {
		r.tracker.Issued(diskref.Request{
			Disk: x.Disk, ID: x.Request.ID, Write: op != blk.OpRead, Sector: x.Request.Sector, Len: x.Request.Len,
			Told: x.Request.Told, Unwritten: unwritten,
		})
	}
}

// inFlight begins with what the guest waits for where it starts to run here.
func (r *reads) inFlight(pending []board.Effect) {
	r.tracker.Reset()
	for _, x := range pending {
		r.issued(x, true) // a copy that goes live doesn't know yet what the volume has
	}
}

// restart forgets what an earlier log stood for.
func (r *reads) restart() {
	r.mu.Lock()
	r.keeper.Reset()
	r.mu.Unlock()
}

// acked forgets what the secondary holds.
func (r *reads) acked(lsn uint64) {
	r.mu.Lock()
	r.keeper.Acked(lsn)
	r.mu.Unlock()
}

// logInput writes an input into the log and applies it. A read's data goes
// into the log only if the secondary can't read it by itself: see hvd/diskref for
// when it can. A recording has no disk to read from.
func (e *replaying) logInput(in event.Entry, read diskref.Request, steady bool) error {
	r := &e.reads
	n := len(in.Data)
	refer := e.cfg.SharedDisks && read.Refers(steady, e.gateMode() == lockstep.Acked, in.Status) &&
		n == read.Len && n >= diskref.MinLen && n <= diskref.MaxLen && (e.tape == nil || !e.tape.live)
	if refer {
		r.mu.Lock()
		refer = r.keeper.Room(n)
		r.mu.Unlock()
	}
	logged, before := in, e.primary.Log.LSN()
	if refer {
		logged = read.Entry(in.Data)
	}
	err := e.primary.InputAs(logged, in)
	lsn := e.primary.Log.LSN()
	if refer {
		r.mu.Lock()
		r.keeper.Keep(lsn, in.Disk, in.ID, in.Data)
		r.mu.Unlock()
		e.Stats.ReadRefs.Add(1)
		e.Stats.RefLogBytes.Add(lsn - before)
	}
	if in.Kind == event.DiskDone && !read.Write && read.Len > 0 {
		e.Stats.Reads.Add(1)
		e.Stats.ReadLogBytes.Add(lsn - before)
	}
	return err
}

// completed notes a completion that the guest is told of; steady says that it is
// a read which the secondary may be able to repeat.
func (r *reads) completed(in event.Entry) (read diskref.Request, steady bool) {
	if in.Kind == event.DiskDone {
		read, steady, _ = r.tracker.Done(in.Disk, in.ID)
	}
	return read, steady
}

func (e *replaying) gateMode() lockstep.GateMode {
	e.gateMu.Lock()
	defer e.gateMu.Unlock()
	return e.gate.Mode()
}

// Referred is what a reference of this primary's log stands for, as long as its
// secondary hasn't acknowledged it. The caller mustn't change it. Any goroutine
// may call it.
func (e *replaying) Referred(disk int, id uint64) ([]byte, bool) {
	e.reads.mu.Lock()
	defer e.reads.mu.Unlock()
	return e.reads.keeper.Data(disk, id)
}
