// Package session connects the two copies of a VM, one on each host: one
// ordered and authenticated stream of frames, and authenticated datagrams. Both
// go over the direct NIC; the datagrams also over the management network, and the
// stream when the cable fails.
//
// # Place
//
// hvd runs one Link for each VM, one for the hosts themselves, and one for a mirrored volume. It
// knows nothing of VMs or roles. It imports ftlink/nic and wire.
//
// # The stream
//
// TLS 1.3 over TCP, port BasePort+slot. Certificates are
// made at start and say nothing: each side accepts exactly the Ed25519 key
// that it was paired with. The host whose name is smaller by byte order dials,
// the other accepts. The dialler sends wire.Hello first; the acceptor answers
// with its own, or with wire's Bye when host, VM or version don't fit. A new
// stream replaces the one before, because only a peer that lost the old one
// makes a new one.
//
//	dialler   wait for a peer address -> dial -> TLS -> hellos -> up
//	             ^                         |       |      |       |
//	             +------ back-off ---------+-------+------+-------+
//	acceptor  accept (handshakes at most maxHandshakes) -> TLS -> hellos -> up
//
// Frames that were queued when a stream ends are gone. They are sent on a
// Conn and not on the Link, so none can stray into the next stream.
//
// # The way of the stream
//
// The stream takes the direct path. When that is silent for Config.Silence and the
// management network isn't, the dialler makes a connection there, and the stream goes
// on over it; when the direct path has worked again for some seconds, it comes back
// (route). Nothing is lost and nothing comes twice, so who uses the stream needn't
// care: it is slower for a moment. Each side keeps what it has sent until the peer
// says that it has taken it, and sends it again over the next connection (leg). An
// error of the present connection ends the stream: its peer's process has died, or no
// path works.
//
// Both sides are bound to the NIC's link-local addresses on the management network
// too: it is one Ethernet segment, or a VM couldn't change hosts with its address.
// What isn't urgent (pages of a state transfer) takes a quarter of it at most (pace).
//
// # Compression
//
// Senders queue plain frames, so the guest's thread never compresses. Packers compress the log and
// pages at the head of the queue, on up to four cores: always on the management network, and on
// the direct path while the link is the limit and packing gets more through (governor).
//
// # Datagrams
//
// UDP, port BasePort+slot, on both paths; ftlink/wire has the layout. The tag of a
// datagram is by a key that only the two hosts have, with one for each VM and
// direction. So a datagram counts on one path, for one VM, between two hosts, one way,
// once: a (incarnation, counter) that isn't above the last one is stale. While a
// stream is up, only the incarnation counts that its hello named.
//
// A beacon is sent once a second, and five times a second while no stream is up. It goes
// to all nodes of the link (ff02::1), or only to the peer while a stream is up and the peer
// is heard on that path. It counts only if it came from the address that it names, so it
// can't be repeated by another machine to attract traffic.
//
// Echoes go over both paths while a stream is up: they say which of them works, and
// time the way to the peer's program.
//
// What isn't well-formed, fresh and authentic is dropped and counted.
package session

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

const (
	// BasePort is the TCP and UDP port of slot 0.
	BasePort = 7100
	// MaxSlot is the largest slot of a VM.
	MaxSlot = wire.MaxSlot
	// HostSlot is the slot of the link between the hosts themselves.
	HostSlot = -1
	// MirrorSlot is the slot of a mirrored volume's link.
	MirrorSlot = wire.MirrorSlot
	// DefaultStall is how long a peer may take no data, or acknowledge none,
	// before its stream ends.
	DefaultStall = 5 * time.Second
	// DefaultSilence is that of three echoes.
	DefaultSilence = 3 * echoEvery
	// MaxDatagram is the largest datagram, in bytes.
	MaxDatagram = wire.MaxDatagram
	// MaxHeartbeat is the largest payload of a heartbeat, in bytes.
	MaxHeartbeat = wire.MaxHeartbeat
)

