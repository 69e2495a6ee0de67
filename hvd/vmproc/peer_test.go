package vmproc

import (
	"crypto/ed25519"
	"encoding/hex"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
)

// lonely is a copy whose guest runs alone, as far as the protocol knows, on a host that is paired with what file says.
func lonely(t *testing.T, file string) (*Process, *driver.Driver) {
	t.Helper()
	config := filepath.Join(filepath.Dir(file), "host.json")
	host, err := hostcfg.Load(config)
	if err != nil {
		t.Fatal(err)
	}
	p := guarded(t, warden.Config{HostConfig: config, Host: host})
	p.def = volume.Definition{Name: "db", UUID: "01000000-0000-0000-0000-000000000000"}
	p.arbiter = &arbiter.Executor{}
	m, err := p.openPair()
	if err != nil {
		t.Fatal(err)
	}
	now := time.Duration(0)
	cfg := p.around(m)
	block := &pair.Block{VM: p.arbiter.VM, Kind: pair.Solo, Epoch: 1, Owner: p.self()}
	cfg.Now, cfg.Volume, cfg.Network, cfg.Host = func() time.Duration { return now }, answers{block}, quiet{}, stones{}
	d := driver.New(cfg)
	first, err := p.newPeerLink(p.host, d.NewLink())
	if err != nil {
		t.Fatal(err)
	}
	p.peer.Store(first)
	for ; now < 5*time.Second; now += 20 * time.Millisecond {
		d.Tick()
		for len(p.calls) > 0 {
			(<-p.calls)(d)
		}
	}
	if d.Role() != pair.Alone {
		t.Fatalf("role %v", d.Role())
	}
	return p, d
}

// answers is a volume that does what it is asked for at once.
type answers struct{ block *pair.Block }

func (a answers) Arbitrate(o pair.Arbiter, done func(pair.ArbiterDone)) {
	answer := pair.ArbiterDone{Op: o.Op, Answer: pair.Current}
	if o.Kind == pair.Swap {
		*a.block, answer.Answer = o.New, pair.Swapped
	}
	answer.Block = *a.block
	done(answer)
}
func (answers) Fence(done func(error))    { done(nil) }
func (answers) Register(done func(error)) { done(nil) }
func (answers) Regain()                   {}

// quiet is a network on which nobody is.
type quiet struct{}

func (quiet) Beat(pair.Message) {}
func (quiet) Announce()         {}

// stones makes guests that are never ready.
type stones struct{ driver.Host }

func (stones) Boot(uint64, func(driver.Live, error)) func() { return func() {} }

func public(k ed25519.PrivateKey) ed25519.PublicKey { return k.Public().(ed25519.PublicKey) }

// TestMeet has a copy whose guest runs alone look who its host is paired with: with nobody, then with another host, then
// with the same, and at last while it has something under way.
func TestMeet(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pair.json")
	paired := func(name string) *hostcfg.Peer {
		p := hostcfg.Pairing{Name: "a", Direct: "none0"}
		if name != "" {
			p.Peer = &hostcfg.Peer{Name: name, Key: hex.EncodeToString(public(hostkey.New()))}
		}
		if err := p.Store(file); err != nil {
			t.Fatal(err)
		}
		return p.Peer
	}
	paired("")
	p, d := lonely(t, file)
	first := p.peer.Load()
	first.run(p.life)
	defer p.leave() // also the link to a peer that was met later: the next process waits for this one's end
	if first.cfg != nil {
		t.Fatalf("the peer is %+v", first.cfg)
	}
	if err := p.meet(d); err != nil || p.peer.Load() != first {
		t.Errorf("nothing has changed: %v", err)
	}
	b := paired("b")
	if err := p.meet(d); err != nil {
		t.Fatal(err)
	}
	second := p.peer.Load()
	if second.cfg == nil || *second.cfg != *b {
		t.Errorf("the peer is %+v, want %+v", second.cfg, b)
	}
	select {
	case <-first.done:
	default:
		t.Error("the link to the old peer still runs")
	}
	key, _ := b.PublicKey()
	if e := second.name(pair.Event{Reason: pair.ReasonRunsHere, Values: pair.ValuesOf("peer", hostID(key))}.Render()); e.What != "host b is fenced; live" || e.Values.Get("peer") != "b" {
		t.Errorf("an event says %+v", e)
	}
	// The protocol listens to the new one.
	d.Step(pair.LinkUp{Incarnation: 9})
	d.Hear(pair.Direct, pair.Message{VM: p.arbiter.VM, From: hostID(key), Incarnation: 9, Seq: 1, Role: pair.Standby, Epoch: 2})
	for len(p.calls) > 0 { // the block that names it as the heir comes first
		(<-p.calls)(d)
	}
	if !p.copy.Get().Block.Heir(hostID(key)) {
		t.Errorf("the new peer isn't the heir of %+v", p.copy.Get().Block)
	}
	p.keepPlace(d) // as the loop does
	if d.Role() != pair.Seeding {
		t.Errorf("the new peer isn't seeded: %v", d.Role())
	}
	paired("c")
	if err := p.meet(d); err == nil || !strings.Contains(err.Error(), "VM db can't have another peer now") {
		t.Errorf("another peer in the middle of a state transfer: %v", err)
	}
	if p.peer.Load() != second {
		t.Error("the link was replaced all the same")
	}
}
