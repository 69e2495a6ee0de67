package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/signature"
	"github.com/duet-ft/duet/hvd/internal/target"
)

// A disk that has failed is tried again after a pause, which doubles while it keeps failing: each
// try of a slow disk stalls the VMs once more.
const (
	searchEvery = time.Second
	firstRetry  = 2 * time.Second
	lastRetry   = 10 * time.Minute
)

// fault is the disk's latest failure.
type fault struct {
	why   string // empty once the disk works again
	at    time.Time
	pause time.Duration
}

// next returns the fault that follows f.
func (f fault) next(why string, now time.Time) fault {
	switch since := now.Sub(f.at); {
	case since > f.pause+lastRetry:
		f.pause = firstRetry
	case since > f.pause: // else it was tried early, since no host served
		f.pause = min(2*f.pause, lastRetry)
	}
	return fault{why, now, f.pause}
}

// noteFault records why the node is about to become faulty. p.mu is held.
func (p *process) noteFault(why string) {
	p.fault = p.fault.next(why, time.Now())
	p.say("this host's disk is out of service: " + why)
}

// keepDisk searches for the volume's disk while there is none. It opens a faulty one again, which
// also finds a disk that was pulled and has come back under another name.
func (p *process) keepDisk(ctx context.Context) {
	for ok := true; ok; ok = sleep(ctx, searchEvery) {
		p.attaching.Lock()
		var old *disk
		p.do(func(*core.Node) {
			d, s := p.disk.Load(), p.stream.Load()
			needed := s == nil || !s.serving
			if d != nil && d.node.View().Faulty && d.pending == 0 && (needed || time.Since(p.fault.at) > p.fault.pause) {
				old = p.detach()
			}
		})
		if old != nil {
			old.close()
		}
		if p.disk.Load() == nil {
			p.search(ctx)
		}
		p.attaching.Unlock()
	}
}

// search attaches the volume's disk. Of several, the newest has replaced the others.
func (p *process) search(ctx context.Context) {
	var found localdisk.Disk
	var device string
	var newest core.Stored
	list, _ := p.Disks.List() // without a list the disk is missing, which the status says
	for _, c := range list {
		if c.Boot || c.Holds != signature.Mirror && c.Holds != localdisk.Unreadable {
			continue
		}
		d, err := p.Disks.Open(c.Device)
		if err != nil {
			continue
		}
		h, err := readHeader(d)
		usable := err == nil && h.Volume == p.Volume && c.Bytes >= core.StoreOffset+h.Size && !p.wasReplaced(h.Disk)
		if usable && (found == nil || newer(h, newest)) {
			found, d, device, newest = d, found, c.Device, h
		}
		if d != nil {
			d.Close()
		}
	}
	if found != nil {
		if err := p.attach(ctx, found, device, newest); err != nil {
			p.do(func(*core.Node) { p.fault.why = err.Error() })
		}
	}
}

// newer chooses between two disks of the volume, which may be clones of one.
func newer(a, b core.Stored) bool {
	if a.Disk == b.Disk && a.Stale != b.Stale { // a stale disk has been given the host's generation
		return b.Stale
	}
	return cmp.Or(cmp.Compare(a.Formatted, b.Formatted), cmp.Compare(a.Gen, b.Gen)) > 0
}

// attach starts a node on a disk, or closes it.
func (p *process) attach(ctx context.Context, dev localdisk.Disk, device string, h core.Stored) error {
	stored, err := readMap(dev, h)
	p.do(func(*core.Node) {
		if err = errors.Join(err, ctx.Err()); err != nil {
			return
		}
		d := &disk{Disk: dev, p: p, device: device, slots: make(chan struct{}, queueDepth)}
		d.node = core.New(d, core.Usual, h, stored, p.saved.generation(h.Disk))
		d.node.Leave(time.Now().Before(p.leavingUntil))
		p.disk.Store(d)
		if s := p.stream.Load(); s != nil {
			d.node.Connected()
			if s.state != nil {
				d.node.Receive(*s.state)
			}
		}
	})
	if err != nil {
		dev.Close()
	}
	return err
}

