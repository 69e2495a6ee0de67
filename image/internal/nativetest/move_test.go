package nativetest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestMoveRoundTrip moves a VM and its snapshot from istgt to a mirror that is smaller, and back.
func TestMoveRoundTrip(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	var lun api.LUN
	ctx, pair := startPair(t, pairlab.Config{FreeMiB: 64, BlankDisksMiB: []int{96}, HostConfig: func(c *hostcfg.Config) {
		if patient(c); c.Name == "a" {
			lun = api.LUN(*c.Volume)
		}
	}})
	done, a := jobsOf(ctx, t, pair), pair.API("a")
	check(t, pair.Keep(ctx, "snapshot"))
	done(a.TakeSnapshot(ctx, pairlab.Guest, api.SnapshotRequest{Name: "old"}))
	check(t, pair.Keep(ctx, "lun"))

	mirrorBlankDisks(ctx, t, pair)
	if _, err := a.MoveVolume(ctx, api.VolumeMove{}); refusalReason(err) != api.ReasonNotStopped {
		t.Errorf("while the VM runs: %v", err)
	}

	stopGuest(ctx, t, pair)
	done(pair.API("b").MoveVolume(ctx, api.VolumeMove{}))
	awaitVolume(ctx, t, pair, true)
	if err := pair.OnVolume(ctx, func(*volume.Volume) error { return nil }); !errors.Is(err, volume.ErrMoved) {
		t.Errorf("the LUN: %v", err)
	}
	check(t, pair.Target.Kill())
	// The lab's two targets have the same name, so the witness is there only while the LUN isn't.
	_, err := a.SetWitness(ctx, api.MirrorWitnessChange{Witness: &api.WitnessChoice{LUN: (*api.LUN)(pair.WitnessLUN("a"))}})
	check(t, err)
	serves(ctx, t, pair, "lun")
	check(t, pair.Keep(ctx, "mirror"))
	stopGuest(ctx, t, pair)
	check(t, pair.CompareDisks(ctx))

	check(t, pair.Target.Restart(ctx))
	_, err = a.SetWitness(ctx, api.MirrorWitnessChange{})
	check(t, err)
	if _, err := a.MoveVolume(ctx, api.VolumeMove{To: &lun}); refusalReason(err) != api.ReasonHoldsData {
		t.Errorf("over the old copy: %v", err)
	}
	done(a.MoveVolume(ctx, api.VolumeMove{To: &lun, Erase: true}))
	awaitVolume(ctx, t, pair, false)
	serves(ctx, t, pair, "mirror")
	stopGuest(ctx, t, pair)
	done(a.RollBack(ctx, pairlab.Guest, "old"))
	serves(ctx, t, pair, "snapshot")
	if disks, err := a.LocalDisks(ctx); err != nil || disks[len(disks)-1].Holds != "a disk of a Duet mirror" {
		t.Errorf("the disks: %+v, %v", disks, err)
	}
}

