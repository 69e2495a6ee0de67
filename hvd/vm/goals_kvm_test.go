package vm

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
)

// What a recorded guest may cost, in counts, which don't depend on how fast the
// host is. BenchmarkGuest measures them, and more.
const (
	maxIdleExits    = 3.0  // a tick of Debian's 250 Hz
	maxIdleBytes    = 4.0  // of log
	maxRequestExits = 6.0  // of a request to Redis that writes nothing to the disk
	maxBootResyncs  = 30.0 // MB that the resyncs of a boot to Redis ship
)

// counts are an engine's counters at one moment.
type counts struct{ exits, ticks, bytes float64 }

func countsOf(e *Engine) counts {
	s := &e.Stats
	return counts{float64(s.Exits.Load()), float64(s.Ticks.Load()), float64(s.LogBytes.Load() - s.ResyncBytes.Load())}
}

func (c counts) since(before counts) counts {
	return counts{c.exits - before.exits, c.ticks - before.ticks, c.bytes - before.bytes}
}

// withinGoals measures what the guest's boot, which has just ended, took, an idle
// guest's ticks and its Redis's requests, and says which of them cost too much.
func withinGoals(ctx context.Context, rim *testRim, e *Engine) error {
	resyncs := float64(e.Stats.ResyncBytes.Load()) / 1e6
	idle, rests, err := idleTicks(ctx, e)
	if err != nil {
		return err
	}
	idleExits, idleBytes := idle.exits/idle.ticks, idle.bytes/idle.ticks
	var errs []error
	limit := func(what string, is, most float64) {
		fmt.Printf("%s: %.2f, at most %.0f\n", what, is, most)
		if is > most {
			errs = append(errs, fmt.Errorf("%s: %.2f, may be %.0f", what, is, most))
		}
	}
	limit("MB of resyncs of the boot", resyncs, maxBootResyncs)
	limit("exits of an idle tick", idleExits, maxIdleExits)
	if rests {
		limit("bytes of log of an idle tick", idleBytes, maxIdleBytes)
	} else {
		fmt.Printf("bytes of log of an idle tick: not measured, since this host is too slow for the guest to be idle; %.2f of a busy one\n", idleBytes)
		idleExits = maxIdleExits // a busy tick's vary, and mustn't count as a request's
	}

	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", rim.guest+":6379")
	if err != nil {
		return err
	}
	defer conn.Close()
	r := newRedis(conn)
	if _, err := r.do("CONFIG", "SET", "appendfsync", "no"); err != nil {
		return err
	}
	for _, args := range [][]string{{"GET", "k1"}, {"INCR", "n"}} {
		const requests = 200
		before := countsOf(e)
		for range requests {
			if _, err := r.do(args...); err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
		}
		busy := countsOf(e).since(before)
		limit("exits of a "+args[0], (busy.exits-busy.ticks*idleExits)/requests, maxRequestExits)
	}
	return errors.Join(errs...)
}

// idleTicks counts what a stretch of ticks costs in which the guest rests: it halts after nine of ten. The guest's boot goes on for a while
// behind its Redis, and on a very slow host its ticks alone keep it busy. Then rests is false, and the counts are of the last stretch.
func idleTicks(ctx context.Context, e *Engine) (idle counts, rests bool, err error) {
	const stretches = 20
	var halts [stretches + 1]uint64
	for i := range halts {
		before := countsOf(e)
		if err := ticks(ctx, e, settle); err != nil {
			return idle, false, err
		}
		idle = countsOf(e).since(before)
		if err := e.Do(ctx, func(m *machine.Machine) error { halts[i] = m.Exits[kvm.ExitHLT]; return nil }); err != nil {
			return idle, false, err
		}
		if i > 0 && float64(halts[i]-halts[i-1]) >= 0.9*idle.ticks {
			return idle, true, nil
		}
	}
	if halts[stretches] == halts[0] {
		return idle, false, fmt.Errorf("a guest with nothing to do hasn't halted in %d ticks", stretches*settle)
	}
	return idle, false, nil
}

// ticks waits for so many of the guest's.
func ticks(ctx context.Context, e *Engine, n uint64) error {
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for end := e.Stats.Ticks.Load() + n; e.Stats.Ticks.Load() < end; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-look.C:
		}
	}
	return nil
}
