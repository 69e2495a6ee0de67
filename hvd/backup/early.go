package backup

import (
	"container/heap"
	"context"
)

// maxEarly is how many records of early runs wait in memory: 6 MiB, for 16 GiB of disk. More go to
// the destination as sorted files, each of which then takes indexBuffer. Tests lower it.
var maxEarly = 256 << 10

// early holds the records of a disk's early runs until their turn.
type early struct {
	records records
	spilled []*index
}

// pop removes the lowest record, if it starts below a cluster.
func (e *early) pop(ctx context.Context, below uint32) (r record, ok bool, err error) {
	var from *index
	for _, x := range e.spilled {
		if x.start < below {
			from, below = x, x.start
		}
	}
	switch {
	case len(e.records) > 0 && e.records[0].start < below:
		return heap.Pop(&e.records).(record), true, nil
	case from != nil:
		r = from.record
		return r, true, from.advance(ctx)
	}
	return r, false, nil
}

// spill moves the records from memory to a file.
func (e *early) spill(o *output, of *Manifest, clusters uint32) error {
	for len(e.records) > 0 {
		o.buf = heap.Pop(&e.records).(record).append(o.room(recordSize))
	}
	file := o.commit(nil)
	if err := o.u.wait(); err != nil {
		return err
	}
	x, err := openIndex(o.u.ctx, source{file, o.u.dest, of}, clusters)
	e.records, e.spilled = nil, append(e.spilled, x)
	return err
}

// records is a heap.
type records []record

func (h records) Len() int           { return len(h) }
func (h records) Less(i, j int) bool { return h[i].start < h[j].start }
func (h records) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *records) Push(r any)        { *h = append(*h, r.(record)) }

func (h *records) Pop() any {
	r := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return r
}
