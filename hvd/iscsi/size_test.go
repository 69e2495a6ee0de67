package iscsi_test

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
	"github.com/duet-ft/duet/hvd/internal/cbw"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/vdisk"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/target"
)

const (
	// depth is how many writes a guest has outstanding.
	depth = 32

	opUnmap, opSync, opWriteSame = 0x42, 0x91, 0x93
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

func diskOn(t testing.TB, s *iscsi.Session, size uint64) *volume.DiskIO {
	t.Helper()
	d, err := volume.NewDiskIO(s, volume.Extent{FirstLBA: 2048, Blocks: size / 512})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// guestDisk is a guest's way to its disk. flush returns when what it says behind a flush may leave.
type guestDisk struct {
	write func(sector uint64, p []byte)
	flush func()
}

// bareDisk writes straight to the initiator.
func bareDisk(t testing.TB, d *volume.DiskIO) guestDisk {
	slots, all := make(chan struct{}, depth), new(sync.WaitGroup)
	return guestDisk{func(sector uint64, p []byte) {
		slots <- struct{}{}
		all.Go(func() { noError(t, d.Write(t.Context(), sector, p)); <-slots })
	}, func() { all.Wait(); noError(t, d.Sync(t.Context())) }}
}

// cachedDisk writes through hvd/vdisk. As the virtio device does, it takes all outstanding requests
// at once when it has made the guest wait.
func cachedDisk(t testing.TB, d *volume.DiskIO) guestDisk {
	look, answers, queued := make(chan struct{}, 1), blk.All, 0
	s := &vdisk.Server{
		Disks: []*volume.DiskIO{d}, Names: []string{"data"}, LongEpochs: true,
		Online: func() bool { return true }, Note: func(string) {}, Tell: func(_, _ api.Reason, _ string) {},
		Look: func() {
			select {
			case look <- struct{}{}:
			default:
			}
		},
	}
	s.Live(t.Context(), true)
	ask := func(r blk.Request) {
		if queued--; queued <= 0 {
			for answers = s.Answers(answers); answers == blk.Nothing; answers = s.Answers(answers) {
				queued = depth
				<-look
			}
		}
		r.Told, r.Len = true, len(r.Data)
		s.Made(board.Effect{Kind: board.DiskRequest, Request: r})
		s.Left()
	}
	return guestDisk{func(sector uint64, p []byte) {
		ask(blk.Request{Op: blk.OpWrite, Sector: sector, Data: p})
	}, func() {
		ask(blk.Request{Op: blk.OpFlush})
		said := make(chan struct{})
		s.Say(func() { close(said) })
		<-said
	}}
}

var guestDisks = [2]func(testing.TB, *volume.DiskIO) guestDisk{bareDisk, cachedDisk}

// stream writes n pieces, step bytes apart, and flushes once. It returns how long the flush took.
func (d guestDisk) stream(p []byte, n, step int) (silence float64) {
	for i := range n {
		d.write(uint64(i*step/512), p)
	}
	return seconds(d.flush)
}

func seconds(f func()) float64 {
	begun := time.Now()
	f()
	return time.Since(begun).Seconds()
}

func atMost(t *testing.T, what string, got, bare, most float64) {
	t.Helper()
	t.Logf("%s: %.3f s, %.2f times the bare initiator's %.3f s", what, got, got/bare, bare)
	if got > most*bare {
		t.Errorf("%s: that is over %.2f times", what, most)
	}
}

// TestScatteredWrites has a guest write scattered pages to a slow array as fast as it may. Its
// flush, its reads and a swap of the arbiter's block wait for little more than 32 bare writes.
func TestScatteredWrites(t *testing.T) {
	var flush, read, swap, rate [2]float64
	for way, open := range guestDisks {
		iscsi.TimedArray{IOPS: 700, Bytes: 500e6, Sync: time.Millisecond}.Run(t, func(t *testing.T, s *iscsi.Session, _ func(byte) int) {
			ctx, disk, page := t.Context(), diskOn(t, s, 1<<40), make([]byte, 4096)
			d := open(t, disk)
			for n := 300; n < 300+2*depth; n += 3 { // the flush comes at any phase of the admission
				flush[way] = max(flush[way], d.stream(page, n, 512<<10))
			}
			rate[way] = seconds(func() { d.stream(page, 2000, 512<<10) })

			var stop atomic.Bool
			var writes sync.WaitGroup
			writes.Go(func() {
				for i := uint64(0); !stop.Load(); i++ {
					d.write(i*1024, page)
				}
				d.flush()
			})
			block := pair.Block{VM: pair.UUID{1}, Kind: pair.Solo, Epoch: 1, Owner: 1, Nonce: pair.Nonce{Incarnation: 1, N: 1}}
			noError(t, s.Write(ctx, 0, arbiter.Encode(block, 512)))
			x := arbiter.Executor{Blocks: s, Size: 512, VM: block.VM, Settle: s.Settle}
			for range 10 {
				read[way] = max(read[way], seconds(func() { noError(t, disk.Read(ctx, 8, make([]byte, 512))) }))
				old := block
				block.Epoch++
				swap[way] = max(swap[way], seconds(func() {
					noError(t, x.Do(iscsi.Urgent(ctx), pair.Arbiter{Kind: pair.Swap, Old: old, New: block}).Err)
				}))
			}
			stop.Store(true)
			writes.Wait()
		})
	}
	atMost(t, "silence behind a flush", flush[1], flush[0], 3)
	atMost(t, "a swap, against a bare flush", swap[1], flush[0], 3)
	atMost(t, "a swap", swap[1], swap[0], 1.1)
	atMost(t, "a read", read[1], read[0], 1.1)
	atMost(t, "2,000 writes", rate[1], rate[0], 1.1)
}

// TestStreamOfWrites has a guest write without a flush to an array whose syncs take 10 ms.
func TestStreamOfWrites(t *testing.T) {
	for _, c := range []struct {
		what    string
		array   iscsi.TimedArray
		size, n int
	}{
		{"512 writes of 1 MiB", iscsi.TimedArray{IOPS: 1e5, Bytes: 1100e6}, 1 << 20, 512},
		{"small writes, which have to be joined", iscsi.TimedArray{IOPS: 700, Bytes: 100e6}, 4096, 4096},
	} {
		var took [2]float64
		c.array.Sync = 10 * time.Millisecond
		for way, open := range guestDisks {
			c.array.Run(t, func(t *testing.T, s *iscsi.Session, _ func(byte) int) {
				d := open(t, diskOn(t, s, 1<<40))
				took[way] = seconds(func() { d.stream(make([]byte, c.size), c.n, c.size) })
			})
		}
		if c.size < 1<<20 {
			atMost(t, c.what, took[1], took[0], 0.1)
		} else {
			atMost(t, c.what, took[1], took[0], 1/0.8)
		}
	}
}

// TestZeroThinCommands counts the commands for a new disk of 4 TB.
func TestZeroThinCommands(t *testing.T) {
	iscsi.TimedArray{IOPS: 1e5, Bytes: 500e6, Sync: 10 * time.Millisecond}.Run(t, func(t *testing.T, s *iscsi.Session, counted func(byte) int) {
		took := seconds(func() { noError(t, volume.Zero(t.Context(), diskOn(t, s, 4e12), nil)) })
		commands := counted(opWriteSame) + counted(opSync)
		noError(t, s.Unmap(t.Context(), 2048, 4e12/512))
		t.Logf("%d commands in %.1f s; unmapping takes %d", commands, took, counted(opUnmap))
		if commands > 2*counted(opUnmap) || took > 10 {
			t.Error("that is too much")
		}
	})
}

// TestZeroThinInPieces has a target that takes 2 MiB a command, as Linux's does of a file.
func TestZeroThinInPieces(t *testing.T) {
	iscsi.TimedArray{IOPS: 1e5, Bytes: 500e6, WriteSame: 4096}.Run(t, func(t *testing.T, s *iscsi.Session, counted func(byte) int) {
		if noError(t, s.ZeroThin(t.Context(), 2048, 100*4096+1)); counted(opWriteSame) != 101 {
			t.Errorf("%d commands, want 101", counted(opWriteSame))
		}
	})
}

// realSession starts a real target, and logs in.
func realSession(t testing.TB, start func(context.Context, target.Config) (*target.Target, error), cfg target.Config) *iscsi.Session {
	t.Helper()
	tg := iscsi.StartBy(t, start, cfg)
	s, err := iscsi.Dial(t.Context(), iscsi.Config{
		Portal: tg.Portal(), Target: tg.IQN(), LUN: uint64(tg.LUN()), Initiator: "iqn.2024-01.org.duet-ft:size",
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// TestTgtZeroThin makes a disk of 4 TB where an old one has left data, on a real thin target.
func TestTgtZeroThin(t *testing.T) {
	const size, blocks = 4e12, 4e12 / 512
	s := realSession(t, target.StartTgt, target.Config{Size: 4 << 40, Thin: true})
	if !s.CanZeroThin() {
		t.Fatal("the target doesn't offer it")
	}
	ctx, old := t.Context(), bytes.Repeat([]byte{7}, 1024)
	// Each pair of blocks lies across the end of a command, or of the disk.
	want := map[uint64][]byte{2047: append(old[:512:512], make([]byte, 512)...), 2047 + blocks: append(make([]byte, 512), old[:512]...)}
	for at := uint64(1 << 21); at < blocks; at += 61 << 21 {
		want[2047+at] = make([]byte, 1024)
	}
	for lba := range want {
		noError(t, s.Write(ctx, lba, old))
	}
	served := s.Served()
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	took := seconds(func() {
		noError(t, volume.Zero(limited, diskOn(t, s, size), func(done, _ int64) {
			if done < 1<<30 { // it writes the zeros, and would fill the file system
				cancel()
			}
		}))
	})
	t.Logf("%d commands in %.1f s", s.Served()-served, took)
	for lba, p := range want {
		got := make([]byte, len(p))
		if noError(t, s.Read(ctx, lba, got)); !bytes.Equal(got, p) {
			t.Errorf("blocks %d and %d begin with %d and %d, want %d and %d", lba, lba+1, got[0], got[512], p[0], p[512])
		}
	}
}

// BenchmarkAtSizeWrites compares this process's processor time with the bare initiator's, at istgt.
func BenchmarkAtSizeWrites(b *testing.B) {
	s := realSession(b, target.Start, target.Config{Size: 257 << 20})
	for _, c := range []struct {
		name          string
		size, n, step int
	}{{"1MiB", 1 << 20, 256, 1 << 20}, {"4KiB", 4096, 16384, 16384}} {
		b.Run(c.name, func(b *testing.B) {
			var took [2]float64
			p := tenfold.Fill(b, make([]byte, c.size), "rows")
			for b.Loop() {
				for way, open := range guestDisks {
					d := open(b, diskOn(b, s, 256<<20))
					took[way] += tenfold.Best(tenfold.Process, func() { d.stream(p, c.n, c.step) })
				}
			}
			b.ReportMetric(took[1]/took[0], "x-bare")
			b.ReportMetric(took[0]/float64(b.N*c.size*c.n)*1e9, "bare-ns/B")
		})
	}
}

// TestTgtHoles reads a thin disk as a snapshot does.
func TestTgtHoles(t *testing.T) {
	const size = 64 << 30
	s := realSession(t, target.StartTgt, target.Config{Size: 2 * size, Thin: true})
	ctx, d, written := t.Context(), diskOn(t, s, size), []uint64{0, 5<<30 + 4096, size - 512}
	for _, at := range written {
		noError(t, d.Write(ctx, at/512, bytes.Repeat([]byte{7}, 512)))
	}
	served := s.Served()
	v, err := cbw.New(ctx, cbw.Config{Header: backuptest.New(1, size).Header, Disks: []cbw.Disk{d}})
	noError(t, err)
	v.IncludeAll()
	var found []uint64
	for err == nil {
		var r stream.Run
		if r, err = v.Next(ctx); r.Data != nil {
			found = append(found, r.Offset+uint64(bytes.IndexByte(r.Data, 7)))
		}
		if s.Served()-served > 1000 {
			t.Fatal("it reads the holes")
		}
	}
	if err != io.EOF || !slices.Equal(found, written) {
		t.Errorf("data is at %v: %v", found, err)
	}
}

// BenchmarkAtSizeThinDisk sends the stream of a thin disk of 4 TB that holds 1 GiB, as a snapshot
// does. The ratio is to the time that its data alone takes at a snapshot's rate.
func BenchmarkAtSizeThinDisk(b *testing.B) {
	const size, pieces, piece = 4e12, 64, 16 << 20
	s := realSession(b, target.StartTgt, target.Config{Size: 4 << 40, Thin: true})
	ctx, d := b.Context(), diskOn(b, s, size)
	for n := range uint64(pieces) {
		noError(b, d.Write(ctx, n*57<<30/512, tenfold.Fill(b, make([]byte, piece), "rows")))
	}
	v, err := cbw.New(ctx, cbw.Config{Header: backuptest.New(1, size).Header, Disks: []cbw.Disk{d}, Rate: api.DefaultRate << 20})
	noError(b, err)
	v.IncludeAll()
	r, w := io.Pipe()
	go func() { w.CloseWithError(stream.Send(ctx, w, v)) }()
	took := seconds(func() {
		from, err := stream.Receive(ctx, r)
		for err == nil {
			_, err = from.Next(ctx)
		}
		if err != io.EOF {
			b.Fatal(err)
		}
	})
	b.ReportMetric(took/(pieces*piece/float64(api.DefaultRate<<20)), "time/data")
	b.ReportMetric(0, "ns/op")
}
