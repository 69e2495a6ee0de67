package iscsi

import (
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// deafen has the kernel drop all that comes for a connection, as if its cable was pulled. It asks
// for a TTL that no packet has, since some kernels let only root filter a TCP socket.
func deafen(t *testing.T, nc net.Conn) {
	raw, err := nc.(*net.TCPConn).SyscallConn()
	mustDo(t, "socket", err)
	var failed error
	mustDo(t, "control", raw.Control(func(fd uintptr) {
		failed = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MINTTL, 255)
	}))
	if failed != nil {
		t.Error(failed) // not Fatal: the caller holds a lock that the cleanup needs
	}
}

// TestDeadPathOfKernel: what the kernel's TCP tells is enough to leave a dead path, long before the target would count as silent.
func TestDeadPathOfKernel(t *testing.T) {
	f := newFake(t)
	cfg := f.config()
	cfg.Second = f.another().Addr().String()
	s := dialTest(t, cfg)
	mustDo(t, "write", s.Write(t.Context(), 0, make([]byte, 512)))
	f.mu.Lock()
	for nc := range f.conns {
		deafen(t, nc)
	}
	f.mu.Unlock()
	start := time.Now()
	mustDo(t, "write", s.Write(t.Context(), 0, make([]byte, 512)))
	t.Logf("written by the other portal after %v", time.Since(start))
	if s.Logins() != 2 || s.usedPortal() != cfg.Second {
		t.Errorf("%d logins, now by %s", s.Logins(), s.usedPortal())
	}
}

// TestDeadPathBehindFlush: a dead path is also noticed while the target, busy with a flush, answers nothing, and nothing more is sent.
func TestDeadPathBehindFlush(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	cfg := f.config()
	cfg.Second = f.another().Addr().String()
	s := dialTest(t, cfg)
	pinged := make(chan struct{})
	onFirst(f, scsiSyncCache16, func(c *fakeConn, _ *header) {
		h := header{0: byte(opSCSICommand)}
		for h.op() != opNopOut && c.framing.readHeader(c.br, &h) == nil {
		}
		close(pinged)
		_, _ = io.Copy(io.Discard, c.nc) // until the next login ends this one
	})
	done := make(chan error, 1)
	go func() { done <- s.Sync(t.Context()) }()
	<-pinged
	waitFor(t, func() bool { // until nothing is on the way
		state, err := s.cur.path.state()
		return err == nil && !state.waits
	})
	f.mu.Lock()
	for nc := range f.conns {
		deafen(t, nc)
	}
	f.mu.Unlock()
	start := time.Now()
	mustDo(t, "flush", <-done)
	t.Logf("flushed by the other portal after %v", time.Since(start))
	if s.Logins() != 2 || s.usedPortal() != cfg.Second {
		t.Errorf("%d logins, now by %s", s.Logins(), s.usedPortal())
	}
}

// TestPathOfKernel: a target that takes nothing more isn't mistaken for a dead path.
func TestPathOfKernel(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	mustDo(t, "listen", err)
	defer ln.Close()
	nc, err := net.Dial("tcp", ln.Addr().String())
	mustDo(t, "dial", err)
	defer nc.Close()
	deaf, err := ln.Accept()
	mustDo(t, "accept", err)
	defer deaf.Close()
	p := newPath(nc)
	begun := time.Now()
	full := make(chan error, 1)
	go func() {
		_, err := nc.Write(make([]byte, 64<<20)) // more than all buffers hold
		full <- err
	}()
	waitFor(t, func() bool { // TCP asks for room, and is answered
		quiet, known := p.quiet(time.Since(begun), 0)
		return known && quiet == 0 && time.Since(begun) > 3*deadPath
	})
	nc.Close()
	if <-full == nil {
		t.Error("the target's buffers took all")
	}
}
