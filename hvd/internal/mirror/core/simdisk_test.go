package core

import (
	"bytes"
	"math/rand/v2"
	"slices"
)

// simDisk has sectors of one byte. Its write cache reaches the medium sector by sector, in any
// order, so a power cut tears and reorders writes. A torn header is garbage.
type simDisk struct {
	headers       [2][]byte
	record, marks []byte
	cache, medium []byte
	bad           []bool // unreadable until written
	wasBad        bool
}

func newSimDisk(g Geometry, h Header, content []byte) *simDisk {
	return &simDisk{
		headers: [2][]byte{h.Block(), h.Block()}, record: make([]byte, 2*HeaderBlock), marks: make([]byte, g.MapSize(int64(len(content)))),
		cache: slices.Clone(content), medium: slices.Clone(content), bad: make([]bool, len(content)),
	}
}

func (d *simDisk) header() Stored {
	h, err := ParseHeader(slices.Concat(d.headers[0], d.headers[1], d.record))
	if err != nil {
		panic("both headers are lost")
	}
	return h
}

// simJob is a job at a disk. It takes effect at one moment, and is reported at a later one.
type simJob struct {
	*Job
	asked        *Job  // the same, unless release 0.3.0 does something else
	dirty        []int // a flush: the sectors that it covers
	executed, ok bool
}

func (d *simDisk) start(j *Job, old bool) *simJob {
	s := &simJob{Job: j, asked: j}
	if old && j.Durable {
		s.Job = release030(j)
	}
	for i := 0; j.Kind == Flush && i < len(d.cache); i++ {
		if d.cache[i] != d.medium[i] {
			s.dirty = append(s.dirty, i)
		}
	}
	return s
}

// execute does a job. With torn set it does a random part of it.
func (d *simDisk) execute(g Geometry, j *simJob, torn *rand.Rand) {
	skips := func() bool { return torn != nil && torn.IntN(2) == 0 }
	j.executed, j.ok = true, torn == nil
	at := j.Off - StoreOffset
	switch {
	case j.Kind == Flush:
		for _, i := range j.dirty {
			if !skips() {
				d.medium[i] = d.cache[i]
			}
		}
	case j.Off == RecordOffset:
		for i := range 2 {
			block, other := d.record[i*HeaderBlock:][:HeaderBlock], d.record[(1-i)*HeaderBlock:][:HeaderBlock]
			if !skips() {
				copy(block, j.Data)
			} else if skips() && parseRecord(other) != (Record{}) { // a drive tears one sector, not both
				block[torn.IntN(50)] = 0x55
			}
		}
	case j.Off < MapOffset:
		if !skips() {
			d.headers[j.Off/HeaderBlock] = j.Data
		} else if skips() {
			d.headers[j.Off/HeaderBlock] = slices.Concat(j.Data[:torn.IntN(100)], bytes.Repeat([]byte{0x55}, HeaderBlock))[:HeaderBlock]
		}
	case j.Off < StoreOffset:
		for i, b := range j.Data {
			if !skips() {
				d.marks[j.Off-MapOffset+int64(i)] = b
			}
		}
	case j.Kind == Read || j.Kind == Sum:
		j.Data, j.ok = slices.Clone(d.cache[at:at+j.Len]), j.ok && !slices.Contains(d.bad[at:at+j.Len], true)
		if j.Kind == Sum && j.ok {
			j.Sums = g.Sums(j.Key, j.Data)
		}
	default:
		for i := range j.Len {
			if skips() {
				continue
			}
			if d.cache[at+i], d.bad[at+i] = 0, false; j.Kind == Write {
				d.cache[at+i] = j.Data[i]
			}
			if j.Durable && !skips() {
				d.medium[at+i] = d.cache[at+i]
			}
		}
	}
}

// loseCache is a power cut or a failed flush.
func (d *simDisk) loseCache(r *rand.Rand) {
	for i := range d.cache {
		if r.IntN(2) == 0 {
			d.medium[i] = d.cache[i]
		}
	}
	copy(d.cache, d.medium)
}
