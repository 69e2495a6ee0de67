package warden

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/volume"
)

// ErrGone says that the warden has ended.
var ErrGone = errors.New("the VM's warden has ended")

// Client is the jailed process' way to its warden. Its methods may be called concurrently.
type Client struct {
	line
	gone   chan struct{}
	places chan struct{} // one for each call that is under way: the warden still reads a cancel then

	mu      sync.Mutex
	number  uint32
	waiting map[uint32]chan message
}

var (
	_ iscsi.Entrance     = (*Client)(nil)
	_ session.Sockets    = (*Client)(nil)
	_ session.HostSigner = (*Client)(nil)
)

// NewClient talks to the warden at the other end of conn, until one of them closes it.
func NewClient(conn *net.UnixConn) *Client {
	c := &Client{line: line{conn: conn}, gone: make(chan struct{}), places: make(chan struct{}, maxCalls-1), waiting: map[uint32]chan message{}}
	go c.receive()
	return c
}

// Close ends the connection.
func (c *Client) Close() error { return c.conn.Close() }

// Gone is closed when the connection has ended.
func (c *Client) Gone() <-chan struct{} { return c.gone }

func (c *Client) receive() {
	defer close(c.gone)
	for in := (&collector{conn: c.conn}); ; {
		m, err := readMessage(in, maxAnswer)
		if err != nil {
			return
		}
		m.files, in.files = in.files, nil
		c.mu.Lock()
		to := c.waiting[m.number]
		delete(c.waiting, m.number)
		c.mu.Unlock()
		if to != nil {
			to <- m
		}
	}
}

// exchange sends a question and returns its answer. When ctx ends, it has the warden give up, and waits for that: a login must not come late.
func (c *Client) exchange(ctx context.Context, kind byte, body []byte) (message, error) {
	if len(body) > maxQuestion {
		return message{}, fmt.Errorf("a question of %d bytes is too long for the warden", len(body))
	}
	c.places <- struct{}{}
	defer func() { <-c.places }()
	answered := make(chan message, 1)
	c.mu.Lock()
	c.number++
	number := c.number
	c.waiting[number] = answered
	c.mu.Unlock()
	if c.send(message{kind: kind, number: number, body: body}) != nil {
		return message{}, ErrGone
	}
	defer context.AfterFunc(ctx, func() { _ = c.send(message{kind: cancel, number: number}) })() // a warden that is gone needs none
	select {
	case m := <-answered:
		return m, nil
	case <-c.gone:
		return message{}, ErrGone
	}
}

// askFiles makes a call, and returns the descriptors that come with the answer.
func askFiles[Q, A any](ctx context.Context, c *Client, kind call[Q, A], q Q) (a A, _ descriptors, err error) {
	body, err := json.Marshal(q)
	if err != nil {
		return a, nil, err
	}
	m, err := c.exchange(ctx, byte(kind), body)
	if err != nil {
		return a, nil, err
	}
	if m.kind == refusal {
		f := &failure{}
		return a, nil, errors.Join(json.Unmarshal(m.body, f), f)
	}
	if err = json.Unmarshal(m.body, &a); err != nil {
		m.files.close()
		return a, nil, err
	}
	return a, m.files, nil
}

// ask makes a call whose answer has no descriptors.
func ask[Q, A any](ctx context.Context, c *Client, kind call[Q, A], q Q) (A, error) {
	a, _, err := askFiles(ctx, c, kind, q)
	return a, err
}

// errNoRoom says that the kernel has dropped a descriptor on its way.
var errNoRoom = fmt.Errorf("the VM's process can't take a socket: %w", unix.EMFILE)

// askSocket makes a call that is answered with one socket.
func askSocket[Q, A, T any](ctx context.Context, c *Client, kind call[Q, A], q Q, open func(*os.File) (T, error)) (a A, socket T, err error) {
	a, files, err := askFiles(ctx, c, kind, q)
	if err != nil {
		return a, socket, err
	}
	if len(files) != 1 {
		return a, socket, errNoRoom
	}
	socket, err = takeOver(files[0], open)
	return a, socket, err
}

