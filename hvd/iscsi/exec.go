package iscsi

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// maxIssues limits how often a command is issued anew because connections
	// were lost under it: it may be what kills them.
	maxIssues = 16
	// maxAttentions limits unit attentions and aborts in a row.
	maxAttentions = 16
)

// exec runs a command to its end: it waits for the target while it's busy,
// goes past unit attentions, and issues the command again after a lost
// connection if that is harmless. The task returned has status GOOD; other ends are errors.
func (s *Session) exec(ctx context.Context, cmd command) (*task, error) {
	for _, slots := range s.slotsFor(ctx, cmd) {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return nil, s.named(ctx.Err())
		}
		defer func() { <-slots }()
	}
	t, err := s.run(ctx, cmd)
	if err != nil {
		return t, s.named(err)
	}
	return t, nil
}

// retry remembers what a command went through.
type retry struct {
	issues, attentions int
	pause              time.Duration
	busySince          time.Time
	astray             bool
}

func (s *Session) run(ctx context.Context, cmd command) (*task, error) {
	var r retry
	for {
		c, pinned, err := s.online(ctx)
		if err == nil {
			err = ctx.Err() // a write that its caller has given up must not land late
		}
		if err != nil {
			return nil, err
		}
		cmd.ahead, cmd.urgent, cmd.inOrder = pinned, isUrgent(ctx), s.inOrder.Load()
		if len(cmd.out) > 0 {
			s.wrote.Store(true)
		}
		t, err := c.do(ctx, cmd)
		if err == nil {
			s.count(t)
		}
		switch {
		case err == nil && t.status == statusGood:
			return t, nil
		case err == nil && !pinned && s.moved(c, t):
			if r.issues++; r.issues >= maxIssues {
				return t, t.failure()
			}
		case err == nil:
			if err := s.again(ctx, t, &r); err != nil {
				return t, err
			}
		case errors.Is(err, errLost):
			if t.sent && cmd.once {
				return t, fmt.Errorf("%s: %w (%w)", cmd.op, ErrUnknownOutcome, err)
			}
			if r.issues++; pinned || r.issues >= maxIssues {
				return t, fmt.Errorf("%s: %w", cmd.op, err)
			}
		default: // ctx
			if t.sent && len(cmd.out) > 0 {
				err = fmt.Errorf("%w (%w)", ErrUnknownOutcome, err)
			}
			return t, fmt.Errorf("%s: %w", cmd.op, err)
		}
	}
}

// moved says that the unit can't be reached any more by a connection, which ends.
func (s *Session) moved(c *conn, t *task) bool {
	switch {
	case t.status != statusCheckCondition:
		return false
	case t.sense.noUnit():
		return true // see conn.finish
	case s.leaves(t.sense):
		c.fail(errors.New("portal is on standby"))
		return true
	}
	return false
}

// leaves says that there is another portal to try instead of waiting at one whose controller doesn't serve the unit.
func (s *Session) leaves(x Sense) bool { return s.cfg.Second != "" && x.standby() }

// again decides about a command that the target didn't do. A nil error means
// to issue it again, after the pause that it has taken.
func (s *Session) again(ctx context.Context, t *task, r *retry) error {
	failed := t.failure()
	attention := t.status == statusCheckCondition && t.sense.Key == senseUnitAttention
	aborted := t.status == statusTaskAborted || t.status == statusCheckCondition && t.sense.Key == senseAborted
	busy := t.status == statusBusy || t.status == statusTaskSetFull ||
		t.status == statusCheckCondition && t.sense.becomingReady() && !s.leaves(t.sense)
	switch {
	case t.sense.astray() && !t.probe && !r.astray: // it goes out when it's known what is there
		r.astray = true
		return nil
	case attention, aborted && !t.once:
		// With a unit attention, the command was not executed (SAM-5, section
		// 5.14).
		if r.attentions++; r.attentions > maxAttentions {
			return failed
		}
		return nil
	case busy:
		now := time.Now()
		if r.busySince.IsZero() {
			r.busySince = now
		}
		if now.Sub(r.busySince) > 3*s.cfg.Timeout {
			return failed
		}
		r.pause = min(max(2*r.pause, 2*time.Millisecond), 200*time.Millisecond)
		timer := time.NewTimer(r.pause)
		defer timer.Stop()
		select {
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("%w (%w)", failed, ctx.Err())
		}
	}
	return failed
}

