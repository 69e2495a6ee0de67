package core

import (
	"github.com/anishathalye/porcupine"
)

// history is what initiators saw. It must be that of one disk with a write cache, which restarts
// whenever a host begins to serve, and then may have lost what wasn't flushed.
type history struct {
	now      int64
	restarts []int64 // their times
	contents [][]byte
	calls    []*call
}

type call struct {
	*Request
	period       int // the number of restarts before its host began to serve
	term         uint64
	began, ended int64 // 0 without an answer
	stream       int   // on which a relayed one came
}

func (h *history) tick() int64 {
	h.now += 2
	return h.now
}

// access is one sector's part in a call or a restart.
type access struct {
	sees, writes, flushes, restarts bool
	seen, written                   byte
}

type sector struct {
	value    byte
	possible [4]uint64 // the values that a restart may show
}

var cachedDisk = porcupine.Model{
	Init: func() any { return sector{possible: [4]uint64{1}} },
	Step: func(state, in, _ any) (bool, any) {
		s, a := state.(sector), in.(access)
		ok := !a.sees || a.seen == s.value
		if a.restarts {
			ok, s.value = s.possible[a.seen/64]>>(a.seen%64)&1 == 1, a.seen
		}
		if a.writes {
			s.value = a.written
		}
		if a.flushes || a.restarts {
			s.possible = [4]uint64{}
		}
		s.possible[s.value/64] |= 1 << (s.value % 64)
		return ok, s
	},
}

// operations returns the history of one sector. A call takes effect before the restart that ends
// its period, however late it is answered. A write that failed may take effect just before that.
func (h *history) operations(at int64) (ops []porcupine.Operation) {
	for i, when := range h.restarts {
		ops = append(ops, porcupine.Operation{Input: access{restarts: true, seen: h.contents[i][at]}, Call: when, Return: when})
	}
	for _, c := range h.calls {
		limit, answered := h.now+1, c.ended != 0 && c.Err == nil
		if c.period < len(h.restarts) {
			limit = h.restarts[c.period] - 1
		}
		i, a := at-c.Off, access{flushes: c.Kind == Flush, writes: c.writes()}
		if c.began > limit || !a.flushes && (i < 0 || i >= c.Len) || !answered && (!a.writes || c.Err == ErrUnreadable) {
			continue
		}
		if c.Data != nil {
			a.written = c.Data[i]
		}
		op := porcupine.Operation{Call: limit, Return: limit}
		if answered {
			op.Call, op.Return = c.began, min(c.ended, limit)
			a.flushes = a.flushes || c.Kind == DurableWrite
			if a.sees = c.Kind == Read || c.Kind == Swap; a.sees {
				a.seen, a.writes = c.Found[i], c.Kind == Swap && string(c.Found) == string(c.Old)
			}
		}
		op.Input = a
		ops = append(ops, op)
	}
	return ops
}

// violation returns a sector whose history is not linearizable, or -1.
func (h *history) violation(size int64) int64 {
	for at := range size {
		if !porcupine.CheckOperations(cachedDisk, h.operations(at)) {
			return at
		}
	}
	return -1
}
