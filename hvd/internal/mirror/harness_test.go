package mirror

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// TestMain runs more tests at once than there are cores, since most of them wait for slow disks.
// Under the race detector, which -short goes with, they compute instead. Twelve would then delay
// each other for seconds, which a host can't distinguish from a failing disk.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "12") // a default, as the command line is parsed later
	flag.Parse()
	if testing.Short() {
		_ = flag.Set("test.parallel", "4")
	}
	m.Run()
}

// testPair is two processes on loopback addresses of their own, with files as disks.
type testPair struct {
	tb      testing.TB
	ctx     context.Context
	spec    Spec
	hosts   [2]*testHost
	witness atomic.Pointer[testWitness] // nil: none

	partitioned atomic.Bool  // both hosts reach the witness, but not each other
	restored    atomic.Bool  // a disk or the witness has been put back, so alarms aren't false
	cable       atomic.Value // the latest net.Conn
}

type testHost struct {
	Client
	pair   *testPair
	name   string
	cfg    Config
	files  localdisk.Files
	device string
	stop   func() // ends the process; nil while it doesn't run

	cut         atomic.Bool // its sockets fail or are silent, and it reaches no witness
	failWrites  atomic.Bool
	slowReads   atomic.Bool  // so that passes over a huge volume leave time for other tests
	hang        sync.RWMutex // writes wait while it is locked
	read, wrote atomic.Int64 // bytes of the volume
	searches    atomic.Int64
	slowMap     atomic.Bool // the next write of the map takes longer than a hand-over may
	bad         sync.Map    // offsets of the disk that are unreadable until they are written
}

// newPair makes two Paired disks of zeros, of which a's will lead, and a witness. Nothing runs yet.
func newPair(tb testing.TB, size int64) *testPair {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	p := &testPair{tb: tb, ctx: ctx, spec: Spec{Volume: NewID(), Bytes: size, BlockSize: 512}}
	tb.Cleanup(cancel)
	p.witness.Store(newWitness())
	network := [4]byte{127, byte(1 + rand.N(250)), byte(rand.N(256))}
	var keys [2]ed25519.PrivateKey
	var addresses [2]netip.Addr
	for i := range keys {
		_, keys[i], _ = ed25519.GenerateKey(nil)
		network[3] = byte(1 + i)
		addresses[i] = netip.AddrFrom4(network)
	}
	names := [2]string{"a", "b"}
	for i, name := range names {
		dir, err := os.MkdirTemp("", "mirror") // a test's own is too long for a socket
		p.must(err)
		h := &testHost{Client: Client{dir}, pair: p, name: name, files: localdisk.Files{Dir: tb.TempDir()}}
		h.device = h.addDisk("first")
		h.cfg = Config{
			Volume: p.spec.Volume, Dir: dir, Disks: h, StateFile: filepath.Join(dir, "mirror.json"),
			Stall: time.Minute, // other tests load this computer
			Session: session.Config{
				Self: session.Identity{Name: name, Key: keys[i]}, Sockets: sockets{h: h},
				Peer:   session.Peer{Name: names[1-i], Key: keys[1-i].Public().(ed25519.PublicKey)},
				Direct: session.PathConfig{Local: addresses[i], Peer: netip.AddrPortFrom(addresses[1-i], 0)},
			},
			Witness: func() Witness {
				if w := p.witness.Load(); w != nil {
					return witnessOf{w, h}
				}
				return nil
			},
			Log: func(line string) { p.log(name + ": " + line) },
		}
		p.hosts[i] = h
		tb.Cleanup(func() { os.RemoveAll(dir) })
	}
	tb.Cleanup(func() {
		for _, h := range p.hosts {
			if h.stop != nil {
				h.kill()
			}
		}
	})
	a, b := p.hosts[0].open(), p.hosts[1].open()
	p.must(errors.Join(FormatEqual(a, b, p.spec), a.Close(), b.Close()))
	return p
}

// startPair returns a running pair that host a leads.
func startPair(tb testing.TB, size int64) (p *testPair, a, b *testHost) {
	p = newPair(tb, size)
	p.hosts[0].start()
	p.hosts[1].start()
	p.awaitMirrored()
	if p.hosts[0].status().Leader != "a" { // b's start was late
		p.hosts[1].restart()
		p.awaitMirrored()
	}
	return p, p.hosts[0], p.hosts[1]
}

