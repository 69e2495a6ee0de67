package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// former opens the disk that stands in for a missing or partial one: the latest complete disk that
// this host has used before. A partial disk is taken instead if the person accepts that. The caller
// holds p.attaching, and closes the disk.
func (p *process) former(partial bool) (best found) {
	var needed bool
	p.do(func(n *core.Node) { needed = n == nil || n.View().Partial && !partial })
	if !needed {
		return best
	}
	return choose(p.otherDisks(), func(f found) bool { return partial || !f.Partial })
}

// force makes a disk Sole, unless the partner is there and may know better. Without really, it
// only returns the disk and the refusal.
func (p *process) force(ctx context.Context, partial, really bool) (disk api.MirrorDisk, err error) {
	// A process that has just started is still rewriting the header, and may yet meet its partner.
	saved := func(*core.Node) bool { v := p.view(); return p.met && (!v.Saving || v.Faulty) }
	p.await(ctx, saved)
	p.attaching.Lock()
	defer p.attaching.Unlock()
	former := p.former(partial)
	p.do(func(n *core.Node) { disk, err = p.mayForce(n, former, partial) })
	switch {
	case former.Disk != nil && really && err == nil:
		err = p.returnTo(ctx, former)
		p.await(ctx, saved)
	case former.Disk != nil:
		former.Close()
	}
	if really && err == nil {
		p.do(func(n *core.Node) { err = n.Force(partial) })
	}
	if really && err == nil && !p.await(ctx, func(*core.Node) bool { return p.leads() }) {
		err = errors.New("its disk doesn't answer")
	}
	if err != nil {
		return disk, fmt.Errorf("host %s can't start the volume alone: %w", p.self, err)
	}
	return disk, nil
}

func (p *process) mayForce(n *core.Node, former found, partial bool) (api.MirrorDisk, error) {
	other, disk, term := p.partnerReport(), p.ownReport().Disk, p.view().Term
	if former.Disk != nil {
		disk, term = p.describe(former.Stored, former.listed.Device), former.Term
	}
	switch {
	case n == nil && former.Disk == nil:
		return disk, errNoDisk
	case other.usable(api.DiskPaired, api.DiskSole), other.usable(api.DiskBehind) && other.Header.Term > term:
		return disk, fmt.Errorf("host %s is up, and its disk may have newer data", p.partner)
	case former.Disk != nil:
		return disk, nil
	}
	return disk, n.CanForce(partial)
}

// returnTo attaches a former disk again, and retires the one that was to replace it.
func (p *process) returnTo(ctx context.Context, former found) error {
	var old *disk
	p.cancelFill()
	p.do(func(*core.Node) {
		p.noteReplaced(p.view().Disk)
		p.saved.Replaced = slices.DeleteFunc(slices.Clone(p.saved.Replaced), func(id string) bool { return id == former.Header.Disk.String() })
		old = p.detach()
		p.forgetDisk()
	})
	p.save()
	if old != nil {
		old.closeSoon(true)
	}
	return p.attach(ctx, former)
}

// describe returns a disk of this host as the status shows it.
func (p *process) describe(h core.Stored, device string) api.MirrorDisk {
	l := localdisk.Label(h)
	return api.MirrorDisk{Host: p.self, Device: device, State: l.State, Partial: l.Partial, Stale: l.Stale, LastWrite: l.LastWrite}
}
