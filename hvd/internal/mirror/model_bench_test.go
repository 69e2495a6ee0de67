package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/signature"
	"github.com/duet-ft/duet/hvd/internal/target"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// hardware is what the benchmarks model. Zeros mean no delay.
type hardware struct {
	size      int64         // of the volume
	flush     time.Duration // of a flush or a durable write
	rate      float64       // bytes a second that a disk reads and writes
	roundTrip time.Duration // that the link adds to loopback's
}

// occupy blocks its thread as a system call does. Go's timers may be a millisecond late.
func occupy(d time.Duration) {
	const timerSlack = 50 * time.Microsecond
	left := unix.NsecToTimespec(int64(d - timerSlack))
	for d > 0 && unix.Nanosleep(&left, &left) == unix.EINTR {
	}
}

const modelBlock = 4096

// modelDisk is a disk in memory. Of the volume it keeps one byte for each 4 KiB, which the
// benchmarks fill with that byte, so it can have terabytes. It is also its host's Disks.
type modelDisk struct {
	hardware
	read atomic.Int64 // bytes of the volume

	mu   sync.Mutex
	head []byte
	fill map[int64]*[16]byte
	free time.Time // when the transfers so far are over
}

func newModelDisk(hw hardware) *modelDisk {
	return &modelDisk{hardware: hw, head: make([]byte, DataOffset), fill: map[int64]*[16]byte{}}
}

func (d *modelDisk) List() ([]api.LocalDisk, error) {
	return []api.LocalDisk{{Device: "model", Bytes: DataOffset + d.size, BlockSize: 512, Holds: signature.Mirror}}, nil
}

func (d *modelDisk) Open(string) (localdisk.Disk, error) { return d, nil }
func (d *modelDisk) Close() error                        { return nil }
func (d *modelDisk) Flush() error                        { occupy(d.flush); return nil }

// transfer waits for the disk's rate, and calls head or block for the parts of p.
func (d *modelDisk) transfer(p []byte, off int64, head func(disk, p []byte), block func(fill *byte, p []byte)) {
	d.mu.Lock()
	if now := time.Now(); d.free.Before(now) {
		d.free = now
	}
	if d.rate > 0 {
		d.free = d.free.Add(time.Duration(float64(len(p)) / d.rate * float64(time.Second)))
	}
	done := d.free
	if n := min(int64(len(p)), DataOffset-off); n > 0 {
		head(d.head[off:][:n], p[:n])
		p, off = p[n:], off+n
	}
	for n := off / modelBlock; len(p) > 0; n, p = n+1, p[modelBlock:] {
		page := d.fill[n/16]
		if page == nil {
			page = new([16]byte)
			d.fill[n/16] = page
		}
		block(&page[n%16], p[:modelBlock])
	}
	d.mu.Unlock()
	time.Sleep(time.Until(done))
}

// filled has a block of each byte.
var filled = sync.OnceValue(func() (blocks [256][]byte) {
	for i := range blocks {
		blocks[i] = bytes.Repeat([]byte{byte(i)}, modelBlock)
	}
	return blocks
})

func (d *modelDisk) ReadAt(p []byte, off int64) (int, error) {
	blocks := filled()
	d.transfer(p, off, func(disk, p []byte) { copy(p, disk) }, func(fill *byte, p []byte) { copy(p, blocks[*fill]) })
	if off >= DataOffset {
		d.read.Add(int64(len(p)))
	}
	return len(p), nil
}

func (d *modelDisk) WriteAt(p []byte, off int64) (int, error) {
	d.transfer(p, off, func(disk, p []byte) { copy(disk, p) }, func(fill *byte, p []byte) { *fill = p[0] })
	return len(p), nil
}

func (d *modelDisk) WriteDurably(p []byte, off int64) error {
	_, err := d.WriteAt(p, off)
	return errors.Join(err, d.Flush())
}

func (d *modelDisk) Zero(off, n int64) error {
	_, err := d.WriteAt(make([]byte, n), off)
	return err
}

// modelLink counts and delays the stream at the end that dials.
type modelLink struct {
	session.OwnSockets
	roundTrip time.Duration
	bytes     *[2]atomic.Int64 // from host a, and from host b
	host      int
}

