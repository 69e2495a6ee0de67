package main

import (
	"cmp"
	"slices"
)

// queue hands out steps and the cores for them. It is pure.
type queue struct {
	waiting []*result
	free    []int
	cores   int
}

// newQueue puts the steps in the order that leaves cores idle for the shortest time: those with
// several cores, and then the others from the longest to the shortest, which fill the last gaps.
// Steps that have never passed precede all others, since they are the likeliest to fail.
func newQueue(steps []*result, cpus []int) *queue {
	q := &queue{waiting: slices.Clone(steps), free: slices.Clone(cpus), cores: len(cpus)}
	slices.SortStableFunc(q.waiting, func(a, b *result) int {
		first := cmp.Or(min(len(a.Key), 1)-min(len(b.Key), 1), b.Cores-a.Cores)
		if first != 0 || a.Cores > 1 {
			return first
		}
		return b.Minutes - a.Minutes
	})
	return q
}

// next returns the first step for which enough cores are free, or nil.
func (q *queue) next() *result {
	i := slices.IndexFunc(q.waiting, func(r *result) bool { return min(r.Cores, q.cores) <= len(q.free) })
	if i < 0 {
		return nil
	}
	r := q.waiting[i]
	n := min(r.Cores, q.cores)
	r.cpus, q.free = slices.Clone(q.free[:n]), q.free[n:]
	q.waiting = slices.Delete(q.waiting, i, i+1)
	return r
}

// ended frees a step's cores.
func (q *queue) ended(r *result) { q.free = append(q.free, r.cpus...) }

// plan returns how many minutes the steps take if each takes what it declares.
func plan(steps []*result, cpus []int) (minutes int) {
	q, ends := newQueue(steps, cpus), map[int][]*result{}
	for ; ; minutes++ {
		for _, r := range ends[minutes] {
			q.ended(r)
		}
		delete(ends, minutes)
		for r := q.next(); r != nil; r = q.next() {
			ends[minutes+r.Minutes] = append(ends[minutes+r.Minutes], r)
		}
		if len(ends) == 0 {
			return minutes
		}
	}
}
