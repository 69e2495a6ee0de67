package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/signature"
)

const (
	// A fill ends when nothing is left. Blocks that are written all the time may never get there, so
	// after lastRounds with at most lastBytes left, writes wait for the rest.
	lastRounds = 64
	lastBytes  = 16 << 20
	// refillAfter is how long a disk may be out of service before its replacement is filled by the
	// partner instead.
	refillAfter = 20 * time.Second
)

// filling is the goroutine that drives a fill.
type filling struct {
	*fill
	began  time.Time
	first  int64 // the bytes that were left then
	cancel context.CancelFunc
	ended  chan struct{}
}

// beginFill erases a device, and fills it beside this host's disk. p.attaching is held.
func (p *process) beginFill(listed api.LocalDisk) error {
	p.cancelFill()
	dev, err := p.Disks.Open(listed.Device)
	if err != nil {
		return err
	}
	m := marker{Token: NewID()}
	if err = erase(dev, core.StoreOffset); err == nil {
		err = dev.WriteDurably(m.block(), 0)
	}
	if err != nil {
		dev.Close()
		return err
	}
	d := p.disk.Load()
	d.gate.Lock()
	defer d.gate.Unlock()
	p.do(func(n *core.Node) {
		f := newFill(d.twin, dev, listed, m.Token, n.View().Size)
		f.add(core.Extent{Len: f.size})
		p.saved.Replacement, p.replacementFault = m.Token, ""
		p.startFill(d, f)
	})
	return nil
}

// unfinished opens the replacement whose fill was interrupted, if there is one.
func (p *process) unfinished() (localdisk.Disk, api.LocalDisk, marker) {
	var token core.ID
	p.do(func(*core.Node) { token = p.saved.Replacement })
	if token == (core.ID{}) {
		return nil, api.LocalDisk{}, marker{}
	}
	list, _ := p.Disks.List() // without a list it is missing
	for _, listed := range slices.DeleteFunc(list, func(d api.LocalDisk) bool { return d.Holds != signature.Fill }) {
		if dev, err := p.Disks.Open(listed.Device); err == nil {
			if m := readMarker(dev); m.Token == token {
				return dev, listed, m
			}
			dev.Close()
		}
	}
	return nil, api.LocalDisk{}, marker{}
}

// startFill begins to copy. p.mu is held, and no write of the disk is under way.
func (p *process) startFill(d *disk, f *fill) {
	ctx, cancel := context.WithCancel(context.Background())
	run := &filling{fill: f, began: time.Now(), cancel: cancel, ended: make(chan struct{})}
	run.first, _, _ = f.state()
	d.fill.Store(f)
	d.filling, p.replacementDevice = run, f.device.Device
	p.say(fmt.Sprintf("disk %s is copied to %s: %d bytes are left", d.device, f.device.Device, run.first))
	go func() {
		defer close(run.ended)
		p.runFill(ctx, d, f)
	}()
}

// cancelFill gives up the replacement, if there is one. p.attaching is held.
func (p *process) cancelFill() {
	var run *filling
	d := p.disk.Load()
	p.do(func(*core.Node) {
		p.saved.Replacement = core.ID{}
		if d != nil {
			run, d.filling = d.filling, nil
		}
	})
	if run != nil {
		run.fail(context.Canceled)
		run.cancel()
		run.release() // without waiting for a read of the old disk, which may hang
	}
}

// stop ends a fill, and stores how far it is. The disk has no jobs.
func (run *filling) stop() {
	run.cancel()
	<-run.ended
	if run.from.fill.Load() == run.fill {
		run.checkpoint(true)
	}
	run.release()
}

