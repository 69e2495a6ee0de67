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
	"github.com/duet-ft/duet/hvd/internal/target"
)

// replace has a device take the place of this host's disk. No copy is given up for that:
//
//   - A disk that is in the mirror stays there, and its replacement is filled beside it.
//   - If the device is that disk itself, that calls its replacement off. Without one, it is
//     compared with the partner's, which wins.
//   - Otherwise the partner fills the device. The old disk stays as it is, for mend and force.
func (p *process) replace(ctx context.Context, device string) error {
	p.attaching.Lock()
	defer p.attaching.Unlock()
	spec, listed, err := p.replacement(ctx, device)
	if err != nil {
		return err
	}
	var mirrored, same, begun, stays bool
	p.do(func(*core.Node) {
		d := p.disk.Load()
		mirrored, same = p.view().Role.Mirrored(), d != nil && d.device == device
		begun = mirrored && d.filling != nil && d.filling.device.Device == device
		stays = mirrored && same && (d.filling != nil || p.replacementFault != "")
		if mirrored && p.saved.GrowTo != 0 {
			err = errors.New("the volume is growing: replace the disk when that has ended")
		}
	})
	switch {
	case err != nil, begun:
		return err
	case stays:
		p.cancelFill()
		p.do(func(*core.Node) { p.replacementFault = "" })
		p.save()
		return nil
	case mirrored && same:
		err = p.distrust(ctx)
	case mirrored: // the new disk gets this one's copy of a mismatch, so that stays open
		err = p.beginFill(listed)
		p.save()
		return err
	default:
		err = p.refill(ctx, spec, listed, same)
	}
	if err == nil {
		p.do(func(*core.Node) { p.saved.Dispute = p.saved.Dispute.keep(p.partner) })
		p.save()
	}
	return err
}

// replacement checks a device that is to replace this host's disk.
func (p *process) replacement(ctx context.Context, device string) (Spec, api.LocalDisk, error) {
	var other *core.Header
	ctx, cancel := context.WithTimeout(ctx, meetWithin) // a failing disk has just ended the stream
	defer cancel()
	p.await(ctx, func(*core.Node) bool {
		other = p.partnerReport().Header
		return other != nil
	})
	if other == nil || other.Partial {
		return Spec{}, api.LocalDisk{}, fmt.Errorf("host %s must be up with the volume's data before this host's disk is replaced", p.partner)
	}
	list, err := p.Disks.List()
	i := slices.IndexFunc(list, func(d api.LocalDisk) bool { return d.Device == device })
	if err != nil || i < 0 {
		return Spec{}, api.LocalDisk{}, errors.Join(fmt.Errorf("host %s has no disk %q", p.self, device), err)
	}
	s := Spec{p.Volume, other.Size - target.Reserved, int(other.BlockSize)}
	return s, list[i], s.fits(list[i])
}

// distrust has the next resync compare all of this host's disk.
func (p *process) distrust(ctx context.Context) error {
	if err := p.leave(ctx); err != nil {
		return err
	}
	var begun bool
	ok := p.await(ctx, func(n *core.Node) bool {
		if n != nil && !begun {
			begun = n.Distrust()
		}
		return begun && !p.view().Saving
	})
	p.do(func(*core.Node) { p.leavingUntil = time.Time{} })
	if !ok {
		return errors.New("its disk doesn't answer")
	}
	return nil
}

// refill erases a device, and has the partner fill it. p.attaching is held.
func (p *process) refill(ctx context.Context, spec Spec, listed api.LocalDisk, same bool) (err error) {
	var dev localdisk.Disk
	p.cancelFill()
	if !same { // first, so that a failure changes nothing
		if dev, err = p.Disks.Open(listed.Device); err != nil {
			return err
		}
	}
	old, err := p.giveUpDisk(ctx)
	p.save()
	if old != nil {
		old.closeSoon(!same)
	}
	if err == nil && dev == nil {
		dev, err = p.Disks.Open(listed.Device)
	}
	h := spec.header()
	if err == nil {
		err = format(dev, h, core.StoreOffset)
	}
	if err != nil {
		if dev != nil {
			dev.Close()
		}
		return err
	}
	return p.attach(context.WithoutCancel(ctx), found{dev, listed, core.Stored{Header: h}})
}

// giveUpDisk detaches this host's disk, if the partner's is Sole or can become so.
func (p *process) giveUpDisk(ctx context.Context) (old *disk, err error) {
	_ = p.leave(ctx)                                      // whether that has worked or was needless shows below
	ctx, cancel := context.WithTimeout(ctx, rejoinWithin) // a failing disk may just have ended the stream
	defer cancel()
	served := p.await(ctx, func(*core.Node) bool {
		other := p.partnerReport()
		if !other.usable(api.DiskSole) {
			return false
		}
		p.noteReplaced(p.view().Disk)
		p.noteReplaced(other.Header.Partner)
		old = p.detach()
		p.forgetDisk()
		return true
	})
	p.do(func(*core.Node) { p.leavingUntil = time.Time{} })
	if !served {
		err = fmt.Errorf("host %s doesn't serve the volume, so this host's disk may have the only current data", p.partner)
	}
	return old, err
}

// forgetDisk drops what the process knows of a disk that another one replaces. p.mu is held.
func (p *process) forgetDisk() {
	p.fault, p.weak, p.watch, p.replacementFault = fault{}, nil, watch{}, ""
	// The node and the partner keep counting the repairs that the old disk has needed.
	p.errors, p.repaired[0] = 0, -p.view().Repaired-p.partnerReport().RepairedPartner
}

// retireReturned marks the replaced disks that were out of their bays at the time, so that nobody
// takes them for current ones.
func (p *process) retireReturned() {
	p.attaching.Lock()
	defer p.attaching.Unlock()
	for _, f := range p.otherDisks() {
		soon(func() {
			if !f.Retired && p.wasReplaced(f.Header.Disk) {
				retire(f.Disk, false)
			}
			f.Close()
		})
	}
}

// retire marks a disk that has been replaced, as far as it still works. If the replacement has its
// ID, it gets a new one and counts as older, since release 0.3.0 doesn't know the mark.
func retire(d localdisk.Disk, cloned bool) {
	h, err := localdisk.ReadHeader(d)
	if err != nil {
		return
	}
	h.Retired = true
	if cloned {
		h.Disk, h.State, h.Formatted = NewID(), core.Behind, h.Formatted-1
	}
	_ = writeStart(d, h) // the host's state file and the generations keep it out as well
}
