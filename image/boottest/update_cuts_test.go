package boottest

import (
	"bytes"
	"context"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/updates"
)

// written is how much the host has written to its disk since it was switched on, in bytes.
func (u *updated) written(t *testing.T) int64 {
	t.Helper()
	var disks []struct {
		QDev  string `json:"qdev"`
		Stats struct {
			Written int64 `json:"wr_bytes"`
		} `json:"stats"`
	}
	if err := u.Machine().Query(t.Context(), "query-blockstats", nil, &disks); err != nil {
		t.Fatal(err)
	}
	var sum int64
	for _, d := range disks {
		if d.QDev != "" { // no flash memory
			sum += d.Stats.Written
		}
	}
	return sum
}

// cut has the power fail while the host takes a bundle: at a random byte that it writes, or at a random moment of the trial. The
// host must come up with the old release, or the new one if that was on trial, and take updates as before.
func (u *updated) cut(t *testing.T, r *rand.Rand, b []byte, duringTrial bool) {
	t.Helper()
	before := u.until(t, "the host is ready", func(s api.Update) bool {
		return s.Phase == api.UpdateIdle || s.Phase == api.UpdateStaged
	})
	what := "while the bundle was written"
	if duringTrial {
		what = "during the trial"
		u.try(t, b)
		select {
		case <-time.After(time.Duration(r.Int64N(int64(100 * time.Second)))): // the fault itself is a moment
		case <-t.Context().Done():
		}
	} else {
		ctx, stop := context.WithCancel(t.Context())
		sent := make(chan error, 1)
		end := u.written(t) + r.Int64N(int64(len(b)))
		go func() {
			_, err := u.client.SendUpdate(ctx, bytes.NewReader(b), int64(len(b)), true)
			sent <- err
		}()
		look := time.NewTicker(time.Millisecond)
		for whole := false; !whole && u.written(t) < end; {
			select {
			case err := <-sent:
				sent <- err
				whole = true
			case <-look.C:
			}
		}
		look.Stop()
		defer func() { stop(); <-sent }()
	}
	if err := u.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := u.Boot(); err != nil {
		t.Fatal(err)
	}
	after := u.until(t, "it is up after a cut "+what, func(s api.Update) bool { return s.Trouble == "" && s.Phase != api.UpdateRestarting })
	if after.Slot != before.Slot && !duringTrial {
		t.Fatalf("before the cut slot %s, then %+v", before.Slot, after)
	}
}

// TestUpdateCuts has the power fail again and again, on two hosts side by side.
func TestUpdateCuts(t *testing.T) {
	tier.In(t, "nightly")
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	hosts := min(2, *updateFlag)
	for host := range hosts {
		t.Run(strconv.Itoa(host), func(t *testing.T) {
			cuts(t, rand.New(rand.NewPCG(seed, uint64(host))), (*updateFlag+host)/hosts)
		})
	}
}

// cuts has the power of one host fail n times, each fourth time during a trial.
func cuts(t *testing.T, r *rand.Rand, n int) {
	l := startBeside(t)
	b, err := updates.Bundle(l.Image, updates.Options{Version: "0.2.0"})
	if err != nil {
		t.Fatal(err)
	}
	u := newUpdated(t, l, "cuts", 20)
	slots := map[string]int{}
	for i := range n {
		u.cut(t, r, b, i%4 == 3)
		s := u.until(t, "it answers", func(api.Update) bool { return true })
		slots[s.Slot]++
	}
	t.Logf("%d cuts, %d boots: %d from slot a, %d from slot b", n, n, slots["a"], slots["b"])
}
