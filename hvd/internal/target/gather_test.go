package target

import (
	"net"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

// countedConn counts the target's writes.
type countedConn struct {
	net.Conn
	writes atomic.Int64
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func TestAnswersShareAWrite(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	r := newRig(t, 1<<20, 512)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	must(t, err)
	defer near.Close()
	far, err := ln.Accept()
	must(t, err)
	counted := &countedConn{Conn: far}
	go r.target.Serve(counted)
	c := &client{t: t, conn: near, in: pdu.NewReceiver(near)}
	c.put(loginRequest("a"))
	c.get()
	const rounds, commands = 50, 8
	for range rounds {
		var all []byte
		for range commands {
			all = append(all, c.encode(read(0, 512))...)
		}
		c.put(all)
		for range commands {
			c.expect(nil)
		}
	}
	// The scheduler sometimes runs a goroutine that has yielded ahead of the others.
	if n := counted.writes.Load(); n > 2*rounds {
		t.Errorf("%d writes for %d rounds of %d answers", n, rounds, commands)
	}
}