// look asks the unit behind a new connection for what it is.
func (s *Session) look(ctx context.Context, c *conn) (u unit, err error) {
	ctx = withConn(ctx, c)
	// The first commands of a session get its unit attentions.
	if _, err := s.run(ctx, command{op: "TEST UNIT READY"}); err != nil {
		return u, err
	}
	c.certain()
	b, err := s.ask(ctx, "INQUIRY", cdbInquiry(false, 0, 96), 96)
	if err != nil {
		return u, err
	}
	if u.inquiry, err = parseInquiry(b); err != nil {
		return u, err
	}
	for _, v := range []struct {
		page byte
		take func(body []byte)
	}{
		{pageSerial, func(body []byte) { u.inquiry.Serial = ascii(body) }},
		{0xb0, func(body []byte) { u.limits = parseBlockLimits(body) }},
		{0xb2, func(body []byte) { // LBPU, LBPWS and LBPRZ (SBC-3 section 6.5.4)
			if len(body) >= 2 {
				u.unmap, u.unmapSame, u.zeroes = body[1]&0x80 != 0, body[1]&0x40 != 0, body[1]&0x04 != 0
			}
		}},
	} {
		body, err := s.vital(ctx, v.page)
		if errors.Is(err, errLost) {
			return u, err
		}
		if err == nil { // else the target lacks the page
			v.take(body)
		}
	}
	u.capacity, err = s.capacity(ctx)
	return u, err
}

// capacity asks the unit for its size.
func (s *Session) capacity(ctx context.Context) (capacity, error) {
	b, err := s.ask(ctx, "READ CAPACITY(16)", cdbReadCapacity16(), 32)
	if err == nil {
		return parseCapacity16(b)
	}
	if !errors.Is(err, ErrUnsupported) {
		return capacity{}, err
	}
	b, err = s.ask(ctx, "READ CAPACITY(10)", cdb{scsiReadCapacity10}, 8)
	if err != nil {
		return capacity{}, err
	}
	return parseCapacity10(b)
}

// errChanged ends a connection: the next login finds out whether it's still the same unit.
var errChanged = errors.New("logical unit's capacity changed, or it is another one")

// lookAgain takes over the size of a unit that grew. If it did anything else, the connection in ctx has to end.
func (s *Session) lookAgain(ctx context.Context) error {
	serial, _ := s.vital(ctx, pageSerial) // a target that lacks the page has no serial number
	before := s.blocks.Load()
	size, err := s.capacity(ctx)
	if err != nil || ascii(serial) != s.unit.inquiry.Serial || !s.grow(before, size) {
		return errChanged
	}
	return nil
}

// grow takes over a size, unless the unit lost blocks or has others. before is how many it had when the size was asked for: somebody else
// may have seen it grow since.
func (s *Session) grow(before uint64, size capacity) bool {
	if size.blockSize != s.unit.blockSize || size.blocks < before {
		return false
	}
	for {
		now := s.blocks.Load()
		if size.blocks <= now || s.blocks.CompareAndSwap(now, size.blocks) {
			return true
		}
	}
}

// Measure asks the unit for its size, which Capacity returns from then on. Many targets don't tell when it grows, Linux's
// for one. Who writes where the end of the unit matters has to know it, or takes another host's blocks for free ones.
func (s *Session) Measure(ctx context.Context) error {
	before := s.blocks.Load()
	size, err := s.capacity(ctx)
	if err != nil {
		return s.named(err)
	}
	if !s.grow(before, size) {
		s.Relogin(errChanged)
		return s.named(errChanged)
	}
	return nil
}

// pageSerial is the page of vital product data with the unit's serial number.
const pageSerial = 0x80

// vital reads a page of vital product data.
func (s *Session) vital(ctx context.Context, page byte) ([]byte, error) {
	b, err := s.ask(ctx, "INQUIRY", cdbInquiry(true, page, 255), 255)
	if err != nil {
		return nil, err
	}
	return vitalPage(page, b)
}

// ask runs a command that answers with up to n bytes.
func (s *Session) ask(ctx context.Context, op string, c cdb, n int) ([]byte, error) {
	p := make([]byte, n)
	t, err := s.run(ctx, command{op: op, cdb: c, in: p, short: true})
	if err != nil {
		return nil, err
	}
	return p[:t.got], nil
}