// atOnce is the context of calls that wait for no network.
var atOnce = context.Background()

// Hello returns what the process starts with.
func (c *Client) Hello(ctx context.Context) (Hello, error) { return ask(ctx, c, callHello, none{}) }

// Host has the warden read host.json and the pairing anew.
func (c *Client) Host() (Host, error) { return ask(atOnce, c, callHost, none{}) }

// Now returns what changes while the process runs.
func (c *Client) Now() (Now, error) { return ask(atOnce, c, callNow, none{}) }

// Usage returns what the VM's processes use, without their goroutines.
func (c *Client) Usage() (Usage, error) { return ask(atOnce, c, callUsage, none{}) }

// SaveRecord is vmsock.SaveRecord.
func (c *Client) SaveRecord(r api.GuestRecord) error {
	_, err := ask(atOnce, c, callRecord, r)
	return err
}

// Listen returns the socket on which the daemon asks.
func (c *Client) Listen() (net.Listener, error) {
	_, l, err := askSocket(atOnce, c, callListen, none{}, net.FileListener)
	return l, err
}

// DialVsock connects to the process' own vsock.sock.
func (c *Client) DialVsock(ctx context.Context) (net.Conn, error) {
	_, conn, err := askSocket(ctx, c, callVsock, none{}, net.FileConn)
	return conn, err
}

// Knock connects to a TCP port on the guests' network, and sends nothing.
func (c *Client) Knock(ctx context.Context, at netip.AddrPort) error {
	_, err := ask(ctx, c, callKnock, at)
	return err
}

// OpenCounter is kvm.OpenCounter.
func (c *Client) OpenCounter(config uint64) (*kvm.EventCounter, error) {
	_, files, err := askFiles(atOnce, c, callCounter, counter{config, unix.Gettid()})
	if err != nil {
		return nil, err
	}
	if len(files) != 1 {
		return nil, errNoRoom
	}
	return kvm.CounterOf(files[0])
}

// Live is what a guest needs that goes live. A part is nil where its error isn't.
type Live struct {
	// Frames carries one Ethernet frame in each read and write. The VM's tap goes when it is closed.
	Frames                 net.Conn
	Vsock, Console, Screen net.Listener

	FramesErr, VsockErr, ConsoleErr, ScreenErr error
	// Small says why large packets are lost; empty: they aren't.
	Small string
}

// KeepTap returns when ctx or the warden has ended.
//
// Deprecated: OpenTap and TakeOver save a failover the time to make a tap.
func (c *Client) KeepTap(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-c.gone:
	}
}

// OpenTap puts a secondary on the network. The socket is like Live.Frames.
func (c *Client) OpenTap(offloads bool) (net.Conn, error) {
	_, conn, err := askSocket(atOnce, c, callOpenTap, offloads, net.FileConn)
	return conn, err
}

// GoLive opens the network and the sockets of a guest, in one call since a failover waits for it.
func (c *Client) GoLive() Live { return c.GoLiveWith(false) }

// GoLiveWith is GoLive. With offloads, each of Live.Frames follows its offload.Header.
func (c *Client) GoLiveWith(offloads bool) Live { return c.TakeOver(offloads, nil) }

