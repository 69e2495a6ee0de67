package nativetest

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// thinPool returns a directory on a file system of its own, which holds so many MiB.
func thinPool(t *testing.T, mib int) string {
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", fmt.Sprintf("mount -t tmpfs -o size=%dm pool %s && echo && exec sleep 3600", mib, dir))
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	out, err := cmd.StdoutPipe()
	check(t, err, cmd.Start(), errorOf(bufio.NewReader(out).ReadByte()))
	t.Cleanup(func() { _ = cmd.Wait() })
	return fmt.Sprint("/proc/", cmd.Process.Pid, "/root", dir)
}

func freeMiB(dir string) uint64 {
	var s syscall.Statfs_t
	_ = syscall.Statfs(dir, &s)
	return s.Bavail * uint64(s.Bsize) >> 20
}

// startOnPool starts two guests on a sparse file in a pool, which the first one has filled to two
// thirds. It returns that guest, and the other one's session.
func startOnPool(t *testing.T, pool string) (*busy, session) {
	b := &busy{T: t, pages: modelguest.Bulk{Count: 2000, Size: 64 << 10, Stride: 64 << 10}}
	dir, err := os.MkdirTemp(buildDir, "")
	check(t, err, os.Symlink(filepath.Join(pool, "lun"), filepath.Join(dir, "volume.img")))
	host, err := program()
	check(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	t.Cleanup(cancel)
	b.ctx = ctx
	b.pair, err = pairlab.Start(ctx, pairlab.Config{
		Native: host, Dir: dir, Fast: true, Twin: true, HostConfig: patient, FreeMiB: 1024,
		Define: func(d *volume.Definition) { d.Disks[0].SizeBytes = b.pages.DiskBytes() },
	})
	check(t, err)
	t.Cleanup(func() { b.pair.Close() })
	var guests []session
	card := newCard(b.pair) // Two cards would take each other's frames.
	for n, g := range b.pair.Guests() {
		check(t, g.StartGuest(ctx, "a"), errorOf(g.WaitProtected(ctx)))
		guests = append(guests, dial(ctx, t, func(ctx context.Context) (net.Conn, error) {
			return card.Dial(ctx, station(pairlab.GuestNumber+n), modelguest.Eager)
		}))
	}
	b.guest = guests[0]
	check(t, b.overwrite())
	return b, guests[1]
}

// One guest overwrites its data, which takes no new space, while its backup waits for the
// destination. The other guest then writes to new blocks.
func TestBackupTakesNothingOfThePool(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	pool := thinPool(t, 200)
	b, other := startOnPool(t, pool)
	fresh := modelguest.Bulk{Size: 64 << 10, Stride: 64 << 10}
	failsWith := func(fix string) {
		t.Helper()
		before := freeMiB(pool)
		_, err := b.stalled(backup.Folder(t.TempDir()), func() {})
		if err == nil || !strings.Contains(err.Error(), fix) || freeMiB(pool)+1 < before {
			t.Fatalf("the pool has %d of %d MiB left, and the backup ends with: %v", freeMiB(pool), before, err)
		}
		fresh.Count += 64
		check(t, other.expect(fresh.Write(), "+OK"))
	}
	failsWith("none is planned: run duet volume spool SIZE")

	c, before := newComputer(b.ctx, t, b.pair), freeMiB(pool)
	duet := func(line string, want int, text string) {
		t.Helper()
		status, out, notes := c.run(line, "DUET_HOST="+b.pair.Host("b").IP(), "DUET_TOKEN="+b.pair.Token())
		if status != want || !strings.Contains(out+notes, text) {
			t.Fatalf("duet %s: exit status %d: %s%s", line, status, notes, out)
		}
	}
	duet("volume spool 900M", 1, "--yes confirms")
	duet("volume spool 32M --yes", 0, "the spool has 32 MiB")
	duet("volume", 0, "The backup spool has 32 MiB")
	if given := before - freeMiB(pool); given < 32 || given > 33 {
		t.Errorf("the pool has given %d MiB", given)
	}
	failsWith("beyond its 32 MiB: enlarge it with duet volume spool SIZE")
	duet("volume spool 900M --yes", 1, "the storage has refused a write")
}

// Host a's backup holds space that a growth on host b needs.
func TestGrowthGoesBeforeTheSpool(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	t.Run("planned", func(t *testing.T) {
		b := startBusy(t, 1000, 0)
		planSpool(b.ctx, t, b.pair, 64)
		growDuringBackup(t, b)
	})
	t.Run("mirror without a plan", func(t *testing.T) {
		growDuringBackup(t, startBusyOn(t, pairlab.Config{Target: pairlab.Mirror, FreeMiB: 16}, 1000))
	})
}

func growDuringBackup(t *testing.T, b *busy) {
	report, err := b.pair.API("b").Volume(b.ctx)
	check(t, err)
	_, err = b.stalled(backup.Folder(t.TempDir()), func() {
		b.awaitDrafts(1)
		size := b.pages.DiskBytes() + report.LargestBytes
		check(t, errorOf(b.pair.API("b").GrowDisk(b.ctx, pairlab.Guest, "root", size)))
		check(t, b.pair.Wait(b.ctx, 10*modelguest.Tick, "the growth into the spool", func(ctx context.Context) (bool, string) {
			s, err := b.pair.API("a").Status(ctx)
			return err == nil && (*s.VMs[0].Disks)[0].SizeBytes == size && s.Spool.Bytes == 0, fmt.Sprint(s.Spool, err)
		}))
	})
	if err == nil || !strings.Contains(err.Error(), "has taken the spool's space") {
		t.Errorf("the backup ends with: %v", err)
	}
}

// Host b runs release 0.3.0. No spool is planned beside it, but one may be left from before a
// downgrade, or from while that host was off.
func TestReleasedPartnerAndTheSpool(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	m := startMixed(t, 1, "b")
	_, err := m.a.PlanSpool(m.ctx, api.SpoolPlan{Bytes: 8 << 20, PoolHasRoom: true})
	if err == nil || !strings.Contains(err.Error(), "needs both hosts updated") {
		t.Errorf("a plan beside the old host: %v", err)
	}
	check(t, m.OnVolume(m.ctx, func(v *volume.Volume) error {
		v.AllowExtents(func() bool { return true })
		d, err := v.ReservePlan(m.ctx, volume.NewDraft("test", api.JobSpool, ""), 8<<20)
		check(t, err)
		check(t, v.FillPlan(m.ctx, v.Blocks(), d, 8<<20, func(_, _ int64) {}))
		return v.Drop(m.ctx, v.Blocks(), d)
	}))
	report, err := m.b.Volume(m.ctx)
	check(t, err)
	check(t, errorOf(m.b.GrowDisk(m.ctx, pairlab.Guest, "root", uint64(len(onVolume(m.ctx, t, m.Pair, pairlab.Guest)))+report.LargestBytes)))
	check(t, errorOf(m.a.Redefine(m.ctx, pairlab.Guest, []byte(`{"no_freeze": true}`)))) // Any update notices it.
	m.await("a spool without what the old host has taken", func() (bool, any) {
		s, err := m.a.Status(m.ctx)
		return err == nil && s.Spool.PlannedBytes == 8<<20 && s.Spool.Bytes == 0, s.Spool
	})
}
