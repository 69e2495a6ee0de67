package iscsi

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Session is a logged-in session with one logical unit. All methods may be
// called concurrently.
type Session struct {
	cfg        Config
	slots      chan struct{} // one per command
	writeSlots chan struct{} // and one of these if it sends data

	noPersist atomic.Bool   // the target can't keep registrations without power
	blocks    atomic.Uint64 // of the unit; it may grow
	wrote     atomic.Bool   // data have gone to the target
	spans     atomic.Bool   // registrations in several portal groups were seen
	otherType atomic.Bool   // a reservation of another type was seen
	apart     atomic.Bool   // the target tells a port's registrations by portal group

	noLBAStatus atomic.Bool // the target has no GET LBA STATUS
	noWriteSame atomic.Bool // the target has no WRITE SAME(16)
	inOrder     atomic.Bool // the target is istgt; see lapse

	unsettled sync.Map // its keys are the ports whose last Fence ended with errUnsettled

	flushes               flushes
	failedFlushes, served atomic.Uint64

	mu      sync.Mutex
	cur     *conn         // nil while offline
	change  chan struct{} // closed when cur or final changes
	offline time.Time     // since when
	lastErr error         // why
	final   error         // the session is over
	unit    unit
	logins  uint64
	portal  int // index in cfg.portals of the last login
	home    int // that of the last login by which commands went
	group   int // its portal group

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// unit is what is known of the logical unit. Its number of blocks is that of the
// last login.
type unit struct {
	capacity
	inquiry   Inquiry
	limits    blockLimits
	unmap     bool // it gives blocks back to the target's pool
	zeroes    bool // as capacity's
	unmapSame bool // WRITE SAME(16) gives blocks back, too
}

// Dial logs in and looks at the logical unit. It tries each portal once. Errors
// name the volume and what is wrong in one line.
func Dial(ctx context.Context, cfg Config) (*Session, error) {
	cfg, err := cfg.complete()
	if err != nil {
		return nil, err
	}
	cfg.writeErrors = new(atomic.Uint64)
	s := &Session{cfg: cfg, change: make(chan struct{})}
	s.slots, s.writeSlots = make(chan struct{}, maxInFlight), make(chan struct{}, maxWrites)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	c, u, err := s.login(ctx, 0)
	if err != nil && cfg.Second != "" {
		first := err
		if c, u, err = s.login(ctx, 1); err != nil {
			err = fmt.Errorf("%w; and by its second portal %s: %w", first, cfg.Second, err)
		}
	}
	if err != nil {
		s.cancel()
		return nil, s.named(err)
	}
	s.cur, s.unit, s.logins, s.home, s.group = c, u, 1, s.portal, c.p.portalGroup
	s.blocks.Store(u.blocks)
	c.trust(s.lookAgain)
	s.wg.Add(1)
	go func() { defer s.wg.Done(); s.supervise(c) }()
	return s, nil
}

// named puts the volume's name before an error.
func (s *Session) named(err error) error {
	return fmt.Errorf("volume %s %s: %w", s.cfg.Portal, s.cfg.Target, err)
}

// login connects to one of the portals and looks at the unit.
func (s *Session) login(ctx context.Context, portal int) (*conn, unit, error) {
	st, err := connect(ctx, s.cfg, s.cfg.portals()[portal], false)
	if err != nil {
		return nil, unit{}, err
	}
	s.mu.Lock()
	s.portal = portal
	s.mu.Unlock()
	c := newConn(st, s.cfg, portal)
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()
	u, err := s.look(ctx, c)
	if err != nil {
		c.close(0)
		return nil, unit{}, err
	}
	return c, u, nil
}

// supervise logs in again whenever the connection is lost, until Close.
func (s *Session) supervise(c *conn) {
	for {
		select {
		case <-c.dead:
		case <-s.ctx.Done():
			c.close(time.Second)
			return
		}
		c.close(0)
		s.dropped(c)
		if c = s.reconnect(); c == nil {
			return
		}
	}
}

// dropped notes that a connection is gone.
func (s *Session) dropped(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cur != c {
		return
	}
	s.cur, s.offline, s.lastErr = nil, time.Now(), c.err
	s.signal()
}

// signal wakes those who wait for a change; s.mu is held.
func (s *Session) signal() {
	close(s.change)
	s.change = make(chan struct{})
}

// reconnect tries until it works (new connection) or the session is over (nil).
func (s *Session) reconnect() *conn {
	s.mu.Lock()
	since, why := s.offline, s.lastErr
	s.mu.Unlock()
	s.cfg.Notify(s.named(why).Error())
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		c, err := s.resume()
		if err == nil {
			s.cfg.Notify(fmt.Sprintf("volume %s %s: back after %v", s.usedPortal(), s.cfg.Target, time.Since(since).Round(time.Millisecond)))
			return c
		}
		s.mu.Lock()
		if s.lastErr = err; errors.Is(err, ErrReplaced) {
			s.signal() // who waits hears of it at once
		}
		s.mu.Unlock()
		if errors.Is(err, ErrFenced) || errors.Is(err, ErrReservationConflict) {
			s.end(err)
			s.cfg.Notify(s.named(err).Error())
			return nil
		}
		// up to 25 % more, so that many sessions don't come back in step
		timer := time.NewTimer(pause + time.Duration(rand.Int64N(int64(pause/4))))
		select {
		case <-timer.C:
		case <-s.ctx.Done():
			timer.Stop()
			return nil
		}
	}
}

