package vm

import (
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/virtio/net"
)

const (
	// maxFrameBytes bounds the frames that wait for buffers, of all cards together. Linux lets a
	// TCP connection have 6 MiB under way.
	maxFrameBytes = 8 << 20
	// maxFrameWait keeps an interface that comes up from getting stale frames.
	maxFrameWait = 2 * time.Second
	// A frame of longFrame bytes is a batch of its own, with batchRoom for entries on either side.
	longFrame, batchRoom = 24 << 10, 128
)

// FrameInput is the input of a copy of an Ethernet frame. A long one gets a buffer that becomes its
// batch of the log, so that the guest's thread copies it only into the guest.
func FrameInput(h offload.Header, frame []byte) event.Entry {
	in, room := event.Entry{Kind: event.Offloaded, ID: h.Word()}, 0
	if in.ID == 0 {
		in.Kind = event.Frame
	}
	if len(frame) >= longFrame {
		room = batchRoom
	}
	// Unlike make, append doesn't zero what it overwrites. It rounds up, which leaves room behind.
	in.Buffer = append(make([]byte, room), frame...)
	in.Data = slices.Clip(in.Buffer[room:])
	return in
}

// frameQueue holds the frames for one card until the guest has buffers for them, so that the log
// has none that is then dropped. With a queue each, a card that is down holds up no other one.
// The loop owns it.
type frameQueue struct {
	waiting []waitingFrame
	bytes   int
}

type waitingFrame struct {
	event.Entry
	came time.Time
}

func (q *frameQueue) pop() waitingFrame {
	f := q.waiting[0]
	q.waiting[0] = waitingFrame{}
	if len(q.waiting) == 1 {
		q.waiting = q.waiting[:0] // the room is used again
	} else {
		q.waiting = q.waiting[1:]
	}
	q.bytes -= len(f.Data)
	return f
}

// split replaces the first frame by the finished ones that it stands for.
func (q *frameQueue) split() {
	f := q.pop()
	var finished []waitingFrame
	for _, frame := range offload.Split(offload.OfWord(f.ID), f.Data) {
		finished = append(finished, waitingFrame{event.Entry{Kind: event.Frame, Data: frame}, f.came})
		q.bytes += len(frame)
	}
	q.waiting = slices.Insert(q.waiting, 0, finished...)
}

// queueFrame has a frame wait for its card.
func (e *engine) queueFrame(in event.Entry, now time.Time) {
	card := e.board.CardOf(in.Data)
	if card < 0 {
		return
	}
	q := &e.frames[card]
	if len(q.waiting) >= maxQueued || q.bytes+len(in.Data) > maxFrameBytes/len(e.frames) {
		e.Stats.FramesLost.Add(1)
		return
	}
	q.waiting, q.bytes = append(q.waiting, waitingFrame{in, now}), q.bytes+len(in.Data)
}

// framesWait reports whether the guest has had no buffers for some.
func (e *engine) framesWait() bool {
	return slices.ContainsFunc(e.frames, func(q frameQueue) bool { return len(q.waiting) > 0 })
}

// deliverFrames gives the guest the frames that it has buffers for.
func (e *engine) deliverFrames(now time.Time) error {
	for i := range e.frames {
		if err := e.deliverQueue(&e.frames[i], now); err != nil {
			return err
		}
	}
	return nil
}

func (e *engine) deliverQueue(q *frameQueue, now time.Time) error {
	for len(q.waiting) > 0 {
		f := &q.waiting[0]
		h := offload.OfWord(f.ID)
		switch fit := e.board.NetFits(h, f.Data); {
		case fit == net.Never:
			q.pop()
		case now.Sub(f.came) > maxFrameWait:
			q.pop()
			e.Stats.FramesLost.Add(1)
		case fit == net.Later:
			return nil
		case fit == net.Finished:
			q.split()
		default:
			if h.Large() {
				e.Stats.LargeFrames.Add(1)
			}
			if err := e.input(q.pop().Entry); err != nil {
				return err
			}
		}
	}
	return nil
}
