package backup

import (
	"encoding/binary"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

const (
	cluster     = stream.Cluster
	clusterBits = 16
	l2Entries   = cluster / 8
	// Reference counts have one bit, so that those of 4 TB take 8 MB.
	refsPerBlock = cluster * 8

	flagCopied = 1 << 63 // the reference count is 1
	flagZeros  = 1
)

var zeroCluster [cluster]byte

func clustersOf(size uint64) uint32 { return uint32((size + cluster - 1) / cluster) }

// image writes a qcow2 file of version 3 (QEMU's docs/interop/qcow2.rst) from front to back: data
// as it comes, each L2 table when it is complete, then the L1 table and the reference counts. Only
// the header, cluster 0, is left to the caller.
type image struct {
	size    uint64
	backing string
	emit    func(data []byte, n uint32, last bool) // appends cluster n to the file

	last  uint32 // the cluster that was appended last
	l1    []byte
	l2    []byte // nil: none is begun
	table uint32 // the index of l2 in l1
}

func newImage(size uint64, backing string, emit func([]byte, uint32, bool)) *image {
	tables := (clustersOf(size) + l2Entries - 1) / l2Entries
	return &image{size: size, backing: backing, emit: emit, l1: make([]byte, 8*tables)}
}

// add appends a cluster, and returns its number in the file.
func (q *image) add(data []byte) uint32 {
	q.last++
	q.emit(data, q.last, false)
	return q.last
}

// link enters a record in the tables. Records come in ascending order.
func (q *image) link(r record) {
	entry := uint64(flagZeros)
	if r.host != 0 {
		entry = uint64(r.host)*cluster | flagCopied
	}
	for n := r.start; n < r.end(); n++ {
		if n/l2Entries != q.table {
			q.endTable()
		}
		if q.l2 == nil {
			q.l2, q.table = make([]byte, cluster), n/l2Entries
		}
		binary.BigEndian.PutUint64(q.l2[n%l2Entries*8:], entry)
	}
}

func (q *image) endTable() {
	if q.l2 != nil {
		binary.BigEndian.PutUint64(q.l1[q.table*8:], uint64(q.add(q.l2))*cluster|flagCopied)
		q.l2 = nil
	}
}

// finish appends the remaining tables, and returns the header.
func (q *image) finish() []byte {
	q.endTable()
	buf := make([]byte, cluster)
	addTable := func(table []byte, last bool) (offset uint64) {
		offset = uint64(q.last+1) * cluster
		for len(table) > 0 {
			clear(buf)
			table = table[copy(buf, table):]
			q.last++
			q.emit(buf, q.last, last && len(table) == 0)
		}
		return offset
	}
	l1At := addTable(q.l1, false)

	// The reference counts cover their own clusters.
	var blocks, tableClusters, total uint32
	for total != q.last+1+blocks+tableClusters {
		total = q.last + 1 + blocks + tableClusters
		blocks = (total + refsPerBlock - 1) / refsPerBlock
		tableClusters = clustersOf(uint64(blocks) * 8)
	}
	var refTable []byte
	for block := range blocks {
		clear(buf)
		for i := range min(refsPerBlock, total-block*refsPerBlock) {
			buf[i/8] |= 1 << (i % 8)
		}
		refTable = binary.BigEndian.AppendUint64(refTable, uint64(q.add(buf))*cluster)
	}
	return q.header(l1At, addTable(refTable, true), tableClusters)
}

func (q *image) header(l1At, refTableAt uint64, refTableClusters uint32) []byte {
	const length, backingAt, backingFormat = 104, 512, 0xe2792aca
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
	put32(h[100:], length) // refcount_order, at 96, is 0
	if q.backing != "" {
		put64(h[8:], backingAt)
		put32(h[16:], uint32(copy(h[backingAt:], q.backing)))
		put32(h[length:], backingFormat)
		put32(h[length+4:], uint32(copy(h[length+8:], "qcow2")))
	}
	return h
}