// TestMoveOnLIO is the way of an owner whose NAS runs Linux's target. The volume's old LUN becomes
// the witness, with the reservation that it has, decides the death of each host, and is then the
// volume again.
func TestMoveOnLIO(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	var lun api.LUN
	ctx, pair := startPair(t, pairlab.Config{
		Target: pairlab.ListedLIO, FreeMiB: 64, BlankDisksMiB: []int{96},
		HostConfig: func(c *hostcfg.Config) {
			if patient(c); c.Name == "a" {
				lun = api.LUN(*c.Volume)
			}
		},
	})
	done, a := jobsOf(ctx, t, pair), pair.API("a")
	check(t, pair.Keep(ctx, "lun"))
	mirrorBlankDisks(ctx, t, pair)
	stopGuest(ctx, t, pair)
	done(a.MoveVolume(ctx, api.VolumeMove{}))
	awaitVolume(ctx, t, pair, true)
	witness := api.MirrorWitnessChange{Witness: &api.WitnessChoice{LUN: &lun}, Erase: true}
	check(t, errorOf(a.SetWitness(ctx, witness)))
	serves(ctx, t, pair, "lun")

	for _, victim := range pairlab.Names {
		check(t, errorOf(pair.WaitMirrored(ctx)), errorOf(pair.WaitProtected(ctx)))
		s := dial(ctx, t, pair.Dial)
		check(t, s.expect("INCR "+victim, ":1"), pair.Kill(victim), s.expect("INCR "+victim, ":2"))
		check(t, pair.Keep(ctx, "without-"+victim), pair.Boot(victim), pair.WaitHost(ctx, victim))
	}
	check(t, errorOf(pair.WaitProtected(ctx)))
	stopGuest(ctx, t, pair)
	check(t, pair.CompareDisks(ctx))

	check(t, errorOf(a.SetWitness(ctx, api.MirrorWitnessChange{})))
	done(a.MoveVolume(ctx, api.VolumeMove{To: &lun, Erase: true}))
	awaitVolume(ctx, t, pair, false)
	serves(ctx, t, pair, "without-b")
}

// mirrorBlankDisks makes a mirror without a witness, beside the volume in use.
func mirrorBlankDisks(ctx context.Context, t *testing.T, pair *pairlab.Pair) {
	t.Helper()
	disks, err := pair.API("a").LocalDisks(ctx)
	check(t, err)
	var setup api.MirrorSetup
	for _, d := range disks {
		if !d.Boot {
			setup.Disks = append(setup.Disks, api.MirrorChoice{Host: d.Host, Device: d.Device})
		}
	}
	check(t, errorOf(pair.API("a").CreateMirror(ctx, setup)))
	check(t, errorOf(pair.WaitMirrored(ctx)))
}

// TestReleasedRefusesMovedVolume marks the volume under two hosts of the last release.
func TestReleasedRefusesMovedVolume(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	ctx, pair := startHosts(t, pairlab.Config{Native: releasedProgram(t, "host"), HostConfig: patient})
	check(t, pair.OnVolume(ctx, func(v *volume.Volume) error {
		return volume.Move{
			From: v, To: volume.NewMemory(v.Blocks().Capacity()).Session("lab"),
			Idle: func(context.Context, *volume.Volume) error { return nil }, Progress: func(bool, int64, int64) {},
		}.Run(ctx)
	}))
	check(t, pair.Kill("a"))
	check(t, pair.Boot("a"))
	for _, name := range pairlab.Names {
		check(t, pair.Wait(ctx, 50*time.Millisecond, "host "+name+" to refuse", func(ctx context.Context) (bool, string) {
			h, err := pair.API(name).Host(ctx)
			return strings.Contains(h.Volume, "the volume was moved"), fmt.Sprint(h.Volume, err)
		}))
	}
	if pair.API("a").Start(ctx, pairlab.Guest) == nil {
		t.Error("the VM starts")
	}
	if err := pair.OnVolume(ctx, func(*volume.Volume) error { return nil }); !errors.Is(err, volume.ErrMoved) {
		t.Errorf("the mark is gone: %v", err)
	}
}

// awaitVolume waits until both hosts use the mirror, or a LUN and have no mirror.
func awaitVolume(ctx context.Context, t *testing.T, pair *pairlab.Pair, mirror bool) {
	t.Helper()
	for _, name := range pairlab.Names {
		check(t, pair.Wait(ctx, 50*time.Millisecond, "host "+name+" to switch", func(ctx context.Context) (bool, string) {
			s, err := pair.API(name).Status(ctx)
			h := s.Host
			return err == nil && h.Volume == "ok" && h.Session == "ok" && h.OnMirror == mirror && (s.Mirror != nil) == mirror,
				fmt.Sprint(h.Volume, h.OnMirror, s.Mirror, err)
		}))
	}
}
