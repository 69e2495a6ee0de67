package partner

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/duet-ft/duet/ftlink/pairing"
	"github.com/duet-ft/duet/ftlink/pairing/spake2"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostkey"
)

const (
	// runLimit bounds one run of the pairing protocol, including its TLS handshake.
	runLimit = 20 * time.Second
	// maxRuns limits the concurrent runs. Only one of them can try the code at a time.
	maxRuns = 4
)

// NIC is a network interface on which a partner may be.
type NIC struct {
	// Name is the interface that sockets are bound to, or empty for none.
	Name string
	// Listen is the address to listen on; the zero Addr means any.
	Listen netip.Addr
}

// searchConfig is what a Search needs.
type searchConfig struct {
	Name string
	Key  ed25519.PrivateKey
	// NICs is polled each second.
	NICs func() []NIC
	// HasPeer reports whether this host is paired.
	HasPeer func() bool
	// Forbidden returns why this host can't be paired now, or nil.
	Forbidden func() error
	// Settings returns the settings to send to the partner once it has authenticated itself.
	Settings func() []byte
	// Pin stores the partner. The host at which the code was typed calls it once. The host that
	// shows the code calls it twice: without settings, and again when they have arrived.
	Pin func(peer pairing.Side, nic string, settings []byte) error
	// Log records an event.
	Log func(reason api.Reason, values ...any)
	// Port is the TCP and UDP port. The default is pairing.Port.
	Port int
}

// Search looks for a partner on the direct cable. It does the I/O for package ftlink/pairing.
//
//	Run: each second -> for each NIC: a UDP socket (beacons out, and in) and a TCP listener (runs)
//	                 -> expiry of the pairing code
//	Join: dials the neighbour that shows a code
//
// A NIC that comes or goes is noticed within a second. Sockets are bound to their NIC, so one on
// the management network neither receives nor answers what isn't on the cable.
type Search struct {
	cfg  searchConfig
	tls  *tls.Config
	runs chan struct{}

	mu         sync.Mutex
	window     pairing.Window
	neighbours pairing.Neighbours
	listeners  map[NIC]context.CancelFunc
}

// State is what a Search knows.
type State struct {
	// Code is valid until Until. Why is set if wrong guesses have withdrawn it.
	Code  pairing.Code
	Until time.Time
	Why   string
	Heard []pairing.Neighbour
}

// newSearch returns a Search. A host without a partner shows a code from the start.
func newSearch(cfg searchConfig) (*Search, error) {
	if cfg.Port == 0 {
		cfg.Port = pairing.Port
	}
	cert, err := hostkey.Certificate(cfg.Key)
	if err != nil {
		return nil, err
	}
	s := &Search{cfg: cfg, tls: tlsConfig(cert), runs: make(chan struct{}, maxRuns), listeners: map[NIC]context.CancelFunc{}}
	if !cfg.HasPeer() {
		s.Open()
	}
	return s, nil
}

func (s *Search) self() pairing.Side {
	return pairing.Side{Name: s.cfg.Name, Key: s.cfg.Key.Public().(ed25519.PublicKey)}
}

// random8 and random48 return fresh random bytes; crypto/rand.Read never fails.
func random8() (b [8]byte) {
	rand.Read(b[:])
	return b
}

func random48() (b [spake2.SecretSize]byte) {
	rand.Read(b[:])
	return b
}

// Open shows a new code. A host without a partner goes on showing codes until it has one.
func (s *Search) Open() {
	renews := !s.cfg.HasPeer()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.window.Open(time.Now(), random8(), renews)
}

// Close withdraws the code.
func (s *Search) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.window.Close()
}

// State returns the code and the hosts whose beacons were received.
func (s *Search) State() State {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	out := State{Heard: s.neighbours.List(now)}
	var err error
	if out.Code, out.Until, err = s.window.Code(now); err == pairing.ErrGuesses {
		out.Why = err.Error()
	}
	return out
}

// Run looks for other hosts, and lets them pair, until ctx ends.
func (s *Search) Run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	tick := time.NewTicker(pairing.BeaconEvery)
	defer tick.Stop()
	for {
		s.listen(ctx, &all)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		s.mu.Lock()
		s.window.Tick(time.Now(), random8())
		s.mu.Unlock()
	}
}

// listen opens sockets on new NICs, and closes those of NICs that are gone.
func (s *Search) listen(ctx context.Context, all *sync.WaitGroup) {
	// NICs runs without the lock, because it may need one that a caller of State holds.
	wanted, nics := map[NIC]bool{}, s.cfg.NICs()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, nic := range nics {
		wanted[nic] = true
		if s.listeners[nic] != nil {
			continue
		}
		life, cancel := context.WithCancel(ctx)
		s.listeners[nic] = cancel
		all.Go(func() { s.accept(life, nic) })
		if nic.Name != "" {
			all.Go(func() { s.beacons(life, nic) })
		}
	}
	for nic, cancel := range s.listeners {
		if !wanted[nic] {
			cancel()
			delete(s.listeners, nic)
		}
	}
}

// hear records another host's beacon.
func (s *Search) hear(b pairing.Beacon, nic string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !b.Key.Equal(s.cfg.Key.Public()) {
		s.neighbours.Heard(b, nic, time.Now())
	}
}

// signedBeacon caches an encoded beacon. Beacons rarely change, so each is signed and checked once.
type signedBeacon struct {
	beacon pairing.Beacon
	bytes  []byte
}

// beacon returns this host's encoded beacon. last caches the previous one.
func (s *Search) beacon(address netip.Addr, last *signedBeacon) []byte {
	s.mu.Lock()
	_, _, err := s.window.Code(time.Now())
	s.mu.Unlock()
	b := pairing.Beacon{Side: s.self(), Address: address, Shows: err == nil, HasPeer: s.cfg.HasPeer()}
	if old := last.beacon; last.bytes == nil || old.Address != address || old.Shows != b.Shows || old.HasPeer != b.HasPeer {
		*last = signedBeacon{b, b.Sign(s.cfg.Key)}
	}
	return last.bytes
}

// candidate returns the only neighbour that shows a code, or an error with advice.
func (s *Search) candidate() (pairing.Neighbour, error) {
	heard := s.State().Heard
	var shows []pairing.Neighbour
	for _, n := range heard {
		if n.Shows {
			shows = append(shows, n)
		}
	}
	switch {
	case len(shows) == 1:
		return shows[0], nil
	case len(shows) > 1:
		names := ""
		for _, n := range shows {
			names += fmt.Sprintf(" %s on %s", n.Name, n.NIC)
		}
		return pairing.Neighbour{}, fmt.Errorf("several hosts show a pairing code:%s; leave only one of them cabled to this host", names)
	case len(heard) > 0:
		return pairing.Neighbour{}, fmt.Errorf("host %s on %s shows no pairing code: ask it for one, by duet host pair", heard[0].Name, heard[0].NIC)
	}
	nics := ""
	for _, n := range s.cfg.NICs() {
		nics += " " + n.Name
	}
	if nics == "" {
		return pairing.Neighbour{}, fmt.Errorf("this host has no NIC for the direct cable: it needs a second one")
	}
	return pairing.Neighbour{}, fmt.Errorf("no other host is heard on%s: is it on, and the direct cable in?", nics)
}
