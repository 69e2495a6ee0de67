package vmproc

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
)

// A card is disconnected in the definition first. Each process reads that when its daemon reports
// a change, and the live one gives its guest an input. From then on the card itself drops frames.
// At a takeover either the definition that was read or the guest may be the newer one, so a card
// stays disconnected if one of them has it so, until the definition has been read again.

// linksEvery is how often a process that is unsure of the links tries to read the definition.
const linksEvery = time.Second

// links tracks which of the VM's cards are disconnected. It may be used concurrently.
type links struct {
	down atomic.Uint32 // a board.CardSet, which frames read without the lock

	mu     sync.Mutex
	asOf   time.Time // a definition that was read before this may be outdated
	unsure bool      // down may have cards that are connected by now
	told   board.CardSet
	tell   func(board.CardSet) // gives the live guest an input; nil without one
}

func (l *links) get() board.CardSet { return board.CardSet(l.down.Load()) }

// read takes the cards of a definition whose reading began at that time.
func (l *links) read(down board.CardSet, begun time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !begun.Before(l.asOf):
		l.asOf, l.unsure = begun, false
		l.set(down)
	case l.unsure:
		l.set(down | l.get())
	}
}

// lead takes a guest that goes live with those cards disconnected.
func (l *links) lead(has board.CardSet, now time.Time, tell func(board.CardSet)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if has&^l.get() != 0 {
		l.asOf, l.unsure = now, true
	}
	l.told, l.tell = has, tell
	l.set(l.get() | has)
}

// release forgets the live guest.
func (l *links) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tell = nil
}

// set makes no input without a change, since a secondary of release 0.3.0 couldn't read it.
func (l *links) set(down board.CardSet) {
	l.down.Store(uint32(down))
	if l.tell != nil && l.told != down {
		l.told = down
		l.tell(down)
	}
}

func (l *links) inDoubt() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.unsure
}

// leadLinks has a guest that goes live follow the definition's links, until stop is called. Its
// loop must not run yet.
func (g *guest) leadLinks() (stop func()) {
	l, over := &g.p.links, make(chan struct{})
	l.lead(g.board().LinksDown(), time.Now(), func(down board.CardSet) {
		g.Input(event.Entry{Kind: event.Links, ID: uint64(down)})
	})
	go func() {
		for {
			if l.inDoubt() {
				_ = g.p.catchUp(g.ctx) // The next round tries again.
			}
			select {
			case <-over:
				return
			case <-time.After(linksEvery):
			}
		}
	}()
	return func() {
		l.release()
		close(over)
	}
}

// offline reports whether all cards are disconnected.
func (p *Process) offline() bool { return p.links.get() == 1<<(1+len(p.def.MoreNICs))-1 }

// announcements are those of the cards that are connected, and of the stations behind them.
func (p *Process) announcements(cards []board.NIC) [][]byte {
	down := p.links.get()
	return slices.DeleteFunc(p.stations.announcements(cards), func(frame []byte) bool {
		return senders(cards, frame)&down != 0
	})
}

// senders returns the cards that a frame probably comes from: the one with its source address, or
// else those in its VLAN, or else those that pass any tag.
func senders(cards []board.NIC, frame []byte) board.CardSet {
	from, _ := sourceOf(frame)
	if i := slices.IndexFunc(cards, func(c board.NIC) bool { return c.MAC == from.MAC }); i >= 0 {
		return 1 << i
	}
	if same := inVLAN(cards, from.VLAN); same != 0 {
		return same
	}
	return inVLAN(cards, 0)
}

func inVLAN(cards []board.NIC, vlan uint16) (set board.CardSet) {
	for i, c := range cards {
		if c.VLAN == vlan {
			set |= 1 << i
		}
	}
	return set
}

// cutOff reports whether a frame of the guest's can only have come from a disconnected card. It
// stops what the guest has sent before it took the input. A bond in the guest sends with one card's
// address from another card in the same VLAN, so that passes.
func cutOff(cards []board.NIC, down board.CardSet, frame []byte) bool {
	if down == 0 {
		return false
	}
	from := senders(cards, frame)
	for i, c := range cards {
		if from.Has(i) && inVLAN(cards, c.VLAN)&^down != 0 {
			return false
		}
	}
	return true
}
