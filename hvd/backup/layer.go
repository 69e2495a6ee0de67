package backup

import (
	"container/heap"
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// layer is a qcow2 file that is being written, with its index. A disk's layers in one backup build
// on each other, and what an interruption leaves of the backup are those that were finished.
type layer struct {
	image       *image
	payload     *payload
	preamble    []byte
	data, index *output
	begun       time.Time
	stem        string // of its files' names; empty until it is needed

	early   records // of clusters that are stored, and wait for their turn in the tables
	entered uint32  // the clusters below have had their turn
	zeros   record  // the range of zeros that isn't in the index yet, since it may go on
}

// newLayer asks stem for the name as late as it can.
func newLayer(u *uploader, m *Manifest, disk int, to Recipients, stem func() string) (l *layer, err error) {
	l = &layer{begun: time.Now()}
	stride := cluster
	if len(to) > 0 {
		stride = sealedCluster
		if l.payload, l.preamble, err = newPayload(to); err != nil {
			return nil, err
		}
	}
	named := func(suffix string) func() string {
		return func() string {
			if l.stem == "" {
				l.stem = stem()
			}
			return l.stem + suffix
		}
	}
	l.data = u.create(named(m.secret(imageSuffix)), len(l.preamble)+stride, outputBuffer)
	l.index = u.create(named(indexSuffix), 0, smallBuffer)
	l.image = newImage(m.Disks[disk].Size, func(data []byte, n uint32, last bool) {
		l.data.buf = l.payload.seal(l.data.room(stride), data, n, last)
	})
	return l, nil
}

func errTwice(n uint32) error {
	return fmt.Errorf("%w: cluster %d comes twice or late", stream.ErrFormat, n)
}

func (l *layer) postpone(r record) { heap.Push(&l.early, r) }

// catchUp enters the early records before a range, which must have none itself.
func (l *layer) catchUp(start, end uint32) error {
	for len(l.early) > 0 && l.early[0].start < end {
		r := heap.Pop(&l.early).(record)
		if r.start < l.entered || r.end() > start {
			return errTwice(r.start)
		}
		l.enter(r)
	}
	return nil
}

// enter adds a record to the qcow2 file's tables and to the index.
func (l *layer) enter(r record) {
	l.image.link(r)
	if l.entered = r.end(); r.length == 0 && r.start == l.zeros.end() {
		l.zeros = zeroRecord(l.zeros.start, r.end())
		return
	}
	l.endZeros()
	if r.length == 0 {
		l.zeros = r
	} else {
		l.index.buf = r.append(l.index.room(recordSize))
	}
}

func (l *layer) endZeros() {
	if l.zeros.end() > l.zeros.start {
		l.index.buf = l.zeros.append(l.index.room(recordSize))
	}
	l.zeros = record{}
}

// finish stores the rest, and returns the two files.
func (l *layer) finish(backing string) ([]StoredFile, error) {
	if err := l.catchUp(noCluster, noCluster); err != nil {
		return nil, err
	}
	l.endZeros()
	head := l.payload.seal(l.preamble, l.image.finish(backing), 0, false)
	return []StoredFile{l.data.commit(head), l.index.commit(nil)}, l.data.u.err()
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
