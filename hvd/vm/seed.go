package vm

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

// Sink is where a state transfer goes. Pages may be sent more than once; the
// last content counts. page's result is valid during the call only.
type Sink interface {
	Pages(pages []int, page func(int) []byte) error
	Snapshot(*machine.Snapshot, event.Base) error
}

// seedable is what a state transfer needs of either kind of machine.
type seedable interface {
	RequestLog(on bool)
	AwaitLog()
	LogDirty(on bool) error
	TakeDirty(set []uint64) error
	Snapshot() (*machine.Snapshot, error)
	Base() event.Base
}

// SeedStats says what a state transfer took.
type SeedStats struct {
	Rounds int           // live rounds
	Pages  int           // pages sent, those sent twice counted twice
	Known  int           // pages that the other side had already
	Used   int           // pages that weren't all zero when it began
	Pause  time.Duration // the longest of its pauses; usually the last
	Total  time.Duration
}

// pageBatch is how many pages go into one call of Sink.Pages.
const pageBatch = 256

// Seed sends the running machine's state to sink: its memory while it runs,
// round by round, then, with the guest stopped, what changed last and the rest
// of the state. The machine is a primary from that position on; its log goes
// to send, which must not reach the other side before the snapshot has. On an
// error before that position it runs on alone. An *OutrunError says that the
// guest writes faster than sink takes pages, even when it is braked.
//
// known, if not nil, says that the other side has a page with this content
// already; the first round leaves it out. What the guest writes to it meanwhile
// goes with a later round.
func (e *engine) Seed(ctx context.Context, sink Sink, known func(page int, content []byte) bool,
	send func(lsn uint64, batch []byte),
) (stats SeedStats, err error) {
	begun := time.Now()
	m := e.machine
	err = e.Inside(ctx, func() error {
		if err := e.own.endTape("the VM's protection began, which takes a log of its own; record again once it is protected"); err != nil {
			return err
		}
		e.seeding = true
		m.RequestLog(true)
		return nil
	})
	if err != nil {
		return stats, err
	}
	defer func() {
		if err != nil {
			e.seedEnded()
		}
	}()
	m.AwaitLog()
	if err := e.pauseFor(ctx, &stats, e.own.logPages); err != nil {
		return stats, err
	}
	set := firstRound(e.memory, known, &stats)
	var l last
	sent, done := e.own.sending()
	err = e.converge(ctx, sink, sent, set, &stats, m.TakeDirty, func() error {
		var err error
		if l.snapshot, err = m.Snapshot(); err != nil {
			return err
		}
		// After Snapshot: finishing a port access may write to memory.
		if err := m.TakeDirty(set); err != nil {
			return err
		}
		if err := l.copyPages(e.memory, set); err != nil {
			return err
		}
		done(&l)
		l.base = m.Base()
		e.tellScreen(sink)
		e.seeding = false
		return e.own.Record(send)
	})
	if err != nil {
		return stats, err
	}
	err = l.send(ctx, sink, &stats)
	stats.Total = time.Since(begun)
	return stats, err
}

// pauseFor is Inside for a step of a state transfer, whose time counts for stats.Pause.
func (e *engine) pauseFor(ctx context.Context, stats *SeedStats, f func() error) error {
	var took time.Duration
	err := e.Inside(ctx, func() error {
		stopped := time.Now()
		err := f()
		took = time.Since(stopped)
		return err
	})
	if err == nil { // else f may still run
		stats.Pause = max(stats.Pause, took)
	}
	return err
}

// converge sends the pages of set, and those that take finds written meanwhile, as a plan says.
// When few enough are left it calls finish, before the guest can write more. If that returns
// ErrTooBusy, the rounds go on.
func (e *engine) converge(ctx context.Context, sink Sink, show func(int, []byte), set []uint64, stats *SeedStats,
	take func(written []uint64) error, finish func() error,
) error {
	b := e.newBrake(ctx)
	defer b.release()
	p, todo, written := plan{share: 1, pages: 64 * len(set)}, backlog{set: set}, make([]uint64, len(set))
	metered := newMetered(sink, count(set))
	for done := false; !done; stats.Rounds++ {
		begun := time.Now()
		sent, err := todo.send(ctx, shown{metered, show}, e.memory, p.pages, stats)
		if err == nil {
			err = e.own.takeDirtyEarly(ctx, written)
		}
		if err != nil {
			return err
		}
		err = e.pauseFor(ctx, stats, func() (err error) {
			stopped := time.Now()
			if err := take(written); err != nil {
				return err
			}
			r := round{sent: sent, took: stopped.Sub(begun)}
			r.written, r.left = todo.add(written)
			if done, err = p.next(r); !done {
				return err
			}
			if err = finish(); errors.Is(err, ErrTooBusy) {
				done, err = false, nil
			}
			return err
		})
		if err != nil {
			return err
		}
		b.set(p.share)
		metered.expect(p.ahead)
	}
	return nil
}

