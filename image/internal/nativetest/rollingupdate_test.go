package nativetest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestUpdateAndReturnRaiseNoAlarm updates both hosts one after the other, takes them back to the
// last release, and updates them again. Each mixture survives a host's death on both kinds of
// storage. What the last release does to the volume in between must not count as going back in time.
// A mirror gets new disks and grows before the return, and the last release must open it.
func TestUpdateAndReturnRaiseNoAlarm(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	for _, target := range []string{pairlab.Istgt, pairlab.Mirror} {
		t.Run(target, func(t *testing.T) {
			t.Parallel()
			old, dir := releasedProgram(t, "host"), t.TempDir()
			current, err := program()
			check(t, err)
			programs := map[string]string{"a": filepath.Join(dir, "a"), "b": filepath.Join(dir, "b")}
			check(t, os.Symlink(old, programs["a"]), os.Symlink(old, programs["b"]))
			ctx, pair := startPair(t, pairlab.Config{Target: target, HostConfig: patient, HostNative: programs})
			r, client, n := powerRig{pair, t, ctx}, dial(ctx, t, pair.Dial), 0
			count := func() {
				n++
				check(t, client.expect("INCR n", fmt.Sprint(":", n)))
			}
			install := func(program string) {
				for _, host := range pairlab.Names {
					r.protectedOn(host)
					count()
					check(t, pair.Kill(host), os.Remove(programs[host]), os.Symlink(program, programs[host]))
					count()
					check(t, pair.Restart(ctx, host))
				}
				r.protectedOn("a")
			}
			done := jobsOf(ctx, t, pair)
			install(current)
			if pair.Mirrored() {
				replaceAndGrow(r)
			}
			done(pair.API("a").TakeSnapshot(ctx, pairlab.Guest, api.SnapshotRequest{Name: "old"}))
			kept := n
			install(old)
			stopGuest(ctx, t, pair)
			done(pair.API("a").RollBack(ctx, pairlab.Guest, "old"))
			check(t, pair.StartGuest(ctx, "a"))
			client, n = dial(ctx, t, pair.Dial), kept
			install(current)
			for _, host := range pairlab.Names {
				if e, found := r.event(host, time.Time{}, "", api.ReasonVolumeOutdated); found {
					t.Errorf("host %s: %s", host, e.What)
				}
			}
			if pair.Mirrored() {
				check(t, pair.CompareDisks(ctx))
			}
		})
	}
}

// replaceAndGrow gives both hosts a larger disk beside the old one, and grows the volume.
func replaceAndGrow(r powerRig) {
	var size int64
	for _, host := range pairlab.Names {
		disk, err := r.AddDisk(host, r.Disks(host)[0].Size()+32<<20)
		check(r.t, err)
		r.await("the replacement's start", func() (bool, any) {
			_, err := r.API(host).ReplaceMirrorDisk(r.ctx, api.MirrorChoice{Host: host, Device: pairlab.Device(disk)})
			return err == nil, err
		})
		size = r.statusIs(host, "its new disk", func(s api.Status) bool {
			return s.Mirror.State == api.MirrorMirrored && s.Mirror.Disks[0].Device == pairlab.Device(disk)
		}).Mirror.Bytes
	}
	r.await("the growth's start", func() (bool, any) {
		_, err := r.API("a").GrowMirror(r.ctx, 0)
		return err == nil, err
	})
	r.statusIs("b", "the growth", func(s api.Status) bool { return s.Mirror.State == api.MirrorMirrored && s.Mirror.Bytes > size })
}
