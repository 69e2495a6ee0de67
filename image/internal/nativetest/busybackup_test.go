package nativetest

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// busy is a guest that writes a page in each cluster of its disk, as a database's checkpoint does.
type busy struct {
	*testing.T
	ctx   context.Context
	pair  *pairlab.Pair
	guest session
	pages modelguest.Bulk
}

func startBusy(t *testing.T, pages uint64, freeMiB int) *busy {
	return startBusyOn(t, pairlab.Config{FreeMiB: freeMiB}, pages)
}

func startBusyOn(t *testing.T, cfg pairlab.Config, pages uint64) *busy {
	b := &busy{T: t, pages: modelguest.Bulk{Count: pages, Size: 8 << 10, Stride: 64 << 10}}
	cfg.Fast, cfg.HostConfig = true, patient
	cfg.Define = func(d *volume.Definition) { d.Disks[0].SizeBytes = b.pages.DiskBytes() }
	b.ctx, b.pair = startPair(t, cfg)
	b.guest = dial(b.ctx, t, func(ctx context.Context) (net.Conn, error) {
		return newCard(b.pair).Dial(ctx, station(pairlab.GuestNumber), modelguest.Eager)
	})
	check(t, b.overwrite())
	return b
}

// planSpool gives the spool a size. The lab's target takes no space back, so that needs the owner's
// word for the pool.
func planSpool(ctx context.Context, t testing.TB, pair *pairlab.Pair, mib uint64) {
	t.Helper()
	j, err := pair.API("a").PlanSpool(ctx, api.SpoolPlan{Bytes: mib << 20, PoolHasRoom: true})
	check(t, err)
	check(t, errorOf(pair.AwaitJob(ctx, j)))
}

func (b *busy) overwrite() error {
	b.pages.Seed++
	return b.guest.expect(b.pages.Write(), "+OK")
}

// stalled makes a backup whose destination takes nothing until the guest has overwritten all its
// pages, and meanwhile has returned.
func (b *busy) stalled(folder backup.Destination, meanwhile func()) (*backup.Manifest, error) {
	return backup.Write(b.ctx, folder, pairlab.Guest, func(ctx context.Context, mark string) (stream.Source, error) {
		from, err := b.pair.API("a").ReadVM(ctx, pairlab.Guest, mark, api.DefaultRate)
		check(b, err, b.overwrite())
		meanwhile()
		return from, nil
	}, backup.Options{})
}

func (b *busy) awaitDrafts(want int) {
	b.Helper()
	check(b, b.pair.Wait(b.ctx, 10*modelguest.Tick, fmt.Sprint(want, " drafts"), func(ctx context.Context) (bool, string) {
		var c volume.Contents
		err := b.pair.OnVolume(ctx, func(v *volume.Volume) (err error) { c, err = v.Contents(ctx); return err })
		return err == nil && len(c.Drafts) == want, fmt.Sprint(c.Drafts, err)
	}))
}

func TestBurst(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	b, folder := startBusy(t, 2000, 1024), backup.Folder(t.TempDir())
	_, err := b.pair.API("a").Redefine(b.ctx, pairlab.Guest, []byte(`{"no_freeze": true}`))
	check(t, err)
	planSpool(b.ctx, t, b.pair, 160)
	want := onVolume(b.ctx, t, b.pair, pairlab.Guest)
	m, err := b.stalled(folder, func() { b.awaitDrafts(1) })
	check(t, err)
	restored, err := backup.Open(b.ctx, folder, pairlab.Guest, "", nil)
	if check(t, err); !bytes.Equal(firstDisk(b.ctx, t, restored), want) || !strings.Contains(m.Note, "no_freeze") {
		t.Errorf("the backup isn't the disk at its moment, or its note is wrong: %q", m.Note)
	}
	b.awaitDrafts(0)
}

func TestBurstWithoutRoom(t *testing.T) {
	tier.In(t, "native")
	b := startBusy(t, guest.SizeMiB*16, 0) // the lab's volume has that much at least
	planSpool(b.ctx, t, b.pair, 16)
	_, err := b.stalled(backup.Folder(t.TempDir()), func() {})
	if t.Log(err); err == nil || !strings.Contains(err.Error(), "needs up to ") || !strings.Contains(err.Error(), "enlarge it with duet volume spool") {
		t.Error("the error doesn't say how much room is needed")
	}
	b.awaitDrafts(0)
}

// TestDeadHostLeavesNoScratch takes the minute after which a host counts as dead for its drafts.
func TestDeadHostLeavesNoScratch(t *testing.T) {
	tier.In(t, "native")
	b := startBusy(t, 2000, 1024)
	planSpool(b.ctx, t, b.pair, 160)
	_, err := b.stalled(backup.Folder(t.TempDir()), func() {
		b.awaitDrafts(1)
		check(t, b.pair.SetFrozen("a", true), b.pair.Kill("a")) // frozen, it can't clean up when its links go
		b.awaitDrafts(1)
	})
	if t.Log(err); err == nil {
		t.Error("the backup has succeeded")
	}
	b.awaitDrafts(0)
}

// TestSnapshotUnderWrites has the guest write pages as fast as it can. Host b gets its stream over
// the network.
func TestSnapshotUnderWrites(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	b := startBusy(t, 6000, 2048)
	go func() {
		for b.overwrite() == nil {
		}
	}()
	for _, host := range pairlab.Names {
		jobsOf(b.ctx, t, b.pair)(b.pair.API(host).TakeSnapshot(b.ctx, pairlab.Guest, api.SnapshotRequest{Name: host}))
	}
}
