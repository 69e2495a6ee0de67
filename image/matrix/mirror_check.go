package matrix

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/pairlab"
)

const (
	// canaries is how many bytes are flipped in the volume's free space, canaryEvery apart.
	canaries, canaryEvery = 6, 4 << 20
	// statusEvery is the pause between two looks at a host's status.
	statusEvery = 500 * time.Millisecond
)

// runOnMirror is run, with what each cell on a mirror checks as well.
func (c *course) runOnMirror(ctx context.Context) error {
	if err := c.placeLeader(ctx); err != nil {
		return err
	}
	// A resync repairs what it compares. So a difference in space that nobody writes stays exactly
	// if a returning host gets only what has changed.
	if !c.cell.copiesAll {
		if err := c.flipCanaries(); err != nil {
			return err
		}
	}
	stop := c.watchStatus(ctx)
	err := c.run(ctx)
	if err == nil {
		_, err = c.rig.WaitMirrored(ctx)
	}
	if !c.cell.copiesAll {
		err = errors.Join(err, c.removeCanaries())
	}
	if err = errors.Join(err, stop()); err != nil {
		return err
	}
	if err := c.rig.CompareDisks(ctx); err != nil {
		return fmt.Errorf("%w: %w", errUnsafe, err)
	}
	return nil
}

// placeLeader moves the guest, if need be, so that the mirror's leader is on the cell's side.
func (c *course) placeLeader(ctx context.Context) error {
	leader, err := c.rig.WaitMirrored(ctx)
	if err != nil {
		return err
	}
	if _, err := c.rig.API(leader).Protect(ctx, pairlab.Guest); err != nil { // the cell before may have left it alone
		return err
	}
	primary, err := c.rig.WaitProtected(ctx)
	if err != nil || (primary == leader) == (c.cell.Leader == Primary) {
		return err
	}
	if err := errors.Join(c.rig.WaitFit(ctx), c.rig.API(primary).Switchover(ctx, pairlab.Guest)); err != nil {
		return err
	}
	return c.until(ctx, "the switchover", func(ctx context.Context) (bool, string) {
		vm, err := c.look(ctx, c.rig.Peer(primary))
		return err == nil && vm.Live && vm.Role == "primary", pairlab.Describe(vm, err)
	})
}

// canary is the place of the nth one on the hosts' disks. The volume's last chunk has its GPT.
func (c *course) canary(n int) int64 {
	return c.rig.disk(pairlab.Names[0]).Size() - int64(n+2)*canaryEvery
}

func (c *course) flipCanaries() (err error) {
	for n := range canaries {
		err = errors.Join(err, c.rig.disk(pairlab.Names[1]).Flip(c.canary(n)))
	}
	return err
}

func (c *course) removeCanaries() (err error) {
	a, b := c.rig.disk(pairlab.Names[0]), c.rig.disk(pairlab.Names[1])
	for n := range canaries {
		off := c.canary(n)
		switch at, readErr := drive.FirstDifference(a.Path(), b.Path(), off, off+drive.SectorSize); {
		case readErr != nil:
			return readErr
		case at == off:
			err = errors.Join(err, b.Flip(off))
		default:
			err = fmt.Errorf("a resync has copied byte %d of the disk, near which nothing was written", off)
		}
	}
	return err
}

// overstates says how a status calls a VM protected that the mirror doesn't protect.
func overstates(s api.Status) error {
	if m := s.Mirror; m != nil && m.State == api.MirrorMirrored && m.Witness.OK {
		return nil
	}
	if i := slices.IndexFunc(s.VMs, func(vm api.VMStatus) bool { return vm.Is == api.IsProtected || vm.Protected }); i >= 0 {
		return fmt.Errorf("%w: host %s shows %s as protected, and the mirror as %+v", errUnsafe, s.Host.Name, s.VMs[i].Name, s.Mirror)
	}
	return nil
}

// watchStatus reads both hosts' status until stop, which returns the first that overstates.
func (c *course) watchStatus(ctx context.Context) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var both sync.WaitGroup
	var found [2]error
	for n, host := range pairlab.Names {
		both.Go(func() {
			for found[n] == nil && pairlab.Sleep(ctx, statusEvery) == nil {
				look, done := context.WithTimeout(ctx, lookFor)
				if s, err := c.rig.API(host).Status(look); err == nil {
					found[n] = overstates(s)
				}
				done()
			}
		})
	}
	return func() error {
		cancel()
		both.Wait()
		return errors.Join(found[:]...)
	}
}

// reported waits until a host reports r. No VM may show as protected then.
func (c *course) reported(host string, r *report) step {
	return func(ctx context.Context) error {
		if r == nil {
			return nil
		}
		var s api.Status
		err := c.until(ctx, "host "+host+" to report "+r.text, func(ctx context.Context) (_ bool, detail string) {
			var err error
			if s, err = c.rig.API(host).Status(ctx); err != nil || s.Mirror == nil {
				return false, fmt.Sprint("no mirror: ", err)
			}
			return r.holds(*s.Mirror), pairlab.DescribeMirror(*s.Mirror, nil)
		})
		if err != nil {
			return err
		}
		return overstates(s)
	}
}
