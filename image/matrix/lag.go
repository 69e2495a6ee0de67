package matrix

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/pairlab"
)

const (
	// maxLagMS is what an emulated primary keeps its secondary's lag under, by slowing itself down; a real one, 100 ms.
	maxLagMS = 1000
	// settleLag is how long the primary may take to find its speed.
	settleLag = 2 * time.Second
)

// work keeps the guest's processor busy for some 10 ms of an emulated host: a secondary of half the speed couldn't follow.
const work = `EVAL "for i=1,1000 do redis.sha1hex(tostring(i)) end" 0` + "\r\n"

// ahead is how many commands are under way: with one, the guest would wait for its answer to leave, as long as the lag is.
const ahead = 20

// burn has the guest's Redis compute without end, until ctx ends; done is closed then.
func (t *Trial) burn(ctx context.Context) (done chan struct{}, err error) {
	conn, err := t.rig.Dial(ctx)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	done = make(chan struct{})
	go func() {
		defer close(done)
		defer conn.Close()
		defer stop()
		in := bufio.NewReader(conn)
		for n := 0; ; n++ {
			if _, err := io.WriteString(conn, work); err != nil {
				return
			}
			if n < ahead {
				continue
			}
			if _, err := in.ReadString('\n'); err != nil {
				return
			}
		}
	}()
	return done, nil
}

// keepBusy has the guest compute until idle is called.
func (t *Trial) keepBusy(ctx context.Context) (idle func(), err error) {
	if t.rig.Native() {
		busy := t.profile().Load
		if busy.Spin = modelguest.Traps; t.rig.CPUs() > 0 { // that secondary has work only with what the guest writes
			busy.Pages = int(modelguest.HeapPages(modelguest.MemoryMiB<<20)) / t.rig.CPUs()
		}
		return func() { _ = t.rig.SetLoad(ctx, t.profile().Load) }, t.rig.SetLoad(ctx, busy) // the clients notice a failure
	}
	busy, cancel := context.WithCancel(ctx)
	burnt, err := t.burn(busy)
	if err != nil {
		cancel()
		return nil, err
	}
	return func() { cancel(); <-burnt }, nil
}

// untilDropped has the guest compute until its secondary was dropped often, and a host says so.
func (c *course) untilDropped(ctx context.Context) error {
	idle, err := c.keepBusy(ctx)
	if err != nil {
		return err
	}
	defer idle()
	return c.untilSaid(ctx)
}

// watchLag has the guest compute, and looks at the lag for a while. Of what is seen once the primary has found its speed, the median counts: a host
// on a shared core stands still now and then for longer than the limit.
func (c *course) watchLag(ctx context.Context, d time.Duration) error {
	idle, err := c.keepBusy(ctx)
	if err != nil {
		return err
	}
	defer idle()
	from := time.Now()
	var lags []float64
	before, err := c.look(ctx, c.first)
	if err != nil {
		return err
	}
	after := before
	for time.Since(from) < d {
		if err := pairlab.Sleep(ctx, lookEvery); err != nil {
			return err
		}
		if after, err = c.look(ctx, c.first); err != nil {
			return err
		}
		if time.Since(from) > settleLag {
			lags = append(lags, after.LagMS)
		}
	}
	if len(lags) == 0 {
		return fmt.Errorf("the lag was never seen in %v", d)
	}
	slices.Sort(lags)
	c.out.LagMS = lags[len(lags)/2]
	c.log(fmt.Sprintf("lag while slowed: median %.0f ms, longest %.0f ms; slowed down %d times",
		c.out.LagMS, lags[len(lags)-1], after.Counters.Throttled-before.Counters.Throttled))
	if after.Counters.Throttled == before.Counters.Throttled {
		return fmt.Errorf("the primary was never slowed down, and the secondary's lag was %.0f ms: nothing was tested", c.out.LagMS)
	}
	if c.out.LagMS > maxLagMS {
		return fmt.Errorf("the secondary's lag is %.0f ms, and the primary should keep it under %d ms", c.out.LagMS, maxLagMS)
	}
	return nil
}

// guestGoesOn says what the guest does in a second, for a guest that answers nobody: one whose host has little time for it, or
// that stands still for its secondary, has few ticks, or nothing but ticks.
func (t *Trial) guestGoesOn(ctx context.Context) string {
	for _, host := range pairlab.Names {
		before, err := t.look(ctx, host)
		if err != nil || !before.Live {
			continue
		}
		from := time.Now()
		err = pairlab.Sleep(ctx, time.Second)
		after, lookErr := t.look(ctx, host)
		if err = errors.Join(err, lookErr); err != nil {
			return fmt.Sprintf("host %s: %v", host, err)
		}
		was, is := before.Counters, after.Counters
		return fmt.Sprintf("in %.1f s on host %s, the guest's clock went on by %.1f s, with %d ticks, %d exits, %d packets in and %d out; "+
			"it stood still for its secondary %d times, whose lag is %.0f ms",
			time.Since(from).Seconds(), host, float64(after.ClockNS-before.ClockNS)/1e9, is.Ticks-was.Ticks, is.Exits-was.Exits,
			is.FramesIn-was.FramesIn, is.FramesOut-was.FramesOut, is.Throttled-was.Throttled, after.LagMS)
	}
	return "the guest is live on no host that answers"
}
