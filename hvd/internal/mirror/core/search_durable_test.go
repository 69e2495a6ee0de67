package core

import "slices"

// These are the search's steps for durable writes, which take time on each disk. "durable" counts
// one as flushed when its initiator has the answer. The specification gains:
//
//	releases  a host whose disk is idle holds no answer, once it has received all of the stream
//
// A relayed answer arrives at once, ahead of the stream, since the earliest promise is the hardest
// to keep.

// holding is what a host does for its own initiators while the other one leads.
type holding struct {
	held     [2]command
	released u8
}

func (j pendingJob) isDurable() bool { return j.durable }

func (h *host) hangUp() {
	h.up, h.inbox, h.holding = false, [8]uint16{}, holding{}
	for k, x := range h.pending {
		h.pending[k].orphaned = x.relayed
	}
}

func (s *search) durableSteps(i, chunk u8, writable bool, step stepper) {
	h := &s.h[i]
	step(s.durables && writable, i, "gets a durable write", func() { s.request(i, DurableWrite, chunk, false) })
	step(s.durables && writable && h.up, i, "gets a durable write from the other host", func() { s.request(i, DurableWrite, chunk, true) })
	for _, j := range s.node(i).jobs {
		step(j.durable && j.chunk == chunk && !s.steady, i, "crashes with a durable write in the cache", func() {
			h.cache[chunk] = j.value
			s.crash(i)
		})
	}
}

// relay takes an answer to host i.
func (s *search) relay(i u8, x command) {
	if h := &s.h[i]; h.up && !x.orphaned {
		h.held[slices.Index(h.held[:], command{})] = x
		s.release(i)
	}
}

func (s *search) release(i u8) {
	h := &s.h[i]
	for k, x := range h.held {
		if x != (command{}) && x.after <= h.released {
			h.held[k] = command{}
			s.deliver(1-i, x)
		}
	}
}

func (s *search) verifyHeld() {
	for i := range u8(2) {
		h := &s.h[i]
		busy := h.inbox[0] != 0 || slices.ContainsFunc(s.node(i).jobs, pendingJob.isDurable)
		s.check(busy || h.held == [2]command{}, "releases")
	}
}