// usedPortal is the portal of the last login.
func (s *Session) usedPortal() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg.portals()[s.portal]
}

// resume logs in once, to the portals in turn, beginning with the one that
// wasn't used last, and lets OnReconnect decide.
func (s *Session) resume() (*conn, error) {
	portals := s.cfg.portals()
	s.mu.Lock()
	next := s.portal + 1
	s.mu.Unlock()
	var (
		c   *conn
		u   unit
		err error
	)
	for i := range portals {
		k := (next + i) % len(portals)
		var e error
		if c, u, e = s.login(s.ctx, k); e == nil {
			err = nil
			break
		}
		if len(portals) > 1 {
			e = fmt.Errorf("%s: %w", portals[k], e)
		}
		if err == nil {
			err = e
		} else {
			err = fmt.Errorf("%w; %w", err, e)
		}
	}
	if err != nil {
		return nil, err
	}
	old := s.unit
	blocks := s.blocks.Load()
	switch {
	case u.blockSize != old.blockSize || u.blocks < blocks:
		err = fmt.Errorf("%w (%d blocks of %d bytes instead of %d of %d)", ErrReplaced, u.blocks, u.blockSize, blocks, old.blockSize)
	case u.inquiry.Serial == "" && old.inquiry.Serial != "":
		// As long as a unit isn't ready, it may fill in blanks (SPC-4, section 6.6.1).
		err = errors.New("logical unit doesn't tell its serial number")
	case u.inquiry.Serial != old.inquiry.Serial:
		err = fmt.Errorf("%w (serial number %q instead of %q)", ErrReplaced, u.inquiry.Serial, old.inquiry.Serial)
	default:
		err = s.rejoin(c)
	}
	if err != nil {
		c.close(0)
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.final != nil {
		go c.close(0)
		return nil, s.final
	}
	s.cur, s.lastErr, s.home, s.group = c, nil, s.portal, c.p.portalGroup
	s.blocks.Store(u.blocks)
	c.trust(s.lookAgain)
	s.logins++
	s.signal()
	return c, nil
}

// end makes the session's end known.
func (s *Session) end(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.final == nil {
		s.final = err
		s.cur = nil
		s.signal()
	}
}

// Relogin ends the connection, and with it what the target has of its commands. The next login follows by itself, where
// Config.OnReconnect decides whether they are issued again.
func (s *Session) Relogin(why error) {
	s.mu.Lock()
	c := s.cur
	s.mu.Unlock()
	if c != nil {
		c.fail(why)
	}
}

// Close logs out and fails all commands that still wait with ErrClosed. It
// waits at most about a second.
func (s *Session) Close() error {
	s.end(ErrClosed)
	s.cancel()
	s.wg.Wait()
	return nil
}

// Logins counts logins, the first one included.
func (s *Session) Logins() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.logins
}

// endedError is why a session is over; it is ErrClosed, too.
type endedError struct{ error }

func (e endedError) Unwrap() error     { return e.error }
func (e endedError) Is(err error) bool { return err == ErrClosed }

// Err tells why the session is offline or closed; nil when it's online. It wraps ErrClosed where the session doesn't come back by itself.
func (s *Session) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.final != nil:
		return s.named(endedError{s.final})
	case s.cur == nil:
		return s.named(s.lastErr)
	}
	return nil
}

// connKey is the context key under which OnReconnect's context carries the
// connection that isn't the session's yet.
type connKey struct{}

func withConn(ctx context.Context, c *conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// online returns the connection to use, and waits for one if need be. pinned
// means that it came with ctx, and that there is no other.
func (s *Session) online(ctx context.Context) (c *conn, pinned bool, err error) {
	if c, ok := ctx.Value(connKey{}).(*conn); ok {
		return c, true, nil
	}
	for {
		s.mu.Lock()
		c, change, final, since, why := s.cur, s.change, s.final, s.offline, s.lastErr
		s.mu.Unlock()
		if final != nil {
			return nil, false, final
		}
		if c != nil {
			select {
			case <-c.dead:
				s.dropped(c)
				continue
			default:
				return c, false, nil
			}
		}
		if errors.Is(why, ErrReplaced) {
			return nil, false, why
		}
		left := s.cfg.MaxOffline - time.Since(since)
		if left <= 0 {
			// No duration: the status shows this text throughout, and each change of it is logged.
			return nil, false, fmt.Errorf("%w (%w)", ErrOffline, why)
		}
		timer := time.NewTimer(left)
		select {
		case <-change:
		case <-timer.C:
		case <-ctx.Done():
			err = ctx.Err()
		}
		timer.Stop()
		if err != nil {
			return nil, false, err
		}
	}
}