// log also fails each test in which a host raises a false alarm.
func (p *testPair) log(line string) {
	p.tb.Log(line)
	if !p.restored.Load() && (strings.Contains(line, wentBack) || strings.Contains(line, "forgotten")) {
		p.tb.Error("that is a false alarm")
	}
}

func (p *testPair) must(err error) {
	p.tb.Helper()
	if err != nil {
		p.tb.Fatal(err)
	}
}

func (p *testPair) breakStream() {
	if c, ok := p.cable.Load().(net.Conn); ok {
		c.Close()
	}
}

func (p *testPair) awaitMirrored() {
	p.tb.Helper()
	for _, h := range p.hosts {
		h.await("a working mirror", func(m api.Mirror) bool {
			return m.State == api.MirrorMirrored && m.Witness.OK == (p.witness.Load() != nil) && m.Disks[1].State == api.DiskPaired
		})
	}
}

// wantEqualDisks compares what the disks hold behind their own records.
func (p *testPair) wantEqualDisks() {
	p.tb.Helper()
	p.awaitMirrored()
	a, errA := os.ReadFile(p.hosts[0].device)
	b, errB := os.ReadFile(p.hosts[1].device)
	if p.must(errors.Join(errA, errB)); !bytes.Equal(a[core.StoreOffset:], b[core.StoreOffset:]) {
		p.tb.Fatal("the disks differ")
	}
}

func (h *testHost) addDisk(name string) string {
	path := filepath.Join(h.files.Dir, name)
	h.pair.must(errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, DataOffset+h.pair.spec.Bytes)))
	return path
}

func (h *testHost) open() localdisk.Disk {
	d, err := h.files.Open(h.device)
	h.pair.must(err)
	return d
}

func (h *testHost) start() {
	ctx, cancel := context.WithCancel(h.pair.ctx)
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, h.cfg) }()
	h.stop = func() {
		cancel()
		h.stop = nil
		h.pair.must(<-ended)
	}
	h.await("its start", func(api.Mirror) bool { return true })
}

// kill ends the process without a word to its partner or the witness.
func (h *testHost) kill() {
	h.cut.Store(true)
	h.pair.breakStream()
	h.stop()
	h.cut.Store(false)
}

func (h *testHost) restart() {
	h.stop()
	h.start()
}

func (h *testHost) status() api.Mirror {
	m, err := h.Status(h.pair.ctx)
	h.pair.must(err)
	return m
}

func (h *testHost) await(what string, done func(api.Mirror) bool) api.Mirror {
	h.pair.tb.Helper()
	var last api.Mirror
	for tick := time.Tick(5 * time.Millisecond); h.pair.ctx.Err() == nil; <-tick {
		if m, err := h.Status(h.pair.ctx); err == nil {
			if last = m; done(m) {
				return m
			}
		}
	}
	h.pair.tb.Fatalf("host %s waits in vain for %s: %+v", h.name, what, last)
	return last
}

func (h *testHost) awaitState(state api.MirrorState, waitsFor api.MirrorWait) api.Mirror {
	h.pair.tb.Helper()
	return h.await(fmt.Sprint(state, " ", waitsFor), func(m api.Mirror) bool { return m.State == state && m.WaitsFor == waitsFor })
}

func (h *testHost) initiator(name string) iscsi.Config {
	return iscsi.Config{
		Portal: "mirror:3260", Target: TargetName(h.cfg.Volume), Initiator: "iqn.2026-01.org.duet-ft:" + name,
		Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(h.Dir, Socket))
		},
	}
}

// login returns a session at this host's socket.
func (h *testHost) login(name string) *iscsi.Session {
	h.pair.tb.Helper()
	cfg := h.initiator(fmt.Sprint(name, "-", rand.Int())) // an earlier session may still be open
	s, err := iscsi.Dial(h.pair.ctx, cfg)
	if err != nil { // the leader has changed during the login
		s, err = iscsi.Dial(h.pair.ctx, cfg)
	}
	h.pair.must(err)
	h.pair.tb.Cleanup(func() { s.Close() })
	return s
}

