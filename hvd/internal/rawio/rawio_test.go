package rawio

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func socketPair(t *testing.T, kind int) (a, b *os.File) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, kind, 0)
	if err != nil {
		t.Fatal(err)
	}
	a, b = os.NewFile(uintptr(fds[0]), "a"), os.NewFile(uintptr(fds[1]), "b")
	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}

func TestWritesLargerThanTheBufferArriveWhole(t *testing.T) {
	a, b := socketPair(t, unix.SOCK_STREAM|unix.SOCK_NONBLOCK)
	c, d := socketPair(t, unix.SOCK_STREAM)
	e, f := net.Pipe()
	want := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	for i, ends := range [][2]io.ReadWriteCloser{{a, b}, {c, d}, {e, f}} {
		from, to := New(ends[0]), New(ends[1])
		if raw := from.raw != nil; raw != (i == 0) {
			t.Fatalf("stream %d: raw calls: %v", i, raw)
		}
		go func() {
			if n, err := from.Writev(want[:7], want[7:1<<20], want[1<<20:]); n != len(want) || err != nil {
				t.Errorf("stream %d: wrote %d bytes: %v", i, n, err)
			}
			ends[0].Close()
		}()
		if got, err := io.ReadAll(to); err != nil || !bytes.Equal(got, want) {
			t.Errorf("stream %d: read %d bytes: %v", i, len(got), err)
		}
	}
}

func TestConcurrentWritersKeepTheirMessages(t *testing.T) {
	a, b := socketPair(t, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK)
	from, to := New(a), New(b)
	var writers sync.WaitGroup
	defer writers.Wait()
	for i := range byte(4) {
		writers.Go(func() {
			for range 500 {
				_, _ = from.Writev([]byte{i}, nil, []byte{i, i})
			}
		})
	}
	head, rest := make([]byte, 1), make([]byte, 9)
	for range 2000 {
		if n, err := to.Readv(head, rest); n != 3 || err != nil || rest[0] != head[0] || rest[1] != head[0] {
			t.Errorf("%d bytes, %v: %v, %v", n, err, head, rest)
		}
	}
}

func TestDeadlinesAndClose(t *testing.T) {
	a, b := socketPair(t, unix.SOCK_STREAM|unix.SOCK_NONBLOCK)
	c, big := New(a), make([]byte, 8<<20)
	_ = a.SetDeadline(time.Unix(1, 0))
	if _, err := c.Read(big); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a read after the deadline: %v", err)
	}
	if n, err := c.TryWrite(big); n == 0 || n == len(big) || err != nil {
		t.Errorf("TryWrite wrote %d bytes: %v", n, err)
	}
	_ = a.SetDeadline(time.Now().Add(time.Millisecond))
	if n, err := c.Write(big); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a write to a full socket: %d, %v", n, err)
	}
	_ = a.SetDeadline(time.Time{})
	go a.Close()
	if _, err := c.Read(big); err == nil {
		t.Error("a read has survived Close")
	}
	if _, err := New(b).Write(big); !errors.Is(err, unix.EPIPE) && !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("a write to a closed peer: %v", err)
	}
}
