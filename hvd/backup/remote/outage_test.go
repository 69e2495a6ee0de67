package remote

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
	"github.com/pkg/sftp"
)

func fullVM(mib uint64) *backuptest.VM {
	vm := backuptest.New(1, mib<<20)
	vm.Write(0, 0, mib*16)
	return vm
}

func TestShortOutage(t *testing.T) {
	eachKind(t, func(t *testing.T, c Config, address string) { must(0, withOutage(t, c, address)) })
}

// withOutage breaks the line to a real server when three quarters of a backup are stored. It
// comes back after more connections have failed than the S3 library tries.
func withOutage(t *testing.T, c Config, address string) error {
	l := newLine(t, &c, address)
	d, vm := connect(t, c), fullVM(16)
	l.cut.Store(true)
	l.left.Store(12 << 20)
	go func() {
		for range map[bool]int{false: 3, true: 2*attempts + 1}[strings.HasPrefix(c.URL, "s3")] {
			select {
			case <-l.failed:
			case <-t.Context().Done():
			}
		}
		l.left.Store(1 << 60)
	}()
	if _, err := backup.Write(t.Context(), d, "mail", vm.Open, backup.Options{}); err != nil {
		return err
	}
	return vm.Last.Equal(t.Context(), must(backup.Open(t.Context(), d, "mail", "", nil)))
}

// oneWay carries bytes at 1 Gbit/s, and 10 ms late.
type oneWay struct {
	packets chan packet
	free    time.Time
	rest    []byte
}

type packet struct {
	due  time.Time
	data []byte
}

// cable is one end of two ways.
type cable struct {
	far     *distant
	in, out *oneWay
	ended   context.Context
	end     func()
}

func (c cable) Close() error { c.end(); return nil }

func (c cable) Write(p []byte) (int, error) {
	if c.ended.Err() != nil {
		return 0, io.ErrClosedPipe
	}
	if c.far.carries(len(p)) {
		c.out.free = time.Now().Add(max(0, time.Until(c.out.free)) + time.Duration(8*len(p)))
		c.out.packets <- packet{c.out.free.Add(10 * time.Millisecond), bytes.Clone(p)}
	} else {
		c.end()
	}
	return len(p), nil
}

func (c cable) Read(p []byte) (int, error) {
	if len(c.in.rest) == 0 {
		select {
		case next := <-c.in.packets:
			time.Sleep(time.Until(next.due))
			c.in.rest = next.data
		case <-c.ended.Done():
			return 0, io.EOF
		}
	}
	n := copy(p, c.in.rest)
	c.in.rest = c.in.rest[n:]
	return n, nil
}

// distant is a folder behind such a cable, without SSH and its window. Use it in a bubble.
type distant struct {
	*sftpDest
	carried atomic.Int64

	mu       sync.Mutex
	breakAt  int64 // bytes carried; 0: never
	lasts    time.Duration
	downTill time.Time
	broke    func()
}

func newDistant(t testing.TB, dir string) *distant {
	far := &distant{broke: func() {}}
	far.sftpDest = &sftpDest{name: "distant", root: dir, limit: callLimit, current: make(chan *session, 1), dial: far.connect}
	far.patience.limit = Patience
	far.current <- nil
	t.Cleanup(func() {
		far.Close()
		time.Sleep(time.Minute)
	})
	return far
}

func (far *distant) connect(context.Context) (*session, error) {
	if !far.carries(0) {
		return nil, outage(net.ErrClosed)
	}
	ended, end := context.WithCancel(context.Background())
	up, down := &oneWay{packets: make(chan packet, 1<<14)}, &oneWay{packets: make(chan packet, 1<<14)}
	near, server := cable{far, down, up, ended, end}, must(sftp.NewServer(cable{far, up, down, ended, end}))
	go func() { _ = server.Serve() }()
	return newSession(must(sftp.NewClientPipe(near, near, sftp.MaxConcurrentRequestsPerFile(packetsUnderWay))), near), nil
}

func (far *distant) carries(n int) bool {
	far.mu.Lock()
	defer far.mu.Unlock()
	if far.carried.Add(int64(n)) > far.breakAt && far.breakAt > 0 {
		far.breakAt, far.downTill = 0, time.Now().Add(far.lasts)
		time.AfterFunc(time.Second, far.broke)
	}
	return !time.Now().Before(far.downTill)
}