func (l modelLink) DialTCP(ctx context.Context, p session.PathConfig, to netip.AddrPort) (net.Conn, error) {
	c, err := l.OwnSockets.DialTCP(ctx, p, to)
	if err != nil {
		return nil, err
	}
	return modelCable{c, l}, nil
}

type modelCable struct {
	net.Conn
	modelLink
}

func (c modelCable) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes[1-c.host].Add(int64(n))
	return n, err
}

func (c modelCable) Write(p []byte) (int, error) {
	occupy(c.roundTrip)
	c.bytes[c.host].Add(int64(len(p)))
	return c.Conn.Write(p)
}

// modelPair is a testPair on that hardware.
type modelPair struct {
	*testPair
	disks [2]*modelDisk
	sent  [2]atomic.Int64
}

// startModel returns a running pair that host a leads.
func startModel(b *testing.B, hw hardware) *modelPair {
	// Two hosts share this runtime, and a thread that waits for a disk keeps its P for a while.
	before := runtime.GOMAXPROCS(max(8, runtime.NumCPU()))
	b.Cleanup(func() { runtime.GOMAXPROCS(before) })
	p := &modelPair{testPair: newPair(b, 16<<20)}
	p.ctx, p.spec.Bytes = context.WithoutCancel(b.Context()), hw.size
	for i, h := range p.hosts {
		p.disks[i] = newModelDisk(hw)
		h.cfg.Disks, h.cfg.Log = p.disks[i], func(line string) {
			if testing.Verbose() {
				fmt.Println(h.name, line)
			}
		}
		h.cfg.Session.Sockets = modelLink{roundTrip: hw.roundTrip, bytes: &p.sent, host: i}
	}
	p.must(FormatEqual(p.disks[0], p.disks[1], p.spec))
	for _, h := range p.hosts {
		h.start()
	}
	b.Cleanup(func() {
		for _, h := range p.hosts {
			h.stop()
		}
	})
	if p.awaitMirrored(); p.hosts[0].status().Leader != "a" {
		p.hosts[1].restart()
		p.awaitMirrored()
	}
	return p
}

// wantEqual fails unless both disks hold the same volume.
func (p *modelPair) wantEqual() {
	for _, d := range p.disks {
		d.mu.Lock()
		defer d.mu.Unlock()
	}
	for i, d := range p.disks {
		for n, page := range d.fill {
			if other := p.disks[1-i].fill[n]; *page != [16]byte{} && (other == nil || *other != *page) {
				p.tb.Fatalf("the disks differ at byte %d", n*16*modelBlock)
			}
		}
	}
}

func dial(b *testing.B, cfg iscsi.Config) *iscsi.Session {
	s, err := iscsi.Dial(b.Context(), cfg)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { s.Close() })
	return s
}

// unmirrored is a target.Store on one disk, without the mirror's code.
type unmirrored struct{ *modelDisk }

func (u unmirrored) Read(off int64, n int) ([]byte, error) {
	p := make([]byte, n)
	_, err := u.ReadAt(p, DataOffset-target.Reserved+off)
	return p, err
}

func (u unmirrored) Write(off int64, p []byte) error {
	_, err := u.WriteAt(p, DataOffset-target.Reserved+off)
	return err
}

func (u unmirrored) Swap(int64, []byte, []byte) ([]byte, error) { return nil, errors.ErrUnsupported }

// dialUnmirrored logs in to the same target on one such disk, by a Unix socket.
func (p *modelPair) dialUnmirrored(b *testing.B, hw hardware) *iscsi.Session {
	cfg := p.hosts[0].initiator("alone")
	t, err := target.New(target.Config{
		Store: unmirrored{newModelDisk(hw)}, Bytes: hw.size, BlockSize: 512, Name: cfg.Target, Serial: "alone",
	})
	p.must(err)
	b.Cleanup(t.Close)
	l, err := net.Listen("unix", filepath.Join(p.hosts[0].Dir, "alone.sock"))
	p.must(err)
	defer l.Close()
	go func() {
		if c, err := l.Accept(); err == nil {
			t.Serve(c)
		}
	}()
	cfg.Dial = func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", l.Addr().String()) }
	return dial(b, cfg)
}