// Errors that a handler may want to tell apart. What it gets wraps them.
var (
	// ErrPeerKey says that a machine shows another key than the paired one.
	ErrPeerKey = errors.New("it shows another key than the one that this host was paired with")
	// ErrRefused says that the peer doesn't accept this host's key or hello.
	ErrRefused = errors.New("the peer refuses this host")
	// ErrMismatch says that the peer's hello doesn't fit.
	ErrMismatch = errors.New("the peer doesn't fit")
	// ErrBye says that the peer closed the stream on purpose.
	ErrBye = errors.New("the peer closed the stream")
	// ErrReplaced says that the peer has made a new stream.
	ErrReplaced = errors.New("the peer made a new stream")
	// ErrClosed says that this side closed the stream.
	ErrClosed = errors.New("the stream is closed")
	// ErrLost says that the stream ended without a word.
	ErrLost = errors.New("the stream to the peer is lost")
	// ErrNoSign says that nothing has come from the peer for some time, and that there is no stream.
	ErrNoSign = errors.New("no sign of host")
)

// Identity is this host.
type Identity struct {
	Name string
	Key  ed25519.PrivateKey // nil where Config.Deputy stands in
}

// Peer is the host that this one is paired with.
type Peer struct {
	Name string
	Key  ed25519.PublicKey
}

// Fingerprint is a short form of a key for people: 16 hexadecimal digits.
func Fingerprint(key ed25519.PublicKey) string {
	h := fingerprint(key)
	return hex.EncodeToString(h[:])
}

func fingerprint(key ed25519.PublicKey) (f [wire.FingerprintSize]byte) {
	h := sha256.Sum256(key)
	copy(f[:], h[:])
	return f
}

// Path is one of the two ways between the hosts.
type Path = wire.Path

// The paths.
const (
	Direct     = wire.Direct     // the cable between the hosts
	Management = wire.Management // the network that the hosts' users are on
)

// PathConfig says where a path is. The zero value: there is no such path.
type PathConfig struct {
	// Interface is the NIC. Sockets are bound to it, and the peer is found by
	// beacons unless Peer is set.
	Interface string
	// Local is the address to bind to, any by default.
	Local netip.Addr
	// Peer is the peer's address; its port is the slot's if it is 0.
	Peer netip.AddrPort
}

func (c PathConfig) exists() bool { return c.Interface != "" || c.Local.IsValid() || c.Peer.IsValid() }

// Config is what a Link needs to know.
type Config struct {
	Self Identity
	Peer Peer
	Slot int    // 0 to MaxSlot, HostSlot or MirrorSlot
	VM   string // UUID; both sides must name the same
	// Incarnation is larger for each process that serves this VM on this
	// host; the time in nanoseconds by default.
	Incarnation uint64
	// Role is asked for this side's role when a stream is made. May be nil.
	Role func() string

	// Deputy stands in for Self.Key in a process that isn't trusted with that key; nil: none does. HostSigner may be nil, too.
	Deputy     *Deputy
	HostSigner HostSigner

	Direct     PathConfig
	Management PathConfig
	// Sockets opens those of both paths; OwnSockets by default.
	Sockets Sockets
	// IO returns the way to read and write a TCP connection; by default, its own methods.
	IO func(net.Conn) IO

	Stall time.Duration // DefaultStall by default
	// Silence is how long the direct path may be silent, while the other one
	// isn't, until the stream changes to that; DefaultSilence by default.
	Silence time.Duration
	Handler Handler
}

// Handler is told what happens on a Link. Up, Via, Frame and Down come from one
// goroutine: for each stream Up, Via, its frames, maybe with more of Via between them,
// then Down. While Frame blocks, nothing is read, and the peer's Send blocks in the end:
// that is the back-pressure. It must not block beyond the end of Run's context; and two
// sides that wait in Frame for room to send wait for each other, until Stall ends the
// stream. Heartbeat and Trouble come from other goroutines, concurrently, and must not
// block.
type Handler interface {
	// Up says that there is a stream. It may send on c.
	Up(c *Conn)
	// Via says which path the stream takes from now on.
	Via(c *Conn, p Path)
	// Frame hands over a frame, any type but Hello, Bye and Taken. Its payload is
	// valid during the call.
	Frame(c *Conn, f wire.Frame)
	// Down says why the stream ended.
	Down(c *Conn, err error)
	// Heartbeat hands over a heartbeat that arrived on a path. The payload is
	// valid during the call.
	Heartbeat(p Path, payload []byte)
	// Trouble says in a line for people why there is no stream yet, or no
	// path. The same line comes at most every 30 s.
	Trouble(err error)
}