// breakAfter has the line break when it has carried so many more bytes.
func (far *distant) breakAfter(bytes int64, lasts time.Duration) {
	far.mu.Lock()
	defer far.mu.Unlock()
	far.breakAt, far.lasts = far.carried.Load()+bytes, lasts
}

func TestTenMinutesCostTenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mib, outage = 24, 10 * time.Minute
		ctx, far, vm := t.Context(), newDistant(t, t.TempDir()), fullVM(mib)
		for _, job := range []struct {
			name string
			run  func() error
		}{
			{"backup", func() error { _, err := backup.Write(ctx, far, "db", vm.Open, backup.Options{}); return err }},
			{"restore", func() error { return vm.Last.Equal(ctx, must(backup.Open(ctx, far, "db", "", nil))) }},
			{"verification", func() error { _, err := backup.Verify(ctx, far, "", "", nil); return err }},
		} {
			far.breakAfter(mib<<20*3/4, outage)
			begun := time.Now()
			if err := job.run(); err != nil || time.Since(begun) < outage || time.Since(begun) > outage+15*time.Second {
				t.Fatalf("%s: %v after %v", job.name, err, time.Since(begun))
			}
		}
		far.breakAfter(1, 2*Patience)
		begun := time.Now()
		if _, err := backup.Verify(ctx, far, "", "", nil); !errors.Is(err, backup.ErrUnreachable) || time.Since(begun) > Patience+time.Minute {
			t.Errorf("a line that stays down: %v after %v", err, time.Since(begun))
		}
	})
}

// TestServerLosesItsCache has the outage be a power cut, which takes what wasn't on the disk yet.
func TestServerLosesItsCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		far := newDistant(t, dir)
		far.broke = func() {
			f := must(os.OpenFile(must(filepath.Glob(dir + "/db/*/root.qcow2"))[0], os.O_WRONLY, 0))
			defer f.Close()
			must(f.WriteAt(make([]byte, 4096), 2<<20))
		}
		far.breakAfter(12<<20, time.Minute)
		if _, err := backup.Write(t.Context(), far, "db", fullVM(16).Open, backup.Options{}); err == nil || !strings.Contains(err.Error(), "has lost") {
			t.Error(err)
		}
	})
}

// shareOfLine returns the share of 1 Gbit/s at which the second half of a stream passes.
func shareOfLine(mib int64, run func(counted func(stream.Source) stream.Source)) float64 {
	var half, end time.Time
	run(func(s stream.Source) stream.Source {
		return stream.Counted(s, func(done, _ int64) {
			if end = time.Now(); done <= mib<<19 {
				half = end
			}
		})
	})
	return float64(mib<<19) / end.Sub(half).Seconds() / 125e6
}

// lineShares measures a full backup, and the restore of a chain with 5 % of change a day, in
// virtual time.
func lineShares(t *testing.T, mib uint64, days int) (written, restored float64) {
	synctest.Test(t, func(t *testing.T) {
		ctx, dir, vm := t.Context(), t.TempDir(), fullVM(mib)
		far, o := newDistant(t, dir), backup.Options{Now: vm.Time, Next: vm.Time}
		written = shareOfLine(int64(mib), func(counted func(stream.Source) stream.Source) {
			must(backup.Write(ctx, far, "db", func(ctx context.Context, mark string) (stream.Source, error) {
				return counted(must(vm.Open(ctx, mark))), nil
			}, o))
		})
		for day := range uint64(days) {
			for n := range mib * 16 / 20 {
				vm.Write(0, (day*7919+n*n*31+n*20)%(mib*16), 1)
			}
			must(backup.Write(ctx, backup.Folder(dir), "db", vm.Open, o))
		}
		from, begun := must(backup.Open(ctx, far, "db", "", nil)), time.Now()
		must(0, vm.Last.Equal(ctx, from))
		restored = float64(mib<<20) / time.Since(begun).Seconds() / 125e6
	})
	return written, restored
}

// TestSFTPKeepsTheLineFull counts round trips, so it doesn't depend on the computer's speed. The
// restore of so small a disk is much its start; TestLineAtSize has the goal.
func TestSFTPKeepsTheLineFull(t *testing.T) {
	if written, restored := lineShares(t, 30, 10); written < 0.8 || restored < 0.5 {
		t.Errorf("the backup has %.2f of the line, and the restore %.2f", written, restored)
	}
}
