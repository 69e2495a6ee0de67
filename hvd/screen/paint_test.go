package screen

import (
	"context"
	"errors"
	"fmt"
	"image"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestOutputRule: nothing leaves before the barrier has returned, and nothing that the guest drew after it was called.
func TestOutputRule(t *testing.T) {
	for _, encoding := range []int32{0, 16} {
		live := flat(100, 70, 1)
		bubble(t, live, func(t *testing.T, s *Server, f *fake) {
			pass := make(chan struct{})
			f.onBarrier = func(ctx context.Context) error {
				fill(live, live.Pixels[0]+1) // the guest runs on
				select {
				case <-pass:
				case <-ctx.Done():
				}
				return ctx.Err()
			}
			c := greet(t, pipe(s))
			c.silent(time.Hour) // the size is the guest's, too
			pass <- struct{}{}
			c.init()
			c.send([]byte{2, 0, 0, 1}, encoding)
			for grey := range byte(3) {
				c.ask(1)
				c.silent(time.Hour)
				pass <- struct{}{}
				c.update()
				c.shows(flat(100, 70, 2+grey))
			}
		})
	}
}

// TestBarrierFails: what was copied stays held, also for a viewer that comes later and finds no change.
func TestBarrierFails(t *testing.T) {
	bubble(t, flat(10, 10, 1), func(t *testing.T, s *Server, f *fake) {
		connect(t, s) // which keeps the shadow alive
		c := connect(t, s)
		f.with(func() {
			f.picture, f.onBarrier = flat(10, 10, 2), func(context.Context) error { return errors.New("fenced") }
		})
		c.ask(0)
		c.dropped()
		greet(t, pipe(s)).dropped()
	})
}

func TestCostsNothingUnasked(t *testing.T) {
	bubble(t, flat(10, 10, 1), func(t *testing.T, s *Server, f *fake) {
		idle := func(when string) {
			t.Helper()
			f.counts()
			time.Sleep(time.Hour)
			if looks, barriers := f.counts(); looks+barriers > 0 {
				t.Errorf("%s: %d looks and %d barriers", when, looks, barriers)
			}
		}
		idle("without a viewer")
		c := connect(t, s)
		c.ask(0)
		c.update()
		idle("with one that doesn't ask")
		c.ask(1)
		c.silent(10 * time.Second)
		if looks, barriers := f.counts(); looks < 190 || looks > 201 || barriers > 0 {
			t.Errorf("a still picture: %d looks and %d barriers in 10 s", looks, barriers)
		}
		c.conn.Close()
		idle("after it has left")
	})
}

func TestSlowLooksAreRare(t *testing.T) {
	for processors, want := range map[int]int{1: 12, 2: 24, 5: 60, 64: 60} {
		bubble(t, flat(10, 10, 1), func(t *testing.T, s *Server, f *fake) {
			s.rest = restFactor(processors)
			f.onPicture = func() { time.Sleep(200 * time.Millisecond) }
			for range 3 {
				c := connect(t, s)
				c.ask(0)
				c.update()
				c.ask(1)
			}
			f.counts()
			time.Sleep(time.Minute)
			if looks, _ := f.counts(); looks < want-1 || looks > want+1 {
				t.Errorf("%d looks of 0.2 s in a minute on %d processors, want %d", looks, processors, want)
			}
		})
	}
}

func TestFormats(t *testing.T) {
	full := [3]uint16{255, 255, 255}
	for _, x := range []struct {
		pixelFormat
		lacks int
	}{
		{pixelFormat{Bits: 32, Depth: 24, TrueColour: 1, Max: full, Shift: [3]uint8{16, 8, 0}}, 3},
		{pixelFormat{Bits: 32, Depth: 24, TrueColour: 1, Max: full, Shift: [3]uint8{8, 16, 24}}, 0},
		{pixelFormat{Bits: 32, Depth: 24, BigEndian: 1, TrueColour: 1, Max: full, Shift: [3]uint8{16, 8, 0}}, 0},
		{pixelFormat{Bits: 32, Depth: 24, BigEndian: 1, TrueColour: 1, Max: full, Shift: [3]uint8{24, 16, 8}}, 3},
		{pixelFormat{Bits: 32, Depth: 24, TrueColour: 1, Max: full, Shift: [3]uint8{24, 8, 0}}, -1},
		{pixelFormat{Bits: 32, Depth: 32, TrueColour: 1, Max: full, Shift: [3]uint8{16, 8, 0}}, -1},
		{pixelFormat{Bits: 32, Depth: 30, TrueColour: 1, Max: [3]uint16{1023, 1023, 1023}, Shift: [3]uint8{20, 10, 0}}, -1},
		{pixelFormat{Bits: 16, Depth: 16, TrueColour: 1, Max: [3]uint16{31, 63, 31}, Shift: [3]uint8{11, 5, 0}}, -1},
		{pixelFormat{Bits: 16, Depth: 15, BigEndian: 1, TrueColour: 1, Max: [3]uint16{31, 31, 31}, Shift: [3]uint8{10, 5, 0}}, -1},
		{pixelFormat{Bits: 8, Depth: 6, TrueColour: 1, Max: [3]uint16{3, 3, 3}, Shift: [3]uint8{4, 2, 0}}, -1},
		{pixelFormat{Bits: 8, Depth: 8}, -1},
	} {
		for _, encodings := range [][]int32{{0, 16}, {16, 0}} {
			t.Run(fmt.Sprint(x, encodings), func(t *testing.T) {
				bubble(t, Picture{}, func(t *testing.T, s *Server, f *fake) {
					f.show(motley(259, 131, 0))
					c := connect(t, s, encodings...)
					c.format, c.lacks = x.pixelFormat, x.lacks
					c.send(uint32(0), c.format)
					for seed := range uint64(2) {
						p := motley(259, 131, 5*seed)
						f.show(p)
						c.ask(1)
						c.update()
						c.shows(p)
					}
					if len(c.encodings) != 1 || !c.encodings[encodings[0]] {
						t.Errorf("it got the encodings %v", c.encodings)
					}
				})
			})
		}
	}
}

func TestOnlyChangesAreSent(t *testing.T) {
	bubble(t, flat(200, 100, 1), func(t *testing.T, s *Server, f *fake) {
		a, b := connect(t, s, 16), connect(t, s)
		gets := func(c *client, want ...image.Rectangle) {
			t.Helper()
			if got := c.update(); !slices.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		for _, c := range []*client{a, b} {
			c.ask(1)
			gets(c, image.Rect(0, 0, 200, 64), image.Rect(0, 64, 200, 100))
		}
		p := flat(200, 100, 1)
		p.Pixels[0], p.Pixels[len(p.Pixels)-2] = 9, 9
		f.show(p)
		first, last := image.Rect(0, 0, 64, 64), image.Rect(192, 64, 200, 100)
		a.ask(1)
		gets(a, first, last)
		b.send([]byte{3, 1}, []uint16{0, 0, 10, 10})
		gets(b, first)
		b.ask(1)
		gets(b, last)
		b.shows(p)
		b.send([]byte{3, 0}, []uint16{199, 99, 65535, 65535})
		gets(b, last)
		b.send([]byte{3, 0}, []uint16{500, 500, 1, 1})
		gets(b)
	})
}

func TestSizeChanges(t *testing.T) {
	bubble(t, Picture{}, func(t *testing.T, s *Server, f *fake) {
		c, old := connect(t, s, 16, -223), connect(t, s)
		c.ask(0)
		c.update()
		c.shows(flat(800, 600, 0))
		for _, p := range []Picture{motley(130, 70, 1), motley(MaxSide, 1, 2), flat(1, 1, 7)} {
			f.show(p)
			for range 2 {
				c.ask(1)
				c.update()
			}
			c.shows(p)
		}
		old.ask(1)
		old.dropped()
	})
}

func TestUnsoundPictures(t *testing.T) {
	few := make([]byte, 399)
	for _, p := range []Picture{{10, 10, 40, few}, {10, 2, 39, few}, {10, 0, 40, few}, {-1, 1, 40, few}, {10, 2, -40, few}, {1, 5, 1 << 62, few}, flat(MaxSide+1, 1, 1), flat(1, MaxSide+1, 1)} {
		bubble(t, p, func(t *testing.T, s *Server, _ *fake) {
			if c := connect(t, s); c.size != image.Pt(800, 600) {
				t.Errorf("%dx%d by %d is shown as %v", p.Width, p.Height, p.Stride, c.size)
			}
		})
	}
}

// TestStalledViewer: one that takes nothing doesn't hold up another, and is dropped.
func TestStalledViewer(t *testing.T) {
	bubble(t, flat(10, 10, 1), func(t *testing.T, s *Server, f *fake) {
		stalled, c := connect(t, s), connect(t, s)
		began := time.Now()
		for grey := range byte(3) {
			f.show(flat(10, 10, grey))
			stalled.ask(0)
			c.ask(1)
			c.update()
			c.shows(flat(10, 10, grey))
		}
		if d := time.Since(began); d > time.Second {
			t.Errorf("three pictures took %v", d)
		}
		time.Sleep(stallLimit + time.Second)
		stalled.dropped()
	})
}

func TestCloseWaitsForLook(t *testing.T) {
	bubble(t, flat(10, 10, 1), func(t *testing.T, s *Server, f *fake) {
		f.onPicture = func() { time.Sleep(time.Hour) }
		greet(t, pipe(s))
		synctest.Wait()
		began := time.Now()
		if s.Close(); time.Since(began) != time.Hour {
			t.Error("Close has returned while the picture was read")
		}
	})
}

// BenchmarkPicture is a look and an update of 1024x768 in which nothing has changed, or all.
func BenchmarkPicture(b *testing.B) {
	for name, second := range map[string]uint64{"still": 0, "moving": 1} {
		b.Run(name, func(b *testing.B) {
			pictures := []Picture{motley(1024, 768, 0), motley(1024, 768, second)}
			var sh shadow
			var c canvas
			w := wish{request: request{asked: true, area: image.Rect(0, 0, 1024, 768)}, encodings: encodings{zrle: true}}
			w.format, _ = parseFormat(nativeFormat)
			for i := 0; b.Loop(); i++ {
				sh.look(pictures[i%2])
				c.next(&sh, w, "")
			}
		})
	}
}
