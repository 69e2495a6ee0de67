package nativetest

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/pairlab"
)

// backUp makes a backup of the rig's guest. It returns the bytes that were read and stored.
func (r rig) backUp(ctx context.Context, to backup.Destination, rate int) (read, stored float64, err error) {
	m, err := backup.Write(ctx, to, pairlab.Guest, func(ctx context.Context, mark string) (stream.Source, error) {
		return r.pair.API("a").ReadVM(ctx, pairlab.Guest, mark, rate)
	}, backup.Options{})
	if err != nil {
		return 0, 0, err
	}
	return float64(m.ReadBytes), float64(m.API().StoredBytes), nil
}

// during runs do while the guest is backed up at the default rate, which must take longer.
func (r rig) during(do func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	opened, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		_, err := backup.Write(ctx, backup.Folder(r.TempDir()), pairlab.Guest, func(ctx context.Context, mark string) (stream.Source, error) {
			defer close(opened)
			return r.pair.API("a").ReadVM(ctx, pairlab.Guest, mark, api.DefaultRate)
		}, backup.Options{})
		ended <- err
	}()
	<-opened
	do()
	if cancel(); !errors.Is(<-ended, context.Canceled) {
		r.Fatal("the backup has ended too early")
	}
}

// bareRate is that of the initiator alone for the guest's disk, in bytes a second.
func (r rig) bareRate() (rate float64) {
	const depth = 8
	check(r, r.pair.OnVolume(r.ctx, func(v *volume.Volume) error {
		d, err := v.OpenDisk(r.ctx, pairlab.Guest, "root")
		if err != nil {
			return err
		}
		var all errgroup.Group
		size, begun := d.Sectors()*volume.SectorSize, time.Now()
		for first := range uint64(depth) {
			all.Go(func() (err error) {
				buf := make([]byte, stream.MaxRun)
				for at := first * stream.MaxRun; at < size && err == nil; at += depth * stream.MaxRun {
					err = d.Read(r.ctx, at/volume.SectorSize, buf[:min(stream.MaxRun, size-at)])
				}
				return err
			})
		}
		err = all.Wait()
		rate = float64(size) / time.Since(begun).Seconds()
		return err
	}))
	return rate
}

// BenchmarkAtSizeBackup backs a full disk up into a folder, and again with 1 % of it changed in runs
// of 1 MiB. The goals are a rate-ratio of 0.8, and 2 % read and stored. The stream passes the warden,
// the VM's process, the daemon and TLS, all on this computer's cores.
func BenchmarkAtSizeBackup(b *testing.B) {
	fill := modelguest.Bulk{Count: 400, Size: 1 << 20, Stride: 1 << 20}
	r := newRig(b, func(d *volume.Definition) { d.Disks[0].SizeBytes = fill.DiskBytes() })
	guest, folder := r.dial(), backup.Folder(b.TempDir())
	check(b, guest.expect(fill.Write(), "+OK"))
	r.protect()
	bare := r.bareRate()
	used, begun := usageOf(b, r.pair), time.Now()
	size, _, err := r.backUp(r.ctx, folder, 0)
	rate := size / time.Since(begun).Seconds()
	usageOf(b, r.pair).since(used).report(b, size/1e6*float64(time.Microsecond), "%s-µs/MB")
	change := modelguest.Bulk{Count: 4, Size: 1 << 20, Stride: 100<<20 + 4096, Seed: 77}
	check(b, err, guest.expect(change.Write(), "+OK"))
	read, stored, err := r.backUp(r.ctx, folder, 0)
	check(b, err)
	for unit, figure := range map[string]float64{
		"bare-MB/s": bare / 1e6, "full-MB/s": rate / 1e6, "rate-ratio": rate / bare,
		"read-%": 100 * read / size, "stored-%": 100 * stored / size, "ns/op": 0,
	} {
		b.ReportMetric(figure, unit)
	}
}

// BenchmarkAtSizeBackupCommits has a protected guest commit, and then again during a backup. The
// goal for rate-ratio is 0.9. The disk holds zeros, which are read and not sent.
func BenchmarkAtSizeBackupCommits(b *testing.B) {
	r := newRig(b, func(d *volume.Definition) { d.Disks[0].SizeBytes = 64 << 30 })
	r.protect()
	w := commits(r, 1)
	alone, _ := r.measure("alone", w)
	r.during(func() {
		rate, _ := r.measure("backup", w)
		b.ReportMetric(rate/alone, "rate-ratio")
	})
	b.ReportMetric(0, "ns/op")
}

// BenchmarkAtSizeBackupMemory writes all over a disk of 4 TiB, and again as fast as it can while the
// backup's destination stalls. It reports by how much the peak of the host's programs has grown, and
// the heap that then stores the old content. The goal for their sum is 192 MiB.
func BenchmarkAtSizeBackupMemory(b *testing.B) {
	ctx, pair := startPair(b, pairlab.Config{Fast: true, FreeMiB: 2048, Define: func(d *volume.Definition) { d.Disks[0].SizeBytes = 4 << 40 }})
	r, host := rig{b, ctx, pair, newCard(pair)}, pair.Host("a").Native()
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc) / (1 << 20)
	}
	guest, bulk := r.dial(), modelguest.Bulk{Count: 8000, Size: 64 << 10, Stride: 476 << 20}
	peak, before := host.PeakBytes(), heap()
	check(b, guest.expect(bulk.Write(), "+OK"))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	_, err := backup.Write(ctx, backup.Folder(b.TempDir()), pairlab.Guest, func(ctx context.Context, mark string) (stream.Source, error) {
		from, err := pair.API("a").ReadVM(ctx, pairlab.Guest, mark, api.DefaultRate)
		bulk.Seed++
		check(b, err, guest.expect(bulk.Write(), "+OK"))
		return stream.Counted(from, func(done, _ int64) {
			if done > 1<<30 && ctx.Err() == nil {
				b.ReportMetric(heap()-before, "store-MiB")
				cancel()
			}
		}), nil
	}, backup.Options{})
	if !errors.Is(err, context.Canceled) {
		b.Fatal(err)
	}
	b.ReportMetric(float64(host.PeakBytes()-peak)/(1<<20), "host-MiB")
	b.ReportMetric(0, "ns/op")
}
