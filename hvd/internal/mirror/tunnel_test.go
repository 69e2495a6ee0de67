package mirror

import (
	"bytes"
	"io"
	"math"
	"slices"
	"testing"
	"testing/synctest"
)

// joinTunnels connects two sides by queues. It returns the tunnels that a opens at b.
func joinTunnels(t *testing.T) (a *tunnels, opened chan io.ReadWriteCloser) {
	a, b := new(tunnels), new(tunnels)
	opened = make(chan io.ReadWriteCloser, 2)
	for from, to := range map[*tunnels]*tunnels{a: b, b: a} {
		frames := make(chan []byte, 1000)
		from.init(func(head, data []byte) { frames <- slices.Concat(head, data) }, from == a)
		t.Cleanup(func() { close(frames) })
		go func() {
			for f := range frames {
				if err := to.receive(f, func(c io.ReadWriteCloser) { opened <- c }); err != nil {
					t.Error(err)
				}
			}
		}()
	}
	return a, opened
}

func TestStalledTunnelHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, opened := joinTunnels(t)
		data := random(3*tunnelWindow + 5)
		send := func() (far *tunnel) {
			near := a.dial()
			go func() {
				if _, err := near.Write(data); err != nil {
					t.Error(err)
				}
				near.Close()
			}()
			return (<-opened).(*tunnel)
		}
		stalled, other := send(), send()
		for _, far := range []*tunnel{other, stalled} {
			if synctest.Wait(); far.unacked != tunnelWindow {
				t.Errorf("%d bytes wait for the reader", far.unacked)
			}
			if got, err := io.ReadAll(far); err != nil || !bytes.Equal(got, data) {
				t.Errorf("got %d bytes, %v", len(got), err)
			}
		}
	})
}

func TestTunnelsEndWithTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := joinTunnels(t)
		near, ended := a.dial(), make(chan error, 2)
		go func() { _, err := near.Write(make([]byte, 2*tunnelWindow)); ended <- err }()
		go func() { _, err := near.Read(make([]byte, 1)); ended <- err }()
		synctest.Wait()
		a.closeAll()
		_, late := a.dial().Write([]byte{1})
		if first, second := <-ended, <-ended; first == nil || second == nil || late == nil {
			t.Error("a tunnel has outlived its stream")
		}
		synctest.Wait()
	})
}

// TestHeldBytesKeepTheirOrder: they hold up the rest of their tunnel, and no other one.
func TestHeldBytesKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, opened := joinTunnels(t)
		near, far := a.dial(), (<-opened).(*tunnel)
		other, otherFar := a.dial(), (<-opened).(*tunnel)
		send := func(c *tunnel, after uint64, text string) {
			c.holdFor(after)
			if _, err := io.WriteString(c, text); err != nil {
				t.Fatal(err)
			}
		}
		want := func(c *tunnel, want string) {
			t.Helper()
			if synctest.Wait(); c.in.String() != want {
				t.Errorf("the reader has %q, want %q", c.in, want)
			}
		}
		for i, after := range []uint64{0, 2, 0, 1, 3, 4} {
			send(far, after, "abcdef"[i:][:1])
		}
		send(otherFar, 0, "x")
		want(other, "x")
		for upTo, text := range []string{"a", "a", "abcd", "abcde"} {
			a.release(uint64(upTo))
			want(near, text)
		}
		send(otherFar, 3, "y")
		want(other, "xy")
		far.Close()
		synctest.Wait()
		a.release(4)
		if got, err := io.ReadAll(near); string(got) != "abcde" || err != nil || len(a.holding) > 0 {
			t.Errorf("after the close: %q, %v; %d tunnels hold bytes", got, err, len(a.holding))
		}
	})
}

func FuzzTunnelFrames(f *testing.F) {
	f.Add([]byte{kindOpen, 2, 0, 0, 0, 0xff, kindHeld, 2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 7, 0xff, kindData, 2, 0, 0, 0, 7})
	f.Add([]byte{kindOpen, 2, 0, 0, 0, 0xff, kindData, 2, 0, 0, 0, 7, 0xff, kindCredit, 2, 0, 0, 0, 1, 0, 0, 0, 0xff, kindClose, 2, 0, 0, 0})
	f.Fuzz(func(t *testing.T, frames []byte) {
		var ts tunnels
		ts.init(func(_, _ []byte) {}, true)
		for frame := range bytes.SplitSeq(frames, []byte{0xff}) {
			if ts.receive(frame, func(io.ReadWriteCloser) {}) != nil {
				break
			}
		}
		ts.release(math.MaxUint64)
		for _, c := range ts.open {
			if c.unacked > tunnelWindow || c.closed || len(c.held) > 0 {
				t.Errorf("an open tunnel is %+v", c)
			}
		}
	})
}
