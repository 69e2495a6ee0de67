package sim

import (
	"errors"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/diskref"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/vdisk"
	"github.com/duet-ft/duet/hvd/writecache"
)

// submit issues a disk request; its end is an input.
func (e *engine) submit(r request) {
	p := e.p
	e.inflight++
	done := func(data []byte, err error) {
		if e.over {
			return // of a guest that was halted
		}
		if err == nil {
			e.complete(event.Entry{Kind: event.DiskDone, ID: r.id, Data: data})
			return
		}
		unreadable := 0
		if errors.Is(err, errMedium) { // a history is too short to try for long
			unreadable = vdisk.MediumTries
		}
		switch vdisk.Judge(err, unreadable) {
		case vdisk.Failed:
			e.complete(event.Entry{Kind: event.DiskDone, ID: r.id, Status: ioError})
			return
		case vdisk.Refused:
			p.w.count.FencedWrites++
			p.step(pair.Faulted{Fault: pair.Refused})
			p.Regain()
		}
		p.after(vdisk.Retry, func() {
			if !e.over {
				e.inflight--
				e.submit(r)
			}
		})
	}
	if r.flush {
		e.outlet.Sync(func() { done(nil, nil) })
		e.disk()
		return
	}
	if r.read {
		login := p.online
		wrote := e.wrote[r.key]
		patches := e.outlet.Read(0, uint64(r.key)*keySectors, blockSectors)
		if p.w.bugs.readsOld {
			patches = nil
		}
		p.w.volume.read(p, r.key, func(b block, err error) {
			if !r.audit { // a guest that boots relies on what it finds, as a file system does after its recovery
				err = p.w.volume.flush(p, login, err)
			}
			if len(patches) > 0 {
				data := b.sectors()
				writecache.Apply(data, patches)
				b = onSectors(data)
			}
			if found := b.newest(); err == nil && found.behind(wrote) {
				p.w.fail("%v reads %v for key %d, after it wrote %v", p, found, r.key, wrote)
			}
			done(b.encode(), err)
		})
		return
	}
	e.outlet.Direct(1)
	p.w.volume.write(e, r.key, r.record, func(err error) {
		e.outlet.Direct(-1)
		done(nil, err)
	})
}

// complete tells the guest that a disk request is done.
func (e *engine) complete(in event.Entry) {
	e.inflight--
	e.input(in)
}

// record writes an input into the log and applies it: a read's data as a
// reference if the secondary can read the same.
func (e *engine) record(in event.Entry) error {
	if in.Kind != event.DiskDone {
		return e.live.Input(in)
	}
	r, steady, _ := e.tracker.Done(in.Disk, in.ID)
	bugs := &e.p.w.bugs
	if bugs.errorUnlogged && in.Kind == event.DiskDone && in.Status != 0 {
		told := in
		told.Status = 0
		if !r.Write {
			told.Data = block{}.encode()
		}
		return e.live.InputAs(told, in)
	}
	gated := e.gate.Mode() == lockstep.Acked || bugs.refUngated
	if r.Len == 0 || !r.Refers(steady || bugs.refRaced, gated, in.Status) || !e.keeper.Room(r.Len) {
		if r.Len > 0 && !r.Write {
			e.p.w.count.DataReads++
		}
		return e.live.Input(in)
	}
	e.p.w.count.RefReads++
	data := decodeBlock(in.Data).sectors()
	err := e.live.InputAs(r.Entry(data), in)
	e.keeper.Keep(e.live.Log.LSN(), in.Disk, in.ID, data)
	return err
}

// sectors are what is on the disk of a block: each copy has a sector of its own, since a disk tears no sector.
func (b block) sectors() []byte {
	p := make([]byte, blockSectors*diskref.SectorSize)
	for i, r := range b {
		r.append(p[i*diskref.SectorSize:][:0])
	}
	return p
}

// onSectors is the reverse of block.sectors.
func onSectors(p []byte) (b block) {
	for i := range b {
		b[i] = decodeRecord(p[i*diskref.SectorSize:])
	}
	return b
}

const blockSectors = 2

func (r request) tracked() diskref.Request {
	return diskref.Request{ID: r.id, Write: !r.read, Sector: uint64(r.key) * keySectors, Len: blockSectors * diskref.SectorSize, Told: r.told}
}
