package iscsi

import (
	"context"
	"fmt"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// watchEvery is how often a connection is looked at when there is another portal.
	watchEvery = 150 * time.Millisecond
	// deadPath is how long the network may acknowledge nothing before the other portal is asked. By then TCP has sent twice what was lost.
	deadPath = 400 * time.Millisecond
	// opinionLimit is how long the other portal may take to answer a call.
	opinionLimit = 300 * time.Millisecond
)

// keepAlive has TCP ask for acknowledgements while nothing is sent, as a target that is busy gets no second ping. keepLoop decides when to give
// up, so the kernel tries as often as it can.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 127}

// pathState is what TCP knows of a connection. The target's computer acknowledges what it gets also while the target is busy:
// Linux's reads nothing during a flush. That tells a slow target from a cable that was pulled.
type pathState struct {
	waits bool   // something that was sent isn't acknowledged
	acked uint64 // bytes that are
}

// observed is a connection that knows its own pathState, as those of tests do.
type observed interface{ pathState() pathState }

// path judges the network between initiator and target. Times count from conn.begun.
type path struct {
	state func() (pathState, error) // nil: nobody knows
	acked uint64                    // bytes, when it was looked at last
	clear time.Duration             // when nothing was waited for, or something got through
}

func newPath(nc net.Conn) path {
	switch nc := nc.(type) {
	case observed:
		return path{state: func() (pathState, error) { return nc.pathState(), nil }}
	case *Passage:
		return path{state: func() (pathState, error) {
			p, err := nc.Path()
			return pathState{p.Waits, p.Acked}, err
		}}
	case *net.TCPConn:
		if raw, err := nc.SyscallConn(); err == nil {
			return path{state: func() (state pathState, err error) {
				e := raw.Control(func(fd uintptr) { state, err = tcpState(int(fd)) })
				if err == nil {
					err = e
				}
				return state, err
			}}
		}
	}
	return path{}
}

// tcpState asks the kernel. Probes are sent where the target's computer has no room for more data, and by keepAlive.
func tcpState(fd int) (pathState, error) {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return pathState{}, err
	}
	return pathState{waits: info.Unacked > 0 || info.Probes > 0, acked: info.Bytes_acked}, nil
}

// quiet returns for how long the network has acknowledged nothing of what was sent. known is false where that can't be seen. The newest PDU came
// at received.
func (p *path) quiet(now, received time.Duration) (quiet time.Duration, known bool) {
	if p.state == nil {
		return 0, false
	}
	state, err := p.state()
	if err != nil {
		return 0, false
	}
	if !state.waits || state.acked != p.acked {
		p.clear = now
	}
	p.clear, p.acked = max(p.clear, received), state.acked
	return now - p.clear, true
}

// caller returns a function that finds out whether a portal can be reached, or nil if the target has one portal only.
func (cfg Config) caller(portal int) func(ctx context.Context) error {
	if cfg.Second == "" {
		return nil
	}
	return func(ctx context.Context) error { return cfg.reach(ctx, cfg.portals()[portal]) }
}

// reach fails unless a portal takes a connection.
func (cfg Config) reach(ctx context.Context, portal string) error {
	if cfg.Entrance != nil {
		return cfg.Entrance.Reach(ctx, portal)
	}
	nc, err := cfg.Dial(ctx, "tcp", portal)
	if err == nil {
		nc.Close()
	}
	return err
}

// elsewhere says whether the other portal is of another portal group: then it belongs to another controller of an array, which may work while
// this one hangs. It asks once in each silence of the target; received is when that began.
func (c *conn) elsewhere(received time.Duration) bool {
	if c.apart == nil || c.asked == received {
		return false
	}
	c.asked = received
	ctx, cancel := c.within(c.timeout)
	defer cancel()
	return c.apart(ctx)
}

// within limits the time for a question to the other portal. The question ends with the connection, since the next login waits for it.
func (c *conn) within(limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	go func() {
		select {
		case <-c.dead:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// bypass says why to leave the connection for the other portal: nothing gets through here, and the other portal answers. If neither answers, the target
// has stopped or the whole network is down, and a login would only cost time.
func (c *conn) bypass(quiet time.Duration) error {
	if c.other == nil || quiet < deadPath {
		return nil
	}
	ctx, cancel := c.within(opinionLimit)
	defer cancel()
	if c.other(ctx) != nil {
		return nil
	}
	if quiet, known := c.path.quiet(time.Since(c.begun), time.Duration(c.lastReceived.Load())); !known || quiet < deadPath {
		return nil
	}
	return fmt.Errorf("nothing has got through for %v, and the other portal answers", quiet.Round(10*time.Millisecond))
}