// shown is a Sink that shows a function, if there is one, each page first. If the guest changes one in between, it is
// sent again.
type shown struct {
	Sink
	show func(page int, content []byte)
}

func (s shown) Pages(pages []int, page func(int) []byte) error {
	if s.show != nil {
		for _, n := range pages {
			s.show(n, page(n))
		}
	}
	return s.Sink.Pages(pages, page)
}

// backlog is the set of pages that are still to be sent. It goes round the memory, so that pages
// which change all the time aren't sent more often than the others.
type backlog struct {
	set []uint64
	at  int // the word that is next
}

// add moves the pages of written into the backlog, and counts both.
func (b *backlog) add(written []uint64) (moved, left int) {
	for i, w := range written {
		b.set[i], written[i] = b.set[i]|w, 0
		moved, left = moved+bits.OnesCount64(w), left+bits.OnesCount64(b.set[i])
	}
	return moved, left
}

// send sends and removes about most pages, or all if there are fewer. It lists a batch at a time:
// a list of all pages of 256 GiB takes 512 MiB.
func (b *backlog) send(ctx context.Context, sink Sink, m *mem.Memory, most int, stats *SeedStats) (sent int, err error) {
	batch := make([]int, 0, pageBatch)
	for i := 0; i < len(b.set) && sent < most; i++ {
		for w := b.set[b.at]; w != 0; w &= w - 1 {
			batch = append(batch, b.at*64+bits.TrailingZeros64(w))
			sent++
		}
		b.set[b.at] = 0
		if b.at++; b.at == len(b.set) || len(batch)+64 > pageBatch { // a batch's pages must rise
			if err := sendPages(ctx, sink, batch, m.Page, stats); err != nil {
				return sent, err
			}
			batch, b.at = batch[:0], b.at%len(b.set)
		}
	}
	return sent, sendPages(ctx, sink, batch, m.Page, stats)
}

// last is the end of a state transfer, taken while the guest stood still.
type last struct {
	snapshot *machine.Snapshot
	base     event.Base
	pages    []int // those that changed last, in rising order
	content  []byte
}

// copyPages returns ErrTooBusy for more than maxLastPages.
func (l *last) copyPages(memory *mem.Memory, set []uint64) error {
	if count(set) > maxLastPages {
		return ErrTooBusy
	}
	l.pages = mem.PageSet(set)
	l.content = make([]byte, 0, len(l.pages)*mem.PageSize)
	for _, p := range l.pages {
		l.content = append(l.content, memory.Page(p)...)
	}
	return nil
}

func (l *last) page(p int) []byte {
	i, _ := slices.BinarySearch(l.pages, p)
	return l.content[i*mem.PageSize : (i+1)*mem.PageSize]
}

func (l *last) send(ctx context.Context, sink Sink, stats *SeedStats) error {
	if err := sendPages(ctx, sink, l.pages, l.page, stats); err != nil {
		return err
	}
	if err := sink.Snapshot(l.snapshot, l.base); err != nil {
		return fmt.Errorf("send the machine's state: %w", err)
	}
	return nil
}

// firstRound is the set of pages that the other side hasn't.
func firstRound(m *mem.Memory, known func(page int, content []byte) bool, stats *SeedStats) []uint64 {
	set := make([]uint64, (m.Pages()+63)/64)
	for p := range m.Pages() {
		if !m.IsZero(p) {
			stats.Used++
		}
		if known != nil && known(p, m.Page(p)) {
			stats.Known++
			continue
		}
		set[p/64] |= 1 << (p % 64)
	}
	return set
}

func sendPages(ctx context.Context, sink Sink, pages []int, page func(int) []byte, stats *SeedStats) error {
	for len(pages) > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		n := min(len(pages), pageBatch)
		if err := sink.Pages(pages[:n], page); err != nil {
			return fmt.Errorf("send memory: %w", err)
		}
		stats.Pages += n
		pages = pages[n:]
	}
	return nil
}

func count(set []uint64) int {
	n := 0
	for _, w := range set {
		n += bits.OnesCount64(w)
	}
	return n
}
