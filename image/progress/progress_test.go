package progress

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// machine is a host that computes for a share of each second, and waits for a processor for another.
type machine struct {
	ran, waited float64
	printed     uint64 // bytes a second
	chatter     uint64 // bytes a second on a network, where 1000 are normal
}

// play has a judge look at a host for that long, every so often, and returns when and why the step was given up.
func play(m func(s int) machine, every, most time.Duration) (at time.Duration, why string) {
	var j Judge
	var use Use
	var printed, frames uint64
	for now := time.Duration(0); now <= most; now += time.Second {
		is := m(int(now / time.Second))
		use.Ran += time.Duration(is.ran * float64(time.Second))
		use.Waited += time.Duration(is.waited * float64(time.Second))
		printed += is.printed
		frames += is.chatter
		if now%every != 0 {
			continue
		}
		why := j.Look(now, Sample{
			Counts:   map[string]Count{"a's console": {N: printed}, "a's cable": {N: frames, Idle: 1000}},
			Machines: map[string]Use{"a": use},
		})
		if why != "" {
			return now, why
		}
	}
	return 0, ""
}

func TestJudge(t *testing.T) {
	always := func(m machine) func(int) machine { return func(int) machine { return m } }
	for name, c := range map[string]struct {
		host        func(s int) machine
		every       time.Duration
		least, most time.Duration // when it is given up
		says        string
	}{
		"dead at once":         {host: always(machine{}), least: Quiet, most: Quiet, says: "nothing has moved since it began"},
		"idle, with heartbeat": {host: always(machine{ran: 0.1, chatter: 900}), least: Quiet, most: 6 * time.Minute, says: "nothing gets on any more"},
		"prints, then hangs": {host: func(s int) machine {
			if s < 100 {
				return machine{ran: 0.9, printed: 10}
			}
			return machine{ran: 0.01}
		}, least: Quiet + 98*time.Second, most: Quiet + 110*time.Second, says: "s ago: a's console"},
		"computes for ever":         {host: always(machine{ran: 1}), least: Enough, most: Enough + time.Second, says: "go round in circles: last, 0 s ago: a computes"},
		"starts again and again":    {host: always(machine{ran: 0.2, printed: 5}), least: Enough, most: Enough + time.Second, says: "in circles"},
		"a twentieth of a computer": {host: always(machine{ran: 0.05, waited: 0.95}), least: 20 * Enough, most: 21 * Enough},
		"data, by and by": {host: func(s int) machine {
			return machine{ran: 0.05, waited: 0.9, chatter: map[bool]uint64{true: 50000, false: 900}[s%100 == 0]}
		}, least: 10 * Enough, most: 12 * Enough},
		"nobody looks for long": {host: always(machine{}), every: time.Minute, least: 6 * Quiet, most: 6 * Quiet},
	} {
		t.Run(name, func(t *testing.T) {
			at, why := play(c.host, max(c.every, time.Second), 12*time.Hour)
			if at < c.least || at > c.most || !strings.Contains(why, c.says) {
				t.Errorf("given up after %v: %q; want it between %v and %v, with %q", at, why, c.least, c.most, c.says)
			}
		})
	}
}

// TestSwitchedOn: a machine that was restarted counts its processor time from 0.
func TestSwitchedOn(t *testing.T) {
	var j Judge
	for s := range 3600 {
		now := time.Duration(s) * time.Second
		why := j.Look(now, Sample{Machines: map[string]Use{"b": {Ran: time.Duration(s%100) * time.Millisecond}}})
		if why == "" {
			continue
		}
		if now < Enough || !strings.Contains(why, "b was switched on") {
			t.Errorf("after %v: %s", now, why)
		}
		return
	}
	t.Error("a host that is switched on again and again is never given up")
}

func TestUntil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dead := func() Sample { return Sample{} }
		begin := time.Now()
		err := Until(t.Context(), time.Second, dead, "the moon", func(context.Context) (bool, string) { return false, "still behind clouds" })
		if !errors.Is(err, ErrStuck) || !strings.HasPrefix(err.Error(), "waited 300.0 s for the moon: still behind clouds (stuck: nothing gets on any more: ") {
			t.Errorf("after %v: %v", time.Since(begin), err)
		}
		looks := 0
		if err := Until(t.Context(), time.Minute, dead, "the third look", func(context.Context) (bool, string) {
			looks++
			return looks == 3, ""
		}); err != nil {
			t.Error(err)
		}
		if err := Until(t.Context(), time.Second, dead, "a host that answers late", func(ctx context.Context) (bool, string) {
			select {
			case <-time.After(time.Minute):
				return true, ""
			case <-ctx.Done():
				return false, "no answer yet"
			}
		}); err != nil {
			t.Error(err)
		}
		ended, cancel := context.WithCancelCause(t.Context())
		cancel(errors.New("the user has left"))
		if err := Until(ended, time.Second, dead, "nobody", func(context.Context) (bool, string) { return false, "" }); err == nil || !strings.Contains(err.Error(), "the user has left") {
			t.Errorf("got %v", err)
		}
	})
}

// TestUntilRests waits for a host that needs a minute for its work, and 100 ms for each look, of the same processor.
func TestUntilRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const look, work = 100 * time.Millisecond, time.Minute
		begin, looked := time.Now(), time.Duration(0)
		err := Until(t.Context(), look/2, func() Sample { return Sample{} }, "its work", func(context.Context) (bool, string) {
			<-time.After(look)
			looked += look
			return time.Since(begin)-looked >= work, ""
		})
		if took := time.Since(begin); err != nil || took > work*6/5 {
			t.Errorf("after %v: %v", took, err)
		}
	})
}
