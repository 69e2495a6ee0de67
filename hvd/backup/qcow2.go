package backup

import (
	"encoding/binary"
	"slices"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

const (
	cluster      = stream.Cluster
	clusterBits  = 16
	l2Entries    = cluster / 8
	refsPerBlock = cluster / 2 // reference counts have 16 bits: compressed clusters share theirs
	// tablesAtOnce is how many L2 tables are written in a row. Each row wastes the rest of a cluster.
	tablesAtOnce = 16

	flagCopied     = 1 << 63 // the reference count is 1
	flagCompressed = 1 << 62
	flagZeros      = 1
	// sectorsShift is where a compressed cluster's entry says how many more sectors it reaches into.
	sectorsShift = 62 - (clusterBits - 8)
)

var zeroCluster [cluster]byte

func clustersOf(size uint64) uint32 { return uint32((size + cluster - 1) / cluster) }

// image writes a qcow2 file of version 3 (QEMU's docs/interop/qcow2.rst) from front to back:
// compressed clusters as they come, L2 tables when some are complete, then the L1 table and the
// reference counts. Only the header, cluster 0, is left to the caller.
type image struct {
	size uint64
	emit func(data []byte, n uint32, last bool) // appends cluster n to the file

	next   uint32   // the cluster of the file that is being filled
	tail   []byte   // its content so far
	refs   []uint16 // by cluster of the file
	l1     []byte
	tables []table // that aren't written yet; the last one is being filled
}

// table is an L2 table, with its index in the L1 table.
type table struct {
	index   uint32
	entries []byte
}

func newImage(size uint64, emit func([]byte, uint32, bool)) *image {
	tables := (clustersOf(size) + l2Entries - 1) / l2Entries
	return &image{size: size, emit: emit, next: 1, refs: []uint16{1}, l1: make([]byte, 8*tables)}
}

// bytes is the size of the file so far.
func (q *image) bytes() uint64 { return uint64(q.next)*cluster + uint64(len(q.tail)) }

// add appends a compressed cluster or a table, and returns its offset in the file.
func (q *image) add(data []byte) (offset uint64) {
	offset = q.bytes()
	for len(data) > 0 {
		if len(q.tail) == 0 {
			q.refs = append(q.refs, 0)
		}
		q.refs[q.next]++
		n := min(len(data), cluster-len(q.tail))
		if q.tail, data = append(q.tail, data[:n]...), data[n:]; len(q.tail) == cluster {
			q.align()
		}
	}
	return offset
}

// align ends the cluster that is being filled.
func (q *image) align() {
	if len(q.tail) > 0 {
		q.emit(append(q.tail, zeroCluster[len(q.tail):]...), q.next, false)
		q.tail, q.next = q.tail[:0], q.next+1
	}
}

// link enters a record in the tables. Records come in ascending order.
func (q *image) link(r record) {
	entry := uint64(flagZeros)
	if r.length != 0 {
		entry = flagCompressed | ((r.offset+uint64(r.length)-1)/512-r.offset/512)<<sectorsShift | r.offset
	}
	for n := r.start; n < r.end(); n++ {
		if len(q.tables) == 0 || q.tables[len(q.tables)-1].index != n/l2Entries {
			if len(q.tables) == tablesAtOnce {
				q.writeTables()
			}
			q.tables = append(q.tables, table{n / l2Entries, make([]byte, cluster)})
		}
		binary.BigEndian.PutUint64(q.tables[len(q.tables)-1].entries[n%l2Entries*8:], entry)
	}
}

func (q *image) writeTables() {
	q.align()
	for _, t := range q.tables {
		binary.BigEndian.PutUint64(q.l1[t.index*8:], q.add(t.entries)|flagCopied)
	}
	q.tables = nil
}

// finish appends the remaining tables, and returns the header.
func (q *image) finish(backing string) []byte {
	q.writeTables()
	l1At := q.add(q.l1)
	q.align()

	// The reference counts cover their own clusters.
	var blocks, tableClusters, total uint32
	for total != q.next+blocks+tableClusters {
		total = q.next + blocks + tableClusters
		blocks = (total + refsPerBlock - 1) / refsPerBlock
		tableClusters = clustersOf(uint64(blocks) * 8)
	}
	q.refs = append(q.refs, slices.Repeat([]uint16{1}, int(total-q.next))...)
	write := func(b []byte) {
		q.emit(append(b, zeroCluster[len(b):]...), q.next, q.next == total-1)
		q.next++
	}
	var refTable []byte
	for counts := range slices.Chunk(q.refs, refsPerBlock) {
		refTable = binary.BigEndian.AppendUint64(refTable, q.bytes())
		block, _ := binary.Append(nil, binary.BigEndian, counts) // it takes any []uint16
		write(block)
	}
	refTableAt := q.bytes()
	for part := range slices.Chunk(refTable, cluster) {
		write(part)
	}
	return q.header(backing, l1At, refTableAt, tableClusters)
}

func (q *image) header(backing string, l1At, refTableAt uint64, refTableClusters uint32) []byte {
	const length, backingAt, backingFormat, hasCompressionType, zstd = 112, 512, 0xe2792aca, 1 << 3, 1
	h := make([]byte, cluster)
	put32, put64 := binary.BigEndian.PutUint32, binary.BigEndian.PutUint64
	copy(h, "QFI\xfb")
	put32(h[4:], 3)
	put32(h[20:], clusterBits)
	put64(h[24:], q.size)
	put32(h[36:], uint32(len(q.l1)/8))
	put64(h[40:], l1At)
	put64(h[48:], refTableAt)
	put32(h[56:], refTableClusters)
	put64(h[72:], hasCompressionType)
	put32(h[96:], 4) // refcount_order
	put32(h[100:], length)
	if h[104] = zstd; backing != "" {
		put64(h[8:], backingAt)
		put32(h[16:], uint32(copy(h[backingAt:], backing)))
		put32(h[length:], backingFormat)
		put32(h[length+4:], uint32(copy(h[length+8:], "qcow2")))
	}
	return h
}
