package iscsi

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/target"
	"github.com/duet-ft/duet/image/tier"
)

// TestIstgtDropsCommands has istgt clean up after a dead host's connection while a command of that
// host's new session is queued. The session must notice the loss, and not wait for its time limit.
func TestIstgtDropsCommands(t *testing.T) {
	tier.In(t, "slow")
	t.Parallel()
	for name, do := range droppable {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tg := startTarget(t, target.Config{})
			cfg, events := testConfig(tg, "host-a"), make(chan string, 100)
			cfg.Timeout = 0 // the product's
			cfg.Notify = func(event string) { events <- event }
			// istgt waits for the data of this ping, and so doesn't clean up yet.
			dead, ping := rawLogin(t, cfg), header{0: byte(opNopOut) | flagImmediate, 1: flagFinal, 7: 4}
			_, err := dead.nc.Write(ping[:])
			mustDo(t, "begin a PDU", err)
			other, s := rawLogin(t, testConfig(tg, "host-b")), dialTest(t, cfg)
			mustDo(t, "join", s.Join(t.Context()))
			c, resume := s.cur, holdUnit(t, other)

			done := make(chan error, 1)
			go func() { done <- do(s, t.Context()) }()
			awaitQueued(t, c)
			mustDo(t, "end the dead connection", dead.nc.(*net.TCPConn).CloseWrite())
			_, _ = io.Copy(io.Discard, dead.nc) // istgt closes it after the cleanup
			resume()

			mustDo(t, name, <-done)
			if !hasEvent(events, "target forgot") {
				t.Errorf("the loss wasn't noticed; %d logins", s.Logins())
			}
		})
	}
}

// droppable are the kinds of commands that a target may take minutes for.
var droppable = map[string]func(*Session, context.Context) error{
	"read":    func(s *Session, ctx context.Context) error { return s.Read(ctx, 0, make([]byte, 512)) },
	"write":   func(s *Session, ctx context.Context) error { return s.Write(ctx, 0, make([]byte, 512)) },
	"flush":   (*Session).Sync,
	"barrier": (*Session).Settle,
}

func hasEvent(events <-chan string, text string) bool {
	for len(events) > 0 {
		if strings.Contains(<-events, text) {
			return true
		}
	}
	return false
}

func rawLogin(t *testing.T, cfg Config) *stream {
	t.Helper()
	cfg, err := cfg.complete()
	mustDo(t, "configure", err)
	st, err := connect(t.Context(), cfg, cfg.Portal, false)
	mustDo(t, "log in", err)
	t.Cleanup(func() { st.nc.Close() })
	return st
}

// holdUnit blocks istgt's one thread for the unit, by a write whose data only resume sends.
func holdUnit(t *testing.T, st *stream) (resume func()) {
	t.Helper()
	send := func(h header, data []byte) {
		mustDo(t, "send", errors.Join(st.framing.write(st.bw, &h, data), st.bw.Flush()))
	}
	write := task{itt: 1, command: command{cdb: cdbBlocks(scsiWrite16, 1, 1), out: make([]byte, 512)}}
	send(write.header(0, st.cmdSN, st.expStatSN), nil)
	var r2t header
	mustDo(t, "read the R2T", st.framing.readHeader(st.br, &r2t))
	return func() {
		h := header{0: byte(opDataOut), 1: flagFinal}
		h.put32(16, write.itt)
		h.put32(20, r2t.transferTag())
		h.put32(28, st.expStatSN)
		send(h, write.out)
	}
}

// awaitQueued waits until a command is sent, and the target has answered a ping behind it.
func awaitQueued(t *testing.T, c *conn) {
	t.Helper()
	waitFor(t, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		sent := c.busy()
		if sent == nil || c.pingOut {
			return false
		}
		if c.pinged.After(sent.since) {
			return true
		}
		c.ping()
		return false
	})
}

// TestLostOrSlow has a target drop all commands for a while, or only take long for them. Other
// targets than istgt may answer out of order. Only a loss costs a login.
func TestLostOrSlow(t *testing.T) {
	const timeout = 4 * time.Second
	for name, c := range map[string]struct {
		istgt, lost bool
		lasts       time.Duration
	}{
		"lost":                   {true, true, time.Millisecond},
		"lost with its question": {true, true, timeout / 2},
		"slow":                   {true, false, 5 * timeout},
		"overtaken":              {false, false, 5 * timeout},
	} {
		for kind, do := range droppable {
			untimed(t, func(t *testing.T, f *fakeTarget) {
				cfg := f.config()
				cfg.Timeout = timeout
				wired(f, &cfg)
				s, start, held := dialTest(t, cfg), time.Now(), time.Duration(0)
				s.inOrder.Store(c.istgt)
				f.mu.Lock()
				f.intercept = func(fc *fakeConn, h *header, _ []byte) bool {
					left := c.lasts - time.Since(start)
					if h.op() != opSCSICommand || left < 0 || held > 0 && !c.istgt && h[32] == scsiTestUnitReady {
						return false
					}
					if h := *h; !c.lost {
						held++ // a nanosecond apart, to keep their order
						time.AfterFunc(left+held, func() { succeed(fc, &h) })
					}
					return true
				}
				f.mu.Unlock()
				mustDo(t, kind, do(s, t.Context()))
				took, logins := time.Since(start), s.Logins()
				if c.lost && (took > 2*timeout || logins != 2) || !c.lost && (took < c.lasts || logins != 1) {
					t.Errorf("%s, %s: %v, %d logins", kind, name, took, logins)
				}
			})
		}
	}
}

func succeed(c *fakeConn, h *header) {
	if h.has(flagRead) {
		c.reply(h, make([]byte, h.u32(20)))
	} else {
		c.status(h.itt(), statusGood, nil)
	}
}