// detach takes the disk from the process, which must close it. p.mu is held.
func (p *process) detach() *disk {
	d := p.disk.Load()
	if d != nil {
		p.noteGeneration()
		d.node.Fail()
		d.node.Disconnected()
		stats := d.node.View().Stats
		p.repaired[0] += stats.Repaired
		p.repaired[1] += stats.RepairedPartner
		p.disk.Store(nil)
	}
	return d
}

// close waits for the disk's jobs, and flushes what they have written.
func (d *disk) close() {
	d.jobs.Wait()
	_ = d.Flush() // nothing that was promised depends on it
	d.Close()
}

// closeSoon is close, but doesn't wait long for a disk that hangs.
func (d *disk) closeSoon() {
	closed := make(chan struct{})
	go func() {
		d.close()
		close(closed)
	}()
	select {
	case <-closed:
	case <-time.After(slowAfter):
	}
}

func (p *process) closeDisk() {
	var d *disk
	if p.do(func(*core.Node) { d = p.detach() }); d != nil {
		d.closeSoon()
	}
}

// replace erases a device, and uses it instead of this host's disk.
func (p *process) replace(ctx context.Context, device string) error {
	p.attaching.Lock()
	defer p.attaching.Unlock()
	h, err := p.replacement(ctx, device)
	if err != nil {
		return err
	}
	var dev localdisk.Disk
	if d := p.disk.Load(); d == nil || d.device != device { // first, so that a failure changes nothing
		if dev, err = p.Disks.Open(device); err != nil {
			return err
		}
	}
	old, err := p.giveUpDisk(ctx)
	if p.save(); old != nil {
		old.closeSoon()
	}
	if err == nil && dev == nil {
		dev, err = p.Disks.Open(device)
	}
	if err == nil {
		err = format(dev, h, core.StoreOffset)
	}
	if err != nil {
		if dev != nil {
			dev.Close()
		}
		return err
	}
	return p.attach(context.WithoutCancel(ctx), dev, device, core.Stored{Header: h})
}

// replacement returns the header for a device that is to replace this host's disk.
func (p *process) replacement(ctx context.Context, device string) (core.Header, error) {
	var other *core.Header
	ctx, cancel := context.WithTimeout(ctx, meetWithin) // a failing disk has just ended the stream
	defer cancel()
	p.await(ctx, func(*core.Node) bool {
		other = p.partnerReport().Header
		return other != nil
	})
	if other == nil || other.Partial {
		return core.Header{}, fmt.Errorf("host %s must be up with the volume's data before this host's disk is replaced", p.partner)
	}
	list, err := p.Disks.List()
	i := slices.IndexFunc(list, func(d api.LocalDisk) bool { return d.Device == device })
	if err != nil || i < 0 {
		return core.Header{}, errors.Join(fmt.Errorf("host %s has no disk %q", p.self, device), err)
	}
	s := Spec{p.Volume, other.Size - target.Reserved, int(other.BlockSize)}
	return s.header(), s.fits(list[i])
}

// giveUpDisk detaches this host's disk, if the partner's is Sole or can become so.
func (p *process) giveUpDisk(ctx context.Context) (old *disk, err error) {
	_ = p.leave(ctx) // whether that has worked or was needless shows below
	p.do(func(n *core.Node) {
		other := p.partnerReport()
		if p.leavingUntil = (time.Time{}); other.Disk.State != api.DiskSole || other.Disk.Fault != "" {
			err = fmt.Errorf("host %s doesn't serve the volume, so this host's disk may have the only current data", p.partner)
			return
		}
		p.noteReplaced(p.view().Disk)
		p.noteReplaced(other.Header.Partner)
		old, p.fault = p.detach(), fault{}
	})
	return old, err
}
