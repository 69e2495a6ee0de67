package matrix

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
)

// check looks at everything once more. Times are figures, which no check judges: see [Outcome.Late].
func (c *course) check(ctx context.Context) error {
	w := c.load.Window()
	c.out.Gap = w.Gap
	c.out.Promised = c.cell.Wait + c.frozenFor()
	if c.cell.Serves == Waits || c.cell.Serves == Unseen {
		c.out.Promised += c.out.Harmed
	}
	errs := []error{c.safe(ctx), c.blamesNoUser(ctx)}
	vm, err := c.look(ctx, c.out.To)
	errs = append(errs, err)
	if c.cell.Calm && err == nil && vm.Epoch != c.before.Epoch {
		errs = append(errs, fmt.Errorf("the block went from epoch %d to %d: somebody changed roles, because %q",
			c.before.Epoch, vm.Epoch, c.causes(ctx)))
	}
	if f := vm.Failover; f != nil && !c.cell.HandsOver && c.out.To != c.first && (c.before.Failover == nil || f.At != c.before.Failover.At) {
		c.out.LiveMS, c.out.Cause = f.LiveMS, f.Cause
	}
	return errors.Join(errs...)
}

// newEvents returns a host's events since the cell began.
func (c *course) newEvents(ctx context.Context, host string) ([]api.Event, error) {
	events, err := c.rig.API(host).Events(ctx)
	return slices.DeleteFunc(events, func(e api.Event) bool { return !e.At.After(c.newest[host]) }), err
}

// causes returns why the hosts have changed roles since the cell began, as far as they answer.
func (c *course) causes(ctx context.Context) (causes []string) {
	for _, host := range pairlab.Names {
		events, _ := c.newEvents(ctx, host)
		for _, e := range events {
			if e.From != "" && e.Cause != "" {
				causes = append(causes, host+": "+e.Cause)
			}
		}
	}
	return causes
}

// errUnsafe says that something happened which no computer's slowness excuses.
var errUnsafe = errors.New("unsafe")

