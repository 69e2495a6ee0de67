package matrix

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
)

const (
	// outlasts is longer than any host waits for the counter, by as much again.
	outlasts = 25 * time.Second
	// knockFor is how long a guest has for a new connection.
	knockFor = 2 * time.Second
)

// runAlone runs a cell in which the guest has no secondary, and leaves it so.
func (c *course) runAlone(ctx context.Context) error {
	if err := c.beginAlone(ctx); err != nil {
		return err
	}
	resume := func() {}
	if c.cell.Silent { // a guest whose clients write would be silent anyway, behind its flushes
		var err error
		if resume, err = c.load.Pause(ctx); err != nil {
			return err
		}
	}
	c.load.Window()
	start := time.Now()
	err := c.each(func(h Harm, host string) error { return h.apply(ctx, c.rig, host) })
	defer c.spare()()
	if err == nil {
		err = c.outcomeAlone(ctx, start)
	}
	resume()
	if err != nil {
		return err
	}
	if err := errors.Join(c.says(ctx), c.reported(c.out.To, c.cell.reports)(ctx)); err != nil {
		return err
	}
	healed := time.Now()
	c.out.Harmed = healed.Sub(start)
	if err := c.healAlone(ctx); err != nil {
		return err
	}
	owner, err := c.waitAlone(ctx)
	if err != nil {
		return err
	}
	if owner != c.out.To {
		return fmt.Errorf("host %s runs the guest; it was %s before, and %s should run it", owner, c.first, c.cell.Serves)
	}
	if !c.cell.Restarts {
		if err := c.answered(ctx); err != nil {
			return err
		}
	}
	c.out.Again = time.Since(healed)
	return c.check(ctx)
}

// beginAlone has the guest run without a secondary, and notes where the pair stands.
func (c *course) beginAlone(ctx context.Context) (err error) {
	if err := c.rig.Alone(ctx); err != nil {
		return err
	}
	if c.first, err = c.waitAlone(ctx); err != nil {
		return err
	}
	return c.mark(ctx)
}

// waitAlone waits until one host runs the guest, and the other one knows that and holds nothing.
func (t *Trial) waitAlone(ctx context.Context) (owner string, err error) {
	err = t.until(ctx, "the guest to run on one host alone", func(ctx context.Context) (bool, string) {
		a, errA := t.look(ctx, pairlab.Names[0])
		b, errB := t.look(ctx, pairlab.Names[1])
		detail := pairlab.Describe(a, errA) + "; " + pairlab.Describe(b, errB)
		if owner = pairlab.Names[0]; b.Live {
			owner, a, b = pairlab.Names[1], b, a
		}
		return errA == nil && errB == nil && a.Role == "solo" && b.Role == "standby" && a.Epoch == b.Epoch, detail
	})
	return owner, err
}

// outcomeAlone waits for what the cell says of the guest while the fault lasts.
func (c *course) outcomeAlone(ctx context.Context, start time.Time) error {
	if c.cell.Silent {
		if err := c.fallsSilent(ctx); err != nil {
			return err
		}
	}
	if c.cell.Serves == Moves {
		return c.inherits(ctx, start)
	}
	if err := pairlab.Sleep(ctx, outlasts-time.Since(start)); err != nil {
		return err
	}
	if c.cell.Serves == Stays {
		return c.answered(ctx)
	}
	return nil
}

// fallsSilent waits until the guest's host says that its lease has ended, and wants no answer of the guest from then on.
func (c *course) fallsSilent(ctx context.Context) error {
	err := c.until(ctx, "the lease to end", func(ctx context.Context) (bool, string) {
		events, err := c.newEvents(ctx, c.first)
		return slices.ContainsFunc(events, func(e api.Event) bool {
			return e.Reason == pair.ReasonLeaseEnded
		}), fmt.Sprint(err)
	})
	if err != nil {
		return err
	}
	vm, err := c.look(ctx, c.first)
	if err != nil {
		return err
	}
	c.frames = vm.Counters.FramesOut
	knock, cancel := context.WithTimeout(ctx, knockFor)
	defer cancel()
	if conn, err := c.rig.Dial(knock); err == nil {
		conn.Close()
		return fmt.Errorf("%w: the guest takes a connection, and the lease of host %s has ended", errUnsafe, c.first)
	}
	return nil
}

// inherits waits until the other host has started the guest from its disk, and the guest serves. The host that ran it stays as it is meanwhile.
func (c *course) inherits(ctx context.Context, start time.Time) error {
	if slices.Contains(c.harmed(killed), c.second) {
		if err := c.powerReturns(ctx); err != nil {
			return err
		}
		start = time.Now()
	}
	err := c.until(ctx, "host "+c.second+" to start the guest", func(ctx context.Context) (bool, string) {
		vm, err := c.look(ctx, c.second)
		return err == nil && vm.Live, pairlab.Describe(vm, err)
	})
	if err != nil {
		return err
	}
	c.out.To, c.out.Started = c.second, time.Since(start)
	n := c.rig.Proxy(c.first).Watch()
	c.written, c.refused, c.watched = n.Written, n.Refused, !c.cell.Mirror
	if err := c.rig.StartGuest(ctx, c.second); err != nil || !c.cell.Silent {
		return err
	}
	vm, err := c.look(ctx, c.first)
	if err == nil && vm.Live && vm.Counters.FramesOut != c.frames {
		err = fmt.Errorf("%w: host %s has sent %d packets of the guest since its lease ended", errUnsafe, c.first, vm.Counters.FramesOut-c.frames)
	}
	return err
}

// powerReturns has the host that held nothing return, and the volume's server only when that host is up.
func (c *course) powerReturns(ctx context.Context) error {
	if err := c.rig.Boot(c.second); err != nil {
		return err
	}
	err := c.until(ctx, "host "+c.second+" to be up without the volume", func(ctx context.Context) (bool, string) {
		_, err := c.rig.API(c.second).Host(ctx)
		return err == nil, fmt.Sprint(err)
	})
	if err != nil {
		return err
	}
	c.powered = true
	return c.healThose(ctx, false)
}

// healAlone ends the faults that are left.
func (c *course) healAlone(ctx context.Context) error {
	if c.powered {
		return c.rig.Restart(ctx, c.first)
	}
	return c.heal(ctx)
}

// harmed are the hosts that a fault meets in this cell.
func (c *course) harmed(f Fault) (hosts []string) {
	for _, h := range c.cell.Harm {
		if h.Name == f.Name {
			hosts = append(hosts, c.hosts(h.On)...)
		}
	}
	return hosts
}

// Recovers waits until a cell can begin after one that has failed.
func (t *Trial) Recovers(ctx context.Context, failed Cell) error {
	if failed.When == Alone {
		_, err := t.waitAlone(ctx)
		return err
	}
	_, err := t.rig.WaitProtected(ctx)
	return err
}