// List implements localdisk.Disks.
func (h *testHost) List() ([]api.LocalDisk, error) {
	h.searches.Add(1)
	return h.files.List()
}

// Open implements localdisk.Disks. Only a host's first disk has faults.
func (h *testHost) Open(device string) (localdisk.Disk, error) {
	d, err := h.files.Open(device)
	if err != nil || filepath.Base(device) != "first" {
		return d, err
	}
	return testDisk{d, h}, nil
}

var errBroken = errors.New("broken for the test")

type testDisk struct {
	localdisk.Disk
	h *testHost
}

func (d testDisk) ReadAt(b []byte, off int64) (int, error) {
	for at := range d.h.bad.Range {
		if at := at.(int64); at >= off && at < off+int64(len(b)) {
			return 0, errBroken
		}
	}
	if off >= DataOffset && d.h.slowReads.Load() {
		time.Sleep(200 * time.Millisecond)
	}
	if off >= DataOffset {
		d.h.read.Add(int64(len(b)))
	}
	return d.Disk.ReadAt(b, off)
}

func (d testDisk) WriteAt(b []byte, off int64) (int, error) {
	d.h.hang.RLock()
	defer d.h.hang.RUnlock()
	if d.h.failWrites.Load() {
		return 0, errBroken
	}
	for at := range d.h.bad.Range {
		if n := at.(int64); n >= off && n < off+int64(len(b)) {
			d.h.bad.Delete(at)
		}
	}
	if off >= DataOffset {
		d.h.wrote.Add(int64(len(b)))
	}
	return d.Disk.WriteAt(b, off)
}

func (d testDisk) WriteDurably(b []byte, off int64) error {
	if d.h.failWrites.Load() {
		return errBroken
	}
	if off >= core.MapOffset && off < core.StoreOffset && d.h.slowMap.Swap(false) {
		time.Sleep(handOverLimit + time.Second)
	}
	return d.Disk.WriteDurably(b, off)
}

// sockets gives a host a cable.
type sockets struct {
	session.OwnSockets
	h *testHost
}

func (s sockets) DialTCP(ctx context.Context, p session.PathConfig, to netip.AddrPort) (net.Conn, error) {
	c, err := s.OwnSockets.DialTCP(ctx, p, to)
	if err != nil {
		return nil, err
	}
	s.h.pair.cable.Store(c)
	return cable{c, s.h.pair}, nil
}

// cable is the dialling side of a stream, which breaks while either host is cut off.
type cable struct {
	net.Conn
	p *testPair
}

func (c cable) broken() bool {
	return c.p.partitioned.Load() || c.p.hosts[0].cut.Load() || c.p.hosts[1].cut.Load()
}

func (c cable) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.broken() {
		return 0, errBroken
	}
	return n, err
}

func (c cable) Write(b []byte) (int, error) {
	if c.broken() {
		return 0, errBroken
	}
	return c.Conn.Write(b)
}

type testWitness struct {
	down atomic.Bool
	full atomic.Bool // claims fail
	mu   sync.Mutex
	core.Witness
}

func newWitness() *testWitness { return &testWitness{Witness: core.Witness{ID: NewID()}} }

// witnessOf is the witness as one host reaches it.
type witnessOf struct {
	w *testWitness
	h *testHost
}

func (w witnessOf) String() string { return "test" }

func (w witnessOf) Poll(context.Context) (core.Witness, error) {
	w.w.mu.Lock()
	defer w.w.mu.Unlock()
	if w.w.down.Load() || w.h.cut.Load() {
		return core.Witness{}, errBroken
	}
	return w.w.Witness, nil
}

func (w witnessOf) Claim(ctx context.Context, c core.Claim) (granted bool, err error) {
	if _, err := w.Poll(ctx); err != nil {
		return false, err
	}
	if w.w.full.Load() {
		return false, errBroken
	}
	w.w.mu.Lock()
	defer w.w.mu.Unlock()
	w.w.Witness, granted = w.w.Vote(c)
	return granted, nil
}
