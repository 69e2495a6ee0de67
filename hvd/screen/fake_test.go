package screen

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
)

// fake is a guest. Its hooks run within the methods that they are named after.
type fake struct {
	mu              sync.Mutex
	picture         Picture
	looks, barriers int
	got             []string
	onPicture       func()
	onBarrier       func(ctx context.Context) error
	onKey           func(ctx context.Context) error
}

func (f *fake) with(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fake) Picture() (p Picture) {
	var hook func()
	f.with(func() { f.looks, p, hook = f.looks+1, f.picture, f.onPicture })
	if hook != nil {
		hook()
	}
	return p
}

func (f *fake) Barrier(ctx context.Context) error {
	var hook func(context.Context) error
	f.with(func() { f.barriers, hook = f.barriers+1, f.onBarrier })
	if hook != nil {
		return hook(ctx)
	}
	return nil
}

func (f *fake) Key(ctx context.Context, code uint8, down bool) error {
	if f.onKey != nil {
		if err := f.onKey(ctx); err != nil {
			return err
		}
	}
	f.with(func() {
		f.got = append(f.got, fmt.Sprintf("%s%02x", map[bool]string{true: "+", false: "-"}[down], code))
	})
	return nil
}

func (f *fake) Point(_ context.Context, x, y uint16, buttons uint8) error {
	f.with(func() { f.got = append(f.got, fmt.Sprintf("%d,%d:%d", x, y, buttons)) })
	return nil
}

// counts returns the looks and barriers since the last time, once all is at rest.
func (f *fake) counts() (looks, barriers int) {
	synctest.Wait()
	f.with(func() { looks, barriers, f.looks, f.barriers = f.looks, f.barriers, 0, 0 })
	return looks, barriers
}

// input is the same for keys and movements.
func (f *fake) input() (got string) {
	synctest.Wait()
	f.with(func() { got, f.got = strings.Join(f.got, " "), nil })
	return got
}

// show has the guest show another picture.
func (f *fake) show(p Picture) { f.with(func() { f.picture = p }) }

// flat is a picture of one grey.
func flat(width, height int, grey byte) Picture {
	p := Picture{width, height, 4 * width, make([]byte, 4*width*height)}
	fill(p, grey)
	return p
}

func fill(p Picture, grey byte) {
	for i := range p.Pixels {
		p.Pixels[i] = grey
	}
}

// motley is a picture with gaps between its lines, whose tiles differ in their number of colours and the length of their runs.
func motley(width, height int, seed uint64) Picture {
	r := rand.New(rand.NewPCG(seed, 0))
	p := Picture{width, height, 4*width + 12, make([]byte, (4*width+12)*height)}
	kinds := [][2]int{{1, 1}, {2, 1}, {3, 1}, {4, 1}, {5, 1}, {16, 1}, {17, 1}, {40, 9}, {3, 255}, {3, 256}, {2, 511}, {4096, 1}}
	for y := range height {
		for x := range width {
			kind := kinds[(x/64+y/64*5+int(seed))%len(kinds)]
			c := uint32((y%64*64+x%64)/kind[1]%kind[0]+1) * 0x9e3779b1 >> 8
			copy(p.Pixels[y*p.Stride+4*x:], []byte{byte(c), byte(c >> 8), byte(c >> 16), byte(r.Uint32())})
		}
	}
	return p
}

// bubble runs a test with a server on a clock of its own.
func bubble(t *testing.T, p Picture, test func(t *testing.T, s *Server, f *fake)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{picture: p}
		s := New("db", f)
		s.all.Go(s.paint)
		defer s.Close()
		test(t, s, f)
	})
}

// pipe is a new connection to a server.
func pipe(s *Server) net.Conn {
	here, there := net.Pipe()
	s.all.Go(func() { s.serve(there) })
	return here
}
