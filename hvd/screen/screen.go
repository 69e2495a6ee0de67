// Package screen shows a guest's picture to VNC viewers, and gives it their keys and their pointer.
//
// # Place
//
// hvd/vmproc listens with a Server while its guest runs on this host. hvd/daemon joins the socket to users of its API
// ("Upgrade: rfb"), whose token or session is all the protection there is. It imports nothing of ours.
//
// # Protocol
//
// RFB 3.8 (RFC 6143), also for viewers of 3.3 and 3.7, with the security type None. The encodings are Raw and ZRLE, the
// pseudo-encodings DesktopSize and QEMU Extended Key Event. Pixels have 8, 16 or 32 bits; a viewer that wants a colour map gets a
// fixed one. All viewers share the screen, whatever they ask for. Their clipboards are skipped, and never typed.
//
// # The output rule
//
// A picture is an output like a packet: nobody may see what a failover could take back. One goroutine, the painter, does this
// while a viewer waits for an update:
//
//	copy what has changed into the shadow -> Guest.Barrier -> encode from the shadow -> pause
//
// What was copied before the barrier was drawn before it. The picture's size is treated alike. A look that finds no change needs no
// barrier, and while no viewer waits there is no look and no timer.
//
// # Limits
//
// MaxViewers and MaxSide. A viewer is dropped if it breaks the protocol, if it takes no bytes or the guest none of its keys for a
// minute, and if the picture changes its size and the viewer doesn't know DesktopSize.
package screen

import (
	"context"
	"net"
	"os"
	"runtime"
	"sync"
	"time"
)

const (
	// MaxViewers is how many viewers there may be. More are told so, and closed.
	MaxViewers = 8
	// MaxSide is the greatest width and height of a picture, in pixels. A greater one is shown as none.
	MaxSide = 4096
)

// Picture is what a guest shows. One whose Pixels are too few for its size is shown as none: a black one of 800x600.
type Picture struct {
	Width, Height int // in pixels; Width 0: the guest shows nothing yet
	Stride        int // bytes from a line to the next
	// Pixels has four bytes for each: blue, green, red, and one that means nothing. It is the guest's memory, which changes
	// while it is read. It must stay readable until Server.Close has returned.
	Pixels []byte
}

// Guest is the machine behind a screen. Its methods are called from several goroutines, and return when ctx ends. An error
// drops the viewers that it concerns.
type Guest interface {
	// Picture is what the guest shows now. It is cheap.
	Picture() Picture
	// Barrier returns once all that the guest did up to now may leave the host.
	Barrier(ctx context.Context) error
	// Key presses or releases a key, and waits while the keyboard is full. code is the make code of the PC's scan code set 1,
	// with bit 7 for the prefix E0. Releasing code 0 lets go of all keys and buttons.
	Key(ctx context.Context, code uint8, down bool) error
	// Point moves the pointer; x and y go from 0 to 32767 across the picture. The bits of buttons are, from the lowest: left,
	// middle, right, wheel up, wheel down.
	Point(ctx context.Context, x, y uint16, buttons uint8) error
}

// Server serves a guest's screen to viewers on a Unix socket.
type Server struct {
	name   string
	guest  Guest
	rest   float64 // restFactor
	ctx    context.Context
	cancel context.CancelFunc
	all    sync.WaitGroup
	wake   chan struct{} // tells the painter that a viewer has come, gone, or wants something

	mu      sync.Mutex
	viewers map[*viewer]bool
}

// New returns a server that has no socket yet. Viewers show name as their title.
func New(name string, g Guest) *Server {
	s := &Server{name: name, guest: g, rest: restFactor(runtime.NumCPU()), wake: make(chan struct{}, 1), viewers: map[*viewer]bool{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Listen serves on a socket at path, in place of one that is there, until Close. It is called once at most, and fails with
// net.ErrClosed after Close.
func (s *Server) Listen(path string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return net.ErrClosed
	}
	if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
		return err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return err
	}
	s.start(l)
	return nil
}

// Serve is Listen for a socket that is there. It doesn't wait.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		l.Close()
		return net.ErrClosed
	}
	s.start(l)
	return nil
}

// start serves on l until Close.
func (s *Server) start(l net.Listener) {
	s.all.Go(s.paint)
	s.all.Go(func() {
		<-s.ctx.Done()
		l.Close()
	})
	s.all.Go(func() {
		for {
			conn, err := l.Accept()
			if err == nil {
				s.all.Go(func() { s.serve(conn) })
			} else if !s.pause(time.Second) { // such as no file descriptor for now
				return
			}
		}
	})
}

// Close drops all viewers and removes the socket. When it returns, nothing reads Pixels or calls the Guest any more. Keys that
// viewers hold stay down: whoever goes on with the guest lets go of them.
func (s *Server) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.all.Wait()
}

// pause waits for d, and says whether the server is still open.
func (s *Server) pause(d time.Duration) bool {
	select {
	case <-s.ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// change does something to what s.mu guards, and has the painter see it.
func (s *Server) change(do func()) {
	s.mu.Lock()
	do()
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}
