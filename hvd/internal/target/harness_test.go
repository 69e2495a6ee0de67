package target

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/iscsi"
)

const testName = "iqn.2026-01.test.duet:mirror"

// memStore is a Store in memory that checks its contract and can lose what wasn't flushed.
type memStore struct {
	t         testing.TB
	blockSize int
	forgetful bool // it keeps nothing for afterPowerCut, which is faster

	mu    sync.Mutex
	data  []byte
	undo  map[int64][]byte // the flushed content of sectors that were written since
	calls map[string]int
	hook  func(call string, off int64) error // runs before each call, and may block or fail it
}

func newStore(t testing.TB, size, blockSize int) *memStore {
	return &memStore{
		t: t, blockSize: blockSize, data: make([]byte, Reserved+size),
		undo: map[int64][]byte{}, calls: map[string]int{},
	}
}

func (m *memStore) setHook(hook func(call string, off int64) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = hook
}

func (m *memStore) count(call string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.calls[call]
}

// do runs f under the lock, unless the hook fails the call.
func (m *memStore) do(call string, off int64, n, limit int, f func()) error {
	if bs := m.blockSize; off < 0 || int(off)%bs != 0 || n%bs != 0 || n > limit || int(off)+n > len(m.data) {
		m.t.Errorf("%s of %d bytes at %d breaks the store's contract", call, n, off)
		return io.ErrClosedPipe
	}
	m.mu.Lock()
	m.calls[call]++
	hook := m.hook
	m.mu.Unlock()
	if hook != nil {
		if err := hook(call, off); err != nil {
			return err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
	return nil
}

func (m *memStore) put(off int64, data []byte) {
	for at := off; !m.forgetful && at < off+int64(len(data)); at += 512 {
		if m.undo[at] == nil {
			m.undo[at] = bytes.Clone(m.data[at : at+512])
		}
	}
	copy(m.data[off:], data)
}

func (m *memStore) Read(off int64, n int) (data []byte, err error) {
	call := "read"
	if n == 0 {
		call = "confirm"
	}
	err = m.do(call, off, n, MaxTransfer, func() { data = bytes.Clone(m.data[off:][:n]) })
	return data, err
}

func (m *memStore) Write(off int64, data []byte) error {
	return m.do("write", off, len(data), MaxTransfer, func() { m.put(off, data) })
}

func (m *memStore) Zero(off, n int64) error {
	return m.do("zero", off, int(n), MaxZero, func() { m.put(off, make([]byte, n)) })
}

func (m *memStore) Swap(off int64, old, data []byte) (found []byte, err error) {
	err = m.do("swap", off, len(old), MaxTransfer, func() {
		if found = bytes.Clone(m.data[off:][:len(old)]); bytes.Equal(found, old) {
			m.put(off, data)
		}
	})
	return found, err
}

func (m *memStore) Flush() error { return m.do("flush", 0, 0, 0, func() { clear(m.undo) }) }

// afterPowerCut returns a copy that has lost each unflushed sector with the probability p.
func (m *memStore) afterPowerCut(p float64) *memStore {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := newStore(m.t, len(m.data)-Reserved, m.blockSize)
	copy(next.data, m.data)
	for at, old := range m.undo {
		if rand.Float64() < p {
			copy(next.data[at:], old)
		}
	}
	return next
}

// unit returns a copy of n bytes of the logical unit.
func (m *memStore) unit(off, n int) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return bytes.Clone(m.data[Reserved+off:][:n])
}

// hold makes the matching calls wait until release. Each reports to entered first.
func (m *memStore) hold(match func(call string, off int64) bool) (entered chan struct{}, release func()) {
	entered, open := make(chan struct{}, 1<<16), make(chan struct{})
	m.setHook(func(call string, off int64) error {
		if match(call, off) {
			entered <- struct{}{}
			<-open
		}
		return nil
	})
	release = sync.OnceFunc(func() { close(open) })
	m.t.Cleanup(release)
	return entered, release
}

func unitWrites(call string, off int64) bool { return call == "write" && off >= Reserved }
func flushes(call string, _ int64) bool      { return call == "flush" }

// rig is a target that can restart, with its store.
type rig struct {
	t      testing.TB
	mu     sync.Mutex
	store  *memStore
	target *Target
}

func newRig(t testing.TB, size, blockSize int) *rig {
	r := &rig{t: t}
	r.start(newStore(t, size, blockSize))
	return r
}

func configOf(m *memStore) Config {
	return Config{Store: m, Bytes: int64(len(m.data) - Reserved), BlockSize: m.blockSize, Name: testName, Serial: "0123abcd"}
}

func (r *rig) start(m *memStore) {
	target, err := New(configOf(m))
	must(r.t, err)
	r.t.Cleanup(target.Close)
	r.store, r.target = m, target
}

// powerCut restarts the target on a store that has lost unflushed sectors with the probability p.
func (r *rig) powerCut(p float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.target.Close()
	r.start(r.store.afterPowerCut(p))
}

// connect returns one end of a socket pair whose other end the target serves.
func (r *rig) connect(context.Context, string, string) (net.Conn, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	var ends [2]net.Conn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "socket")
		ends[i], err = net.FileConn(f)
		f.Close()
		if err != nil {
			return nil, err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	go r.target.Serve(ends[0])
	return ends[1], nil
}

func (r *rig) config(name string) iscsi.Config {
	return iscsi.Config{
		Portal: "mirror:3260", Target: testName, Initiator: "iqn.2026-01.test.duet:" + name, Dial: r.connect,
		HeaderDigest: true, DataDigest: true, InsistOnDigests: true, Timeout: 5 * time.Minute,
	}
}

// dial logs Duet's initiator in.
func (r *rig) dial(name string) *iscsi.Session {
	r.t.Helper()
	s, err := iscsi.Dial(r.t.Context(), r.config(name))
	must(r.t, err)
	r.t.Cleanup(func() { s.Close() })
	return s
}

func (r *rig) join(name string) *iscsi.Session {
	r.t.Helper()
	s := r.dial(name)
	must(r.t, s.Join(r.t.Context()))
	return s
}

// until waits for a condition of the target's state, which it tests with Target.mu held.
func (r *rig) until(condition func(*Target) bool) {
	for tick := time.Tick(time.Millisecond); ; <-tick {
		r.target.mu.Lock()
		ok := condition(r.target)
		r.target.mu.Unlock()
		if ok {
			return
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(rand.Uint32()), byte(rand.Uint32()), byte(rand.Uint32())}).Read(b)
	return b
}

// later runs f in the background.
func later(f func() error) chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return done
}
