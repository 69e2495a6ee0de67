package nativetest

import (
	"context"
	"errors"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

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

// duringBackup runs do while the guest is backed up at the default rate, which must take longer.
func (s *side) duringBackup(do func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	opened, ended, folder := make(chan struct{}), make(chan error, 1), backup.Folder(s.TempDir())
	go func() {
		_, err := backup.Write(ctx, folder, pairlab.Guest, func(ctx context.Context, mark string) (stream.Source, error) {
			defer close(opened)
			return s.pair.API(s.host).ReadVM(ctx, pairlab.Guest, mark, api.DefaultRate)
		}, backup.Options{})
		ended <- err
	}()
	<-opened
	do()
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		s.Fatal("the backup has ended too early: ", err)
	}
}

// BenchmarkAtSizeBackup backs a full disk up into a folder, and again with 1 % of it changed in runs
// of 1 MiB. The goal is 2 % read and stored. The stream passes the broker, the VM's process, the
// daemon and TLS, all on this computer's cores, so its processor time says more than its rate.
func BenchmarkAtSizeBackup(b *testing.B) {
	fill := modelguest.Bulk{Count: 400, Size: 1 << 20, Stride: 1 << 20}
	r := newRig(b, func(d *volume.Definition) { d.Disks[0].SizeBytes = fill.DiskBytes() })
	guest, folder := r.dial(), backup.Folder(b.TempDir())
	check(b, guest.expect(fill.Write(), "+OK"))
	r.protect()
	used, begun := usageOf(b, r.pair), time.Now()
	size, _, err := r.backUp(r.ctx, folder, 0)
	rate := size / time.Since(begun).Seconds()
	usageOf(b, r.pair).since(used).report(b, size/1e6*float64(time.Microsecond), "%s-µs/MB")
	change := modelguest.Bulk{Count: 4, Size: 1 << 20, Stride: 100<<20 + 4096, Seed: 77}
	check(b, err, guest.expect(change.Write(), "+OK"))
	read, stored, err := r.backUp(r.ctx, folder, 0)
	check(b, err)
	for unit, figure := range map[string]float64{
		"full-MB/s": rate / 1e6, "read-%": 100 * read / size, "stored-%": 100 * stored / size, "ns/op": 0,
	} {
		b.ReportMetric(figure, unit)
	}
}

// BenchmarkAtSizeBackupReference runs the reference VM without a backup and with one, in turns. Its
// clients try for 500 commits a second together. Nearly all of its writes meet copy-before-write,
// since each backup is a new one. The disk holds zeros, which are read and not sent.
func BenchmarkAtSizeBackupReference(b *testing.B) {
	const turns, pause, settle = 3, 64 * time.Millisecond, 500 * time.Millisecond
	for _, place := range []string{onIstgt, onLeader, onFollower} {
		b.Run(place, func(b *testing.B) {
			profile := modelguest.Reference
			profile.Load.MemoryGiB = 0 // it only slows down state transfers
			s := startSide(b, place, pairlab.Config{Profile: &profile, FreeMiB: 2048})
			control, sessions, all := s.dial(), s.dialClients(profile.Clients), samples{}
			blocks := func() float64 {
				reply, err := control.do("BLOCKS")
				n, parseErr := strconv.ParseFloat(strings.TrimPrefix(reply, ":"), 64)
				check(b, err, parseErr)
				return n
			}
			sample := func(when string, commits *atomic.Int64) {
				s.sleep(settle)
				written, committed, read, begun := blocks(), commits.Load(), readByVM(b, s.pair, s.host), time.Now()
				s.sleep(*rowFlag)
				written, committed, read = blocks()-written, commits.Load()-committed, readByVM(b, s.pair, s.host)-read
				took := time.Since(begun).Seconds()
				all.add("writes "+when, written/took)
				all.add("commits "+when, float64(committed)/took)
				all.add("read "+when, read/took/(api.DefaultRate<<20))
				all.add("early "+when, written*stream.Cluster/took/(api.DefaultRate<<20))
			}
			s.duringBackup(func() { sample("idle", new(atomic.Int64)) })
			check(b, control.expect(profile.Load.Command(), "+OK"))
			clients := s.commit(sessions, pause)
			for range turns {
				sample("alone", &clients.commits)
				s.duringBackup(func() { sample("backup", &clients.commits) })
			}
			clients.stop()
			s.verify()
			show(b, "writes a second without a backup", all["writes alone"], "")
			show(b, "writes a second during a backup", all["writes backup"], "at least 1900")
			show(b, "commits a second without a backup", all["commits alone"], "")
			show(b, "commits a second during a backup", all["commits backup"], "")
			show(b, "reads over the backup's limit, with an idle guest", all["read idle"], "at most 1.1")
			show(b, "the same with those writes", all["read backup"], "at most 1.1")
			show(b, "of that, copy-before-write, which can't wait", all["early backup"], "")
		})
	}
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
	planSpool(ctx, b, pair, 640)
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