// safe checks what holds however slow everything is: the guest is the one that it was, nothing that it acknowledged is
// lost, nothing diverged, who lost it wrote nothing, and no host's program hung.
func (c *course) safe(ctx context.Context) error {
	var errs []error
	if c.cell.Restarts {
		errs = append(errs, c.restarted(ctx))
	} else {
		errs = append(errs, c.alive(ctx), c.intact(ctx))
	}
	found, err := c.divergences(ctx)
	errs = append(errs, err, c.hung())
	if found != "" && !c.cell.Differs {
		errs = append(errs, errors.New("a divergence: "+found))
	}
	if c.watched {
		n := c.rig.Proxy(c.first).Counts()
		c.out.Refused = n.Refused - c.refused
		if n.Written != c.written && !c.rejoinedBeforeWriting(ctx) {
			errs = append(errs, fmt.Errorf("host %s wrote %d times after host %s had taken over", c.first, n.Written-c.written, c.second))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", errUnsafe, err)
	}
	return nil
}

// rejoinedBeforeWriting reports whether the old primary wrote only as a secondary that suspects its
// primary, which happens on a busy computer. It isn't fenced then, and writes its disk heartbeat
// while it asks for the block.
func (c *course) rejoinedBeforeWriting(ctx context.Context) bool {
	events, _ := c.newEvents(ctx, c.first) // without them there is no excuse
	return claimsAfterRejoining(events, c.rig.Proxy(c.first).FirstWrite())
}

// claimsAfterRejoining reports whether a host became a secondary before a time, and then claimed.
func claimsAfterRejoining(events []api.Event, before time.Time) bool {
	i := slices.IndexFunc(events, func(e api.Event) bool { return e.Reason == pair.ReasonCopyComplete })
	return i >= 0 && events[i].At.Before(before) &&
		slices.ContainsFunc(events[i:], func(e api.Event) bool { return e.Reason == pair.ReasonClaiming })
}

// frozenFor is how long the host that goes on can't answer by itself.
func (c *course) frozenFor() (d time.Duration) {
	if c.cell.Serves != Stays {
		return 0
	}
	for _, h := range c.cell.Harm {
		if h.freezes && h.On != Secondary {
			d = max(d, h.lasts)
		}
	}
	return d
}

// disturbed says how a host stood still that nobody froze, so that it may rightly have been suspected, or was late; "" if
// none did.
func (c *course) disturbed() string {
	for _, host := range pairlab.Names {
		frozen := slices.ContainsFunc(c.cell.Harm, func(h Harm) bool { return h.freezes && slices.Contains(c.hosts(h.On), host) })
		from, known := c.marks[host]
		if frozen || !known {
			continue // it is meant to say so
		}
		if why := c.rig.HeldUp(host, from); why != "" {
			return why
		}
	}
	return ""
}

// alive checks that the guest is the one that it was.
func (t *Trial) alive(ctx context.Context) error {
	info, err := t.rig.SameGuest(ctx, t.info)
	if err == nil {
		t.info = info
	}
	return err
}

// intact reads back what was acknowledged.
func (t *Trial) intact(ctx context.Context) error {
	ctx, cancel := t.rig.Step(ctx)
	defer cancel()
	r, err := t.load.Check(ctx)
	if err != nil {
		return err
	}
	return r.Err()
}

// restarted checks a guest that has booted anew, and sets new clients to work.
func (t *Trial) restarted(ctx context.Context) error {
	info, err := t.rig.Info(ctx)
	if err != nil {
		return err
	}
	if info.BootID == t.info.BootID {
		return fmt.Errorf("the guest goes on, boot_id %s, and should have started from its disk", info.BootID)
	}
	t.info = info
	t.load.Cut()
	r, err := t.load.Check(ctx)
	t.load.Close()
	if err == nil && !r.OK() {
		err = fmt.Errorf("of %d acknowledged writes: %v", r.Acknowledged, r.Findings)
	}
	return errors.Join(err, t.startLoad(ctx))
}

// divergences returns what the hosts tell of since the cell began.
func (c *course) divergences(ctx context.Context) (found string, err error) {
	for _, host := range pairlab.Names {
		events, err := c.rig.Divergences(ctx, host)
		if err != nil {
			return "", fmt.Errorf("the events of host %s: %w", host, err)
		}
		for _, e := range events {
			if e.At.After(c.newest[host]) {
				found = strings.TrimPrefix(found+"; host "+host+": "+e.What, "; ")
			}
		}
	}
	return found, nil
}

// says waits until a host tells what the cell says that it does.
func (c *course) says(ctx context.Context) error {
	if c.cell.Says == "" {
		return nil
	}
	return c.untilSaid(ctx)
}

func (c *course) untilSaid(ctx context.Context) error {
	var told []string
	return c.until(ctx, fmt.Sprintf("a host to say %q", c.cell.Says), func(ctx context.Context) (bool, string) {
		told = told[:0]
		silent := ""
		for _, host := range pairlab.Names {
			if c.rig.Host(host).Off() != nil {
				continue
			}
			if vm, err := c.look(ctx, host); err == nil && vm.Error != "" {
				told = append(told, vm.Error)
			}
			events, err := c.newEvents(ctx, host)
			if err != nil { // one host's word is enough, and the other one may be too slow to answer
				silent = "; " + err.Error()
			}
			for _, e := range events {
				told = append(told, e.What)
			}
		}
		all := strings.Join(told, "; ")
		return strings.Contains(all, c.cell.Says), all + silent
	})
}

// shows waits until the status of the guest's host says what the cell wants.
func (c *course) shows(ctx context.Context) error {
	if c.cell.Shows == "" {
		return nil
	}
	return c.until(ctx, fmt.Sprintf("the status to say %q", c.cell.Shows), func(ctx context.Context) (bool, string) {
		s, err := c.rig.API(c.out.To).Status(ctx)
		if err != nil {
			return false, err.Error()
		}
		text := s.Text(s.At)
		return strings.Contains(text, c.cell.Shows), text
	})
}

// blamesNoUser checks the cause that the events give for a handover.
func (c *course) blamesNoUser(ctx context.Context) error {
	if !c.cell.HandsOver {
		return nil
	}
	events, err := c.newEvents(ctx, c.first)
	for _, e := range events {
		if e.Role == "pausing" && e.From == "primary" && e.CauseReason != api.ReasonHostUnfit {
			return fmt.Errorf("host %s gives a wrong cause: %s", c.first, e.What)
		}
	}
	return err
}

// handedOver checks that one switchover has moved the guest: each change of roles takes an epoch.
func (c *course) handedOver(ctx context.Context) error {
	if !c.cell.HandsOver {
		return nil
	}
	vm, err := c.look(ctx, c.second)
	if err == nil && (vm.Role != "primary" || vm.Epoch != c.before.Epoch+1) {
		err = fmt.Errorf("host %s is %s; one switchover would have made it primary in epoch %d", c.second, pairlab.Describe(vm, nil), c.before.Epoch+1)
	}
	return err
}
