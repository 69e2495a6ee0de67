package checkpoint

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

const ms = time.Millisecond

var epoch = time.Unix(1e9, 0)

func TestDue(t *testing.T) {
	for name, c := range map[string]struct {
		pause        time.Duration
		idle, wanted bool
		pages        int
		fed          time.Duration // after the pause
		after        time.Duration
	}{
		"nobody waits":                {pause: ms, after: Period},
		"nobody waits, idle":          {pause: ms, idle: true, after: Period},
		"nobody waits, a long pause":  {pause: 100 * ms, after: 900 * ms},
		"output waits, a short pause": {pause: ms, wanted: true, after: 2 * ms},
		"output waits":                {pause: 8 * ms, wanted: true, after: 65 * ms},
		"output waits, idle":          {pause: ms, wanted: true, idle: true, fed: -ms},
		"idle, and just fed":          {pause: 8 * ms, wanted: true, idle: true, fed: 3 * ms, after: 4 * ms},
		"idle, and fed all the time":  {pause: 8 * ms, wanted: true, idle: true, fed: 70 * ms, after: 65 * ms},
		"output waits, a long pause":  {pause: 100 * ms, wanted: true, after: Period},
		"nearly full":                 {pause: ms, pages: leastFullPages - 1, after: Period},
		"full":                        {pause: ms, pages: leastFullPages},
	} {
		p := NewPrimary(epoch, time.Second)
		p.Want() // for the one before
		p.Take(&Checkpoint{}, Pause{From: epoch, Until: epoch.Add(c.pause), Idle: c.idle})
		if c.wanted {
			p.Want()
		}
		p.Fed(epoch.Add(c.pause + c.fed))
		if after := p.Due(c.pages, c.idle).Sub(epoch) - c.pause; after != c.after {
			t.Errorf("%s: due after %v, want %v", name, after, c.after)
		}
	}
}

// TestAcknowledgements: neither a repeated one nor one for a part releases the next checkpoint's
// output.
func TestAcknowledgements(t *testing.T) {
	p := NewPrimary(epoch, time.Second)
	for n := uint64(1); n <= 3; n++ {
		before, end := 100*(n-1), 100*n
		if p.Acked(epoch, before) != n-1 || p.UnderWay() || p.Next() != n {
			t.Fatalf("before checkpoint %d: %+v", n, p)
		}
		p.Take(&Checkpoint{}, Pause{})
		if p.Acked(epoch, before) != n-1 || p.Next() != n+1 {
			t.Fatalf("checkpoint %d counts before it is packed", n)
		}
		if p.Packed(end); p.Acked(epoch, end-1) != n-1 || !p.UnderWay() {
			t.Fatalf("a part of checkpoint %d counts", n)
		}
		if p.Acked(epoch, end) != n {
			t.Fatalf("checkpoint %d doesn't count", n)
		}
	}
}

func TestNote(t *testing.T) {
	frame := func(kind board.EffectKind, station byte, vlan uint16) board.Effect {
		return board.Effect{Kind: kind, Data: board.Tagged([]byte{11: station, 59: 0}, vlan)}
	}
	header := func(x board.Effect) board.Effect { return board.Effect{Kind: x.Kind, Data: x.Data[:frameHeader]} }
	sent, tagged, received := frame(board.Frame, 1, 0), frame(board.Frame, 1, 7), frame(Received, 1, 0)
	told, flush := write(0, 0, make([]byte, 512)), request(0, blk.Request{Op: blk.OpFlush})
	read := board.Effect{Kind: board.DiskRequest, Request: blk.Request{Op: blk.OpRead, Len: 512}}
	console := board.Effect{Kind: board.Console, Data: []byte("ok")}

	p, c := NewPrimary(epoch, time.Second), &Checkpoint{}
	for _, x := range []board.Effect{sent, told, sent, read, tagged, {Kind: board.Vsock}, flush, received, received, sent, console} {
		p.Note(x)
	}
	want := []board.Effect{header(sent), told, header(tagged), flush, header(received), header(sent), {Kind: board.Console, Data: []byte("ok")}}
	clear(console.Data) // its owner may use it again
	if p.Take(c, Pause{}); !reflect.DeepEqual(c.Effects, want) {
		t.Errorf("the checkpoint carries\n%v, want\n%v", c.Effects, want)
	}
	p.Note(sent)
	if p.Take(c, Pause{}); !reflect.DeepEqual(c.Effects, want[:1]) {
		t.Errorf("the next one carries %v", c.Effects)
	}
}

func TestEffectsFillACheckpoint(t *testing.T) {
	for _, x := range []board.Effect{write(0, 0, make([]byte, 1<<20)), request(0, blk.Request{Op: blk.OpFlush})} {
		p, size := NewPrimary(epoch, time.Second), effectSize+len(x.Request.Data)
		for noted := 0; noted < fullEffectBytes; noted += size {
			if p.Full(0) {
				t.Fatalf("full with %d bytes", noted)
			}
			p.Note(x)
		}
		if !p.Full(0) || p.Due(0, false).After(epoch) {
			t.Errorf("%v: not full, or not due", x.Request.Op)
		}
		if p.Take(&Checkpoint{}, Pause{}); p.Full(0) {
			t.Errorf("%v: still full", x.Request.Op)
		}
	}
}

// TestLimitFollowsTheLink: a guest that always writes as much as it may gets checkpoints that take
// maxLag.
func TestLimitFollowsTheLink(t *testing.T) {
	const maxLag = 200 * ms
	p, now, lsn := NewPrimary(epoch, maxLag), epoch, uint64(0)
	limit := func() (pages int) {
		for !p.Full(pages) {
			pages++
		}
		return pages
	}
	send := func(pages int, took time.Duration) {
		p.Take(&Checkpoint{Logged: pages}, Pause{From: now, Until: now})
		now, lsn = now.Add(took), lsn+1
		p.Packed(lsn)
		p.Acked(now, lsn)
	}
	for _, link := range []struct {
		mibPerSecond int
		limits       []int
	}{
		{1024, []int{4096, 8192, mostFullPages, mostFullPages}},
		{128, []int{6553, 6553}},
		{8, []int{leastFullPages, leastFullPages}},
		{128, []int{4096, 6553}},
	} {
		var got []int
		for range link.limits {
			pages := limit()
			send(pages, time.Duration(pages*mem.PageSize)*time.Second/time.Duration(link.mibPerSecond<<20))
			got = append(got, limit())
		}
		if !slices.Equal(got, link.limits) {
			t.Errorf("at %d MiB/s the limits are %v, want %v", link.mibPerSecond, got, link.limits)
		}
	}
	if send(10, time.Second); limit() != 6553 {
		t.Errorf("a small checkpoint that was late has changed the limit to %d", limit())
	}
}