func (p *process) runFill(ctx context.Context, d *disk, f *fill) {
	var pace background
	var saved time.Time
	for rounds := 0; ctx.Err() == nil; {
		var covered bool
		var runs int
		p.do(func(*core.Node) {
			runs = pace.depth(d, core.Usual.Run*core.Usual.Block)
			covered = p.stream.Load() == nil || p.partnerReport().Modern
			if p.disk.Load() == d && p.view().Role.Mirrored() {
				f.locked(func() { f.unverified = false })
			}
		})
		if f.generation.Swap(false) || time.Since(saved) > tickEvery {
			f.checkpoint(covered)
			saved = time.Now()
		}
		tried := p.copySome(f, runs)
		left, ready, err := f.state()
		if left <= lastBytes {
			rounds++
		}
		if err == nil && ready && (left == 0 || rounds > lastRounds) {
			rounds = 0
			if old := f.finish(lastBytes); old != nil {
				p.endFill(d, f, old)
				return
			}
		}
		switch {
		case err != nil:
			p.failFill(d, f, err)
			return
		case tried > 0:
			pace.rest(ctx)
		case f.retry() > 0:
			sleep(ctx, searchEvery/4)
		default:
			sleep(ctx, p.Heartbeat)
		}
	}
}

// copySome is a round of the fill. What the disk can't read is first repaired from the partner.
func (p *process) copySome(f *fill, runs int) (tried int) {
	isWeak := func(e core.Extent) (is bool) {
		p.do(func(*core.Node) { is = p.weak.refuses(e, true, time.Time{}) })
		return is
	}
	tried, unreadable := f.copyRuns(runs, isWeak)
	for _, e := range slices.DeleteFunc(unreadable, isWeak) {
		p.do(func(*core.Node) {
			p.errors++
			p.repaired[0]++
			p.weak, p.repairsAsked = p.weak.add(weak{Extent: e}), time.Time{}
			if p.view().Role == core.Following && !p.partnerReport().Modern {
				_ = p.askForScrub() // release 0.3.0 repairs only in that way
			}
		})
	}
	return tried
}

func (p *process) endFill(d *disk, f *fill, old localdisk.Disk) {
	soon(func() {
		retire(old, true)
		old.Close()
	})
	p.do(func(*core.Node) {
		p.say(fmt.Sprintf("disk %s has replaced %s", f.device.Device, d.device))
		d.device, d.filling, d.zeroed, p.survey.LocalDisk = f.device.Device, nil, 0, f.device
		p.saved.Replacement = core.ID{}
		p.forgetDisk()
		p.wake()
	})
	p.save()
}

func (p *process) failFill(d *disk, f *fill, err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	f.release()
	p.do(func(*core.Node) {
		p.replacementFault = api.OneLine(fmt.Sprintf("disk %s: %v", f.device.Device, err))
		p.say("the replacement is given up: " + p.replacementFault)
		d.filling, p.saved.Replacement = nil, core.ID{}
	})
	p.save()
}

// refillUnfinished has the partner fill a replacement whose disk stays out of service.
// p.attaching is held.
func (p *process) refillUnfinished(ctx context.Context) {
	var listed api.LocalDisk
	var due bool
	p.do(func(*core.Node) {
		out := p.disk.Load() == nil || p.fault.why != ""
		if !out || p.saved.Replacement == (core.ID{}) || !p.partnerReport().usable(api.DiskSole) {
			p.inService = time.Now()
		}
		due = time.Since(p.inService) > refillAfter
		if d := p.disk.Load(); due && d != nil && d.filling != nil {
			listed = d.filling.device
		}
	})
	if !due {
		return
	}
	if listed.Device == "" {
		var dev localdisk.Disk
		if dev, listed, _ = p.unfinished(); dev == nil {
			return
		}
		dev.Close()
	}
	ctx, cancel := context.WithTimeout(ctx, handOverLimit)
	defer cancel()
	spec, listed, err := p.replacement(ctx, listed.Device)
	if err == nil {
		err = p.refill(ctx, spec, listed, false)
	}
	if err != nil {
		p.do(func(*core.Node) { p.replacementFault = api.OneLine(err.Error()) })
	}
}
