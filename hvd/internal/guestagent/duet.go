package guestagent

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// The port and the longest line of appliance/agent/wire, which describes the protocol.
const duetPort, duetLine = 1024, 64 << 10

// duet is the client of Duet's agent. That thaws by itself when the connection ends, as it does at
// a failover or switchover, so the host has nothing to remember.
type duet struct {
	life   context.Context
	cfg    Config
	limits limits
	heard  atomic.Bool // it has answered before
}

func (*duet) name() string { return Duet }

// session is a connection to the agent.
type session struct {
	net.Conn
	replies *bufio.Reader
}

// connect fails with ErrAbsent unless what listens on the port answers a ping.
func (d *duet) connect(ctx context.Context, limit time.Duration) (session, error) {
	ctx, cancel := within(ctx, limit)
	defer cancel()
	conn, err := d.cfg.Dial(ctx, duetPort)
	if err != nil {
		return session{}, fmt.Errorf("%w: %w", ErrAbsent, err)
	}
	s := session{conn, bufio.NewReaderSize(conn, duetLine)}
	if err := s.call(ctx, limit, `{"execute":"ping"}`, nil); err != nil {
		s.Close()
		return session{}, fmt.Errorf("%w: %w", ErrAbsent, err)
	}
	d.heard.Store(true)
	return s, nil
}

func (s session) call(ctx context.Context, limit time.Duration, request string, out any) error {
	ctx, cancel := within(ctx, limit)
	defer cancel()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	var line []byte
	_, err := io.WriteString(s, request+"\n")
	if err == nil {
		line, err = s.replies.ReadSlice('\n')
	}
	switch {
	case err == nil:
		return parseReply(line, out)
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, bufio.ErrBufferFull):
		return errTooLong
	}
	return errors.New("it has closed the connection")
}

// once makes one request, if there is one, on a connection of its own.
func (d *duet) once(ctx context.Context, request string, out any) error {
	s, err := d.connect(ctx, d.limits.answer)
	if err != nil {
		return err
	}
	defer s.Close()
	if request == "" {
		return nil
	}
	return s.call(ctx, d.limits.answer, request, out)
}

func (d *duet) ping(ctx context.Context) error { return d.once(ctx, "", nil) }

func (d *duet) shutdown(ctx context.Context) error {
	return d.once(ctx, `{"execute":"shutdown","arguments":{"mode":"poweroff"}}`, nil)
}

// DuetPort is the vsock port of Duet's agent.
const DuetPort = duetPort

// Reboot tells Duet's agent to reboot its guest, on a connection to DuetPort.
func Reboot(ctx context.Context, conn net.Conn, limit time.Duration) error {
	s := session{conn, bufio.NewReaderSize(conn, duetLine)}
	return s.call(ctx, limit, `{"execute":"shutdown","arguments":{"mode":"reboot"}}`, nil)
}

func (d *duet) addresses(ctx context.Context) ([]string, error) {
	var info struct{ Addresses []struct{ Address string } }
	err := d.once(ctx, `{"execute":"info"}`, &info)
	var all []string
	for _, a := range info.Addresses {
		all = append(all, a.Address)
	}
	return usable(all), err
}

func (d *duet) freeze(ctx context.Context) (frozen int, thaw func() (int, error), err error) {
	limit := d.limits.answer
	if !d.heard.Load() {
		if limit = d.limits.probe; !d.cfg.HasVsock(ctx) {
			return 0, nil, ErrAbsent
		}
	}
	s, err := d.connect(ctx, limit)
	if err != nil {
		return 0, nil, err
	}
	request := fmt.Sprintf(`{"execute":"freeze","arguments":{"seconds":%d}}`, (d.limits.freeze+d.limits.hold)/time.Second)
	if err := s.call(ctx, d.limits.freeze, request, &frozen); err != nil {
		if s.Close(); unknownCommand(err) {
			err = errors.New("it is too old to freeze file systems; update it, or install qemu-guest-agent")
		}
		return 0, nil, err
	}
	return frozen, func() (thawed int, err error) {
		defer s.Close()
		err = s.call(d.life, d.limits.answer, `{"execute":"thaw"}`, &thawed)
		return thawed, err
	}, nil
}