// New returns a link. Nothing happens before Run.
func New(cfg Config) (*Link, error) {
	if err := cfg.check(); err != nil {
		return nil, err
	}
	if cfg.Stall == 0 {
		cfg.Stall = DefaultStall
	}
	if cfg.Silence == 0 {
		cfg.Silence = DefaultSilence
	}
	if cfg.Incarnation == 0 {
		cfg.Incarnation = uint64(time.Now().UnixNano())
	}
	if cfg.Sockets == nil {
		cfg.Sockets = OwnSockets{}
	}
	if cfg.IO == nil {
		cfg.IO = newNetIO
	}
	secure, err := newSecure(&cfg)
	if err != nil {
		return nil, err
	}
	keys, err := cfg.macKeys()
	if err != nil {
		return nil, fmt.Errorf("the key of peer %q is unusable, pair the hosts again: %w", cfg.Peer.Name, err)
	}
	l := &Link{cfg: cfg, secure: secure, keys: keys, offered: make(chan struct{}, 1), heard: make(chan struct{}, 1)}
	l.complaints = newComplaints()
	for _, p := range []struct {
		kind Path
		cfg  PathConfig
	}{{Direct, cfg.Direct}, {Management, cfg.Management}} {
		if p.cfg.exists() {
			l.paths = append(l.paths, newPath(l, p.kind, p.cfg))
		}
	}
	return l, nil
}

func (c *Config) check() error {
	switch {
	case c.Deputy == nil && len(c.Self.Key) != ed25519.PrivateKeySize:
		return fmt.Errorf("host %q has no usable Ed25519 key", c.Self.Name)
	case len(c.Peer.Key) != ed25519.PublicKeySize:
		return fmt.Errorf("peer %q has no usable Ed25519 key: pair the hosts again", c.Peer.Name)
	case c.Peer.Key.Equal(c.public()):
		return errors.New("peer and host have the same key: each host needs one of its own")
	case c.Self.Name == "" || c.Peer.Name == "" || c.Self.Name == c.Peer.Name:
		return fmt.Errorf("hosts %q and %q: a pair needs two different names", c.Self.Name, c.Peer.Name)
	case len(c.Self.Name) > wire.MaxName || len(c.Peer.Name) > wire.MaxName || len(c.VM) > wire.MaxName:
		return fmt.Errorf("name of host or VM above %d bytes", wire.MaxName)
	case c.Slot < HostSlot || c.Slot > MaxSlot && c.Slot != MirrorSlot:
		return fmt.Errorf("slot %d: want 0 to %d", c.Slot, MaxSlot)
	case !c.Direct.exists():
		return errors.New("no direct path between the hosts is configured")
	case c.Handler == nil:
		return errors.New("a link needs a handler")
	}
	return nil
}

// public is this host's public key.
func (c *Config) public() ed25519.PublicKey {
	if c.Deputy != nil {
		return c.Deputy.Host
	}
	return publicHalf(c.Self.Key)
}

func (c *Config) macKeys() (macKeys, error) {
	if c.Deputy != nil {
		return macKeys{out: c.Deputy.Out, in: c.Deputy.In}, nil
	}
	return newMACKeys(c.Self.Key, c.Peer.Key, c.VM)
}

// dials tells whether this side makes the stream.
func (c *Config) dials() bool { return c.Self.Name < c.Peer.Name }

// slotByte is the slot as datagrams name it.
func (c *Config) slotByte() uint8 {
	if c.Slot == HostSlot {
		return wire.HostSlot
	}
	return uint8(c.Slot)
}

func (c *Config) port() uint16 { return uint16(BasePort + c.Slot) }