// TakeOver is GoLiveWith for a guest that may have a socket from OpenTap. Live.Frames is that very
// socket if its tap still works, so no frame is lost.
func (c *Client) TakeOver(offloads bool, frames net.Conn) (l Live) {
	a, files, err := askFiles(atOnce, c, callGoLive, liveQuestion{offloads, frames != nil})
	next := func(part int) (int, error) {
		switch {
		case err != nil:
			return -1, err
		case a.Lacks[part] != "":
			return -1, errors.New(a.Lacks[part])
		case len(files) == 0:
			return -1, errNoRoom
		}
		fd := files[0]
		files = files[1:]
		return fd, nil
	}
	listener := func(part int) (net.Listener, error) {
		fd, err := next(part)
		if err != nil {
			return nil, err
		}
		return takeOver(fd, net.FileListener)
	}
	var fd int
	if a.SameTap {
		l.Frames = frames
	} else if fd, l.FramesErr = next(partFrames); l.FramesErr == nil {
		l.Frames, l.FramesErr = takeOver(fd, net.FileConn)
	}
	l.Vsock, l.VsockErr = listener(partVsock)
	l.Console, l.ConsoleErr = listener(partConsole)
	l.Screen, l.ScreenErr = listener(partScreen)
	l.Small = a.Small
	return l
}

// Look returns the VM's share of the volume as it is now. The process keeps the rights that it began with.
func (c *Client) Look(ctx context.Context) (volume.Share, error) {
	return ask(ctx, c, callLook, none{})
}

// Enter implements iscsi.Entrance.
func (c *Client) Enter(ctx context.Context, l iscsi.Login) (*iscsi.Passage, error) {
	p, conn, err := askSocket(ctx, c, callEnter, l, net.FileConn)
	if err != nil {
		return nil, err
	}
	return &iscsi.Passage{
		UnixConn: conn.(*net.UnixConn), Terms: p.Terms,
		Path: func() (iscsi.Path, error) { return ask(atOnce, c, callPath, p.Number) },
		Cut:  func() { _, _ = ask(atOnce, c, callCut, p.Number) }, // a warden that is gone has no connection
	}, nil
}

// Replace implements iscsi.Entrance.
func (c *Client) Replace(ctx context.Context, l iscsi.Login) (int, error) {
	return ask(ctx, c, callReplace, l)
}

// Discover implements iscsi.Entrance.
func (c *Client) Discover(ctx context.Context, portal, initiator string) ([]iscsi.Found, error) {
	return ask(ctx, c, callDiscover, iscsi.Login{Portal: portal, Initiator: initiator})
}

// Reach implements iscsi.Entrance.
func (c *Client) Reach(ctx context.Context, portal string) error {
	_, err := ask(ctx, c, callReach, portal)
	return err
}

// Deputy returns one for the VM's link to a peer.
func (c *Client) Deputy(peer ed25519.PublicKey) (*session.Deputy, error) {
	return ask(atOnce, c, callDeputy, peer)
}

// Needed implements session.HostSigner.
func (c *Client) Needed() bool {
	now, err := c.Now()
	return err == nil && !now.Partner.Jails
}

// Sign implements session.HostSigner.
func (c *Client) Sign(message []byte) ([]byte, error) { return ask(atOnce, c, callSign, message) }

// ListenUDP implements session.Sockets.
func (c *Client) ListenUDP(ctx context.Context, p session.PathConfig, port uint16) (*net.UDPConn, error) {
	_, conn, err := askSocket(ctx, c, callListenUDP, endpoint{NIC: p.Interface, Port: port}, net.FilePacketConn)
	if err != nil {
		return nil, err
	}
	return conn.(*net.UDPConn), nil
}

// ListenTCP implements session.Sockets.
func (c *Client) ListenTCP(ctx context.Context, p session.PathConfig, port uint16) (net.Listener, error) {
	_, l, err := askSocket(ctx, c, callListenTCP, endpoint{NIC: p.Interface, Port: port}, net.FileListener)
	return l, err
}

// DialTCP implements session.Sockets.
func (c *Client) DialTCP(ctx context.Context, p session.PathConfig, to netip.AddrPort) (net.Conn, error) {
	_, conn, err := askSocket(ctx, c, callDialTCP, endpoint{p.Interface, to.Port(), to.Addr()}, net.FileConn)
	return conn, err
}

// LinkLocals implements session.Sockets.
func (c *Client) LinkLocals(nic string) []netip.Addr {
	list, _ := ask(atOnce, c, callLinkLocals, nic) // no beacon goes out then
	return list
}
