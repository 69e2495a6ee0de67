package modelguest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"
)

// Station is a place on the network.
type Station struct {
	MAC [6]byte
	IP  [4]byte
}

// Clients is a station that connects to model guests.
type Clients struct {
	self     Station
	send     func(frame []byte)
	sessions sync.Map // by their IDs: chan datagram
}

// NewClients makes a station that sends frames by send. Receive takes those that it gets.
func NewClients(self Station, send func(frame []byte)) *Clients {
	return &Clients{self: self, send: send}
}

// Receive takes a frame from the network, and may keep it.
func (c *Clients) Receive(frame []byte) {
	d, ok := parse(frame)
	if replies, known := c.sessions.Load(d.session); ok && known {
		select {
		case replies.(chan datagram) <- d:
		default: // the request is repeated
		}
	}
}

// Repeat is after how long a request is sent again at first, and so the resolution of an outage.
const Repeat = 25 * time.Millisecond

// Pace returns when a request is sent again that has waited so long already.
type Pace func(waited time.Duration) time.Duration

// Eager measures outages. But its frames also wake a host that has overlooked an input.
func Eager(waited time.Duration) time.Duration { return min(max(Repeat, waited/200), time.Second) }

// BackOff repeats a request as Linux's TCP repeats a lone segment on a LAN: by a tail loss probe
// after 0.2 s, and then 0.4, 0.8, 1.7, 3.3 s and so on after it was first sent, up to TCP_RTO_MAX.
func BackOff(waited time.Duration) time.Duration {
	return min(max(waited, 208*time.Millisecond), 2*time.Minute)
}

var errReset = errors.New("the guest doesn't know the session")

// session is the client's end of one.
type session struct {
	*Clients
	pace    Pace
	request datagram
	replies chan datagram
}

// exchange sends the next request until it is answered.
func (s *session) exchange(ctx context.Context, text []byte) ([]byte, error) {
	s.request.text = text
	frame, begun := s.request.frame(), time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-timer.C:
			s.send(frame)
			timer.Reset(s.pace(time.Since(begun)))
		case d := <-s.replies:
			switch {
			case d.number != s.request.number:
			case d.last:
				return nil, errReset
			default:
				s.request.number++
				return d.text, nil
			}
		}
	}
}

func (s *session) close() {
	s.sessions.Delete(s.request.session)
	s.request.last, s.request.text = true, nil
	s.send(s.request.frame())
}

func (c *Clients) newSession(guest Station, pace Pace) *session {
	s := &session{Clients: c, pace: pace, replies: make(chan datagram, 16), request: datagram{
		toMAC: guest.MAC, fromMAC: c.self.MAC, toIP: guest.IP, fromIP: c.self.IP, session: rand.Uint64() | 1,
	}}
	c.sessions.Store(s.request.session, s.replies)
	return s
}

// Probe reports whether a guest answers before ctx ends. It takes none of the guest's sessions.
func (c *Clients) Probe(ctx context.Context, guest Station) bool {
	s := c.newSession(guest, BackOff)
	defer c.sessions.Delete(s.request.session)
	s.request.number++
	_, err := s.exchange(ctx, nil)
	return err == errReset
}

// Dial opens a session with a guest, and returns it as a connection to Redis would look.
func (c *Clients) Dial(ctx context.Context, guest Station, pace Pace) (net.Conn, error) {
	s := c.newSession(guest, pace)
	if _, err := s.exchange(ctx, nil); err != nil {
		s.close()
		return nil, fmt.Errorf("the model guest doesn't answer: %w", err)
	}
	ours, theirs := net.Pipe()
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer s.close()
		defer ours.Close()
		in := bufio.NewReaderSize(ours, 64<<10) // takes a pipeline whole, whose writer reads only then
		for {
			text, err := readCommands(in)
			if err == nil {
				text, err = s.exchange(ctx, text)
			}
			if err == nil {
				_, err = ours.Write(text)
			}
			if err != nil {
				return
			}
		}
	}()
	return conn{theirs, cancel}, nil
}

type conn struct {
	net.Conn
	cancel func()
}

func (c conn) Close() error {
	c.cancel()
	return c.Conn.Close()
}

// readCommands returns the commands that are there as lines. They come as such, or as RESP arrays
// of words without blanks.
func readCommands(in *bufio.Reader) (text []byte, err error) {
	for n := 0; n == 0 || n < maxCommands && in.Buffered() > 0; n++ {
		line, err := in.ReadString('\n')
		if err != nil {
			return nil, err
		}
		var count int
		if _, err := fmt.Sscanf(line, "*%d", &count); err == nil {
			line = ""
		}
		for i := range 2 * count {
			word, err := in.ReadString('\n')
			if err != nil {
				return nil, err
			}
			if i%2 == 1 { // the other lines have the lengths
				line += strings.TrimSpace(word) + " "
			}
		}
		text = append(text, strings.TrimSpace(line)+"\n"...)
	}
	return text, nil
}
