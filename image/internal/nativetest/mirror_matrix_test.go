package nativetest

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestMirrorPowerCut shows that the lab can see a missing flush: the same power cut of both hosts
// loses no acknowledged write on honest disks, and some on disks that ignore flushes.
func TestMirrorPowerCut(t *testing.T) {
	tier.In(t, "ci")
	for name, lie := range map[string]bool{"honest disks": false, "disks that ignore flushes": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, pair := startPair(t, pairlab.Config{Target: pairlab.Mirror})
			check(t, errorOf(pair.WaitMirrored(ctx)))
			for _, host := range pairlab.Names {
				pair.Disks(host)[0].Set(drive.Faults{IgnoreFlushes: lie})
			}
			clients, err := load.Start(ctx, load.Config{Dial: pair.Dial, Clients: 4, Slots: 200})
			check(t, err)
			defer clients.Close()
			for range 50 {
				check(t, clients.Answered(ctx))
			}
			// Killing a host takes long enough for the other to take over, which a power cut doesn't allow.
			freeze := func(host string) error { return pair.SetFrozen(host, true) }
			for _, do := range []func(string) error{freeze, pair.Kill, pair.Boot} {
				check(t, do("a"), do("b"))
			}
			check(t, pair.WaitHost(ctx, "a"))
			if startAccepting(powerRig{pair, t, ctx}) && !lie {
				t.Error("the hosts reported a loss on honest disks")
			}
			check(t, pair.StartGuest(ctx, "a"))
			clients.Cut()
			r, err := clients.Check(ctx)
			t.Logf("%d acknowledged writes, %d lost; %+v", r.Acknowledged, r.Lost, pair.Disks("a")[0].Counts())
			if check(t, err); r.Acknowledged == 0 || r.OK() == lie || (r.Lost+r.Backwards > 0) != lie {
				t.Errorf("findings: %v", r.Findings)
			}
		})
	}
}

// startAccepting starts the guest after a power cut, and reports whether the owner had to accept a
// loss first. The hosts refuse the start if they had saved a stamp that the disks have lost, which
// depends on when they last polled the volume.
func startAccepting(r powerRig) (accepted bool) {
	r.t.Helper()
	r.await("the guest to start", func() (bool, any) {
		for _, host := range pairlab.Names {
			vm, err := r.VM(r.ctx, host)
			if err == nil && vm.Live {
				return true, nil
			}
		}
		err := r.API("a").Start(r.ctx, pairlab.Guest)
		if refusalReason(err) == api.ReasonVolumeOutdated {
			accepted = true
			_, err = r.API("a").AcceptVolume(r.ctx)
		}
		return false, err
	})
	return accepted
}
