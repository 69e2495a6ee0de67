package volume

import (
	"context"
	"errors"
	"flag"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/image/lio"
)

// slowPath is a portal before a target's, which keeps back what hosts send while it is shut.
type slowPath struct {
	ln   net.Listener
	shut sync.Mutex
}

func newSlowPath(t *testing.T, to string) *slowPath {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	p := &slowPath{ln: ln}
	var conns sync.WaitGroup
	conns.Go(func() {
		for {
			from, err := ln.Accept()
			if err != nil {
				return
			}
			conns.Go(func() { p.relay(from, to) })
		}
	})
	t.Cleanup(func() { ln.Close(); conns.Wait() })
	return p
}

func (p *slowPath) relay(host net.Conn, to string) {
	defer host.Close()
	tg, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer tg.Close()
	go func() { _, _ = io.Copy(host, tg); host.Close() }()
	for buf := make([]byte, 64<<10); ; {
		n, err := host.Read(buf)
		p.shut.Lock()
		_, failed := tg.Write(buf[:n])
		p.shut.Unlock()
		if err != nil || failed != nil {
			return
		}
	}
}

// shutting is a session whose path is shut right before its n-th write.
type shutting struct {
	*iscsi.Session
	path      *slowPath
	n, writes int
	held      chan struct{}
}

func (s *shutting) Write(ctx context.Context, lba uint64, p []byte) error {
	if s.writes++; s.writes == s.n {
		s.path.shut.Lock()
		close(s.held)
	}
	return s.Session.Write(ctx, lba, p)
}

// lioGuest is given by image/internal/liotest, which builds that guest.
var lioGuest = flag.String("lio.guest", "", "TestLIOLateWrite: a disk image of the tests' guest, whose kernel serves as the target")

// TestLIOLateWrite is TestLateWriteOnTarget on Linux's own target.
func TestLIOLateWrite(t *testing.T) {
	if *lioGuest == "" {
		t.Skip("make lio runs it: it takes an emulated machine")
	}
	tg, err := lio.Start(t.Context(), lio.Config{Dir: t.TempDir(), Guest: *lioGuest, Size: 256 << 20})
	must(t, err)
	t.Cleanup(func() { tg.Kill() })
	lateOnTarget(t, tg.Portals()[0], lio.IQN)
}

// TestLateWriteOnTarget is TestLateWrite with the GPT's write on a real target, by the fence alone: the host that is late doesn't see that its lease is over.
func TestLateWriteOnTarget(t *testing.T) {
	tg := startTarget(t)
	lateOnTarget(t, tg.Portal(), tg.IQN())
}

func lateOnTarget(t *testing.T, portal, iqn string) {
	t.Helper()
	ctx := t.Context()
	path := newSlowPath(t, portal)
	dial := func(host, portal string) *iscsi.Session {
		s, err := iscsi.Dial(ctx, iscsi.Config{
			Portal: portal, Target: iqn, Initiator: nexus.Initiator(host), ISID: nexus.ISID(nexus.Daemon), Timeout: time.Minute,
		})
		must(t, err)
		t.Cleanup(func() { s.Close() })
		return s
	}
	sa, sb := dial("a", path.ln.Addr().String()), dial("b", portal)
	must(t, errors.Join(Format(ctx, sb), sa.Join(ctx), sb.Join(ctx)))
	late := &shutting{Session: sa, path: path, n: 3, held: make(chan struct{})}
	a, b := open(t, late), open(t, sb)
	a.lease = time.Hour
	done := make(chan error, 1)
	go func() { _, err := a.create(ctx, vm("one", 16)); done <- err }()
	select {
	case <-late.held:
	case err := <-done:
		t.Fatalf("the update ended before its third write: %v", err)
	}
	_, err := b.create(ctx, vm("two", 16))
	path.shut.Unlock()
	must(t, err)
	if err := <-done; !errors.Is(err, iscsi.ErrReservationConflict) {
		t.Errorf("the late update: %v", err)
	}
	if _, err := b.Disk(ctx, "two", "root"); err != nil || names(t, b) != "two" {
		t.Errorf("VMs %s; %v", names(t, b), err)
	}
	if h, err := Inspect(ctx, sb); err != nil || h.Damaged() || h.Err != nil {
		t.Errorf("the metadata is damaged: %+v, %v", h, err)
	}
}
