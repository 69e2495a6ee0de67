package iscsi

import (
	"context"
	"net"
	"syscall"

	"github.com/duet-ft/duet/hvd/internal/pdu"
)

// Entrance is the way to the target for a process that has no network and no password. A [Gate] in another process does what it is asked for.
type Entrance interface {
	// Enter logs in. The passage that it returned before ends first.
	Enter(ctx context.Context, l Login) (*Passage, error)
	// Replace logs in and out again, which ends the session of that port. It returns the portal group.
	Replace(ctx context.Context, l Login) (group int, err error)
	// Discover is the function Discover at one of the portals.
	Discover(ctx context.Context, portal, initiator string) ([]Found, error)
	// Reach fails unless one of the portals takes a connection.
	Reach(ctx context.Context, portal string) error
}

// Login says where to log in, and as which port.
type Login struct {
	Portal    string
	Initiator string
	ISID      [6]byte
}

// Terms are what a login has agreed on (RFC 7143, section 13), and the sequence numbers behind it. Sizes are in bytes.
type Terms struct {
	HeaderDigest, DataDigest, ImmediateData bool
	TargetMaxRecv, MaxBurst, FirstBurst     int
	PortalGroup                             int
	CmdSN, ExpStatSN, MaxCmdSN              uint32
}

// Path is what TCP knows of the connection to the target.
type Path struct {
	Waits bool   // something that was sent isn't acknowledged
	Acked uint64 // bytes that are
}

// Passage is a connection through a [Gate] on which the login is over.
type Passage struct {
	*net.UnixConn
	Terms Terms
	// Path asks the gate about its connection to the target.
	Path func() (Path, error)
	// Cut returns when the gate has ended its connection, and has dropped what it hadn't sent.
	Cut func()
}

// Close ends the connection.
func (p *Passage) Close() error {
	p.Cut()
	return p.UnixConn.Close()
}

var _ syscall.Conn = (*Passage)(nil)

func (st *stream) terms() Terms {
	p := st.p
	return Terms{p.headerDigest, p.dataDigest, p.immediateData, p.targetMaxRecv, p.maxBurst, p.firstBurst, p.portalGroup, st.cmdSN, st.expStatSN, st.maxCmdSN}
}

func (cfg Config) loginAt(portal string) Login { return Login{portal, cfg.Initiator, cfg.ISID} }

// enter is connect through cfg.Entrance.
func enter(ctx context.Context, cfg Config, portal string) (*stream, error) {
	p, err := cfg.Entrance.Enter(ctx, cfg.loginAt(portal))
	if err != nil {
		return nil, err
	}
	t := p.Terms
	return &stream{
		nc: p, br: pdu.NewReceiver(p.UnixConn), bw: pdu.NewSender(p.UnixConn),
		framing: framing{t.HeaderDigest, t.DataDigest, ourMaxRecv},
		p:       params{t.HeaderDigest, t.DataDigest, t.ImmediateData, t.TargetMaxRecv, t.MaxBurst, t.FirstBurst, t.PortalGroup},
		cmdSN:   t.CmdSN, expStatSN: t.ExpStatSN, maxCmdSN: t.MaxCmdSN,
	}, nil
}
