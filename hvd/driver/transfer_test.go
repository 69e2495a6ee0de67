package driver

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/transfer"
)

func TestLogBehindLastRoundIsBounded(t *testing.T) {
	stream, batch := &wired{}, make([]byte, 1<<20)
	tr := &Transfer{stream: stream, have: newHave(1, 1)}
	for lsn := 0; lsn <= MaxWaiting; lsn += len(batch) {
		if stream.err != nil {
			t.Fatalf("given up after %d bytes: %v", lsn, stream.err)
		}
		tr.Log(uint64(lsn), batch)
	}
	if !errors.Is(stream.err, lockstep.ErrBehind) || len(tr.waiting) > 0 || tr.State(nil) == nil {
		t.Errorf("%d batches wait; the stream: %v", len(tr.waiting), stream.err)
	}
}

func TestPageHashesEndWithTheState(t *testing.T) {
	tr := &Transfer{stream: &wired{}, have: &have{sums: make([]byte, wire.SumSize)}}
	if err := tr.State(nil); err != nil || tr.have.sums != nil {
		t.Errorf("%d bytes are kept (%v)", cap(tr.have.sums), err)
	}
}

func TestPageHashesEndWithTheFirstRound(t *testing.T) {
	content := make([]byte, wire.PageSize)
	sum := transfer.SumOf(content, 0)
	tr := &Transfer{have: &have{sums: slices.Repeat(sum[:], 3), limit: 3}}
	for page := range 3 {
		if !tr.Known(page, content) {
			t.Errorf("page %d isn't known", page)
		}
	}
	if tr.have.sums != nil {
		t.Errorf("%d bytes are kept", cap(tr.have.sums))
	}
}

// keeper is a stream that can keep batches.
type keeper struct {
	wired
	given []uint64
}

func (k *keeper) GiveLog(lsn uint64, _ []byte) error { k.given = append(k.given, lsn); return nil }

func TestLogIsGivenAway(t *testing.T) {
	stream := &keeper{}
	tr := &Transfer{stream: stream, have: newHave(1, 1)}
	tr.Log(0, []byte("early"))
	err := tr.State(nil)
	if tr.Log(5, []byte("late")); err != nil || !slices.Equal(stream.given, []uint64{0, 5}) {
		t.Errorf("given: %v (%v)", stream.given, err)
	}
}

// unsendable is a guest whose state transfers fail.
type unsendable struct {
	running
	err error
}

func (u unsendable) Seed(_ *Transfer, done func(error)) { done(u.err) }

func TestProtocolLearnsWhyTransferFailed(t *testing.T) {
	for want, err := range map[pair.Fault]error{pair.TooBusy: fmt.Errorf("%w: rates", ErrTooBusy), pair.SeedFailed: errors.New("broken")} {
		s := &script{role: pair.Seeding}
		d, w := drive(t, s)
		d.guest.stage, d.guest.live = live, unsendable{running{w: w}, err}
		l := d.NewLink()
		l.Up(&wired{peer: 2})
		d.startSeed(s.CurrentSeed())
		l.Frame(wire.Frame{Type: wire.TypeHave})
		if got := s.inputs[len(s.inputs)-1]; got != (pair.Faulted{Fault: want}) {
			t.Errorf("%v: the protocol got %v", err, got)
		}
	}
}
