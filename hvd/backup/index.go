package backup

import (
	"context"
	"encoding/binary"
	"math"
)

const (
	recordSize = 24
	// indexBuffer is small, since a chain has 32 indexes. It covers 128 MiB of data.
	indexBuffer = 2048 * recordSize
	// noCluster is beyond every disk.
	noCluster = math.MaxUint32
)

// record is an entry of DISK.index, which has what the qcow2 file's tables have, in ascending
// order, and checksums. It is never encrypted, so that a backup can be compared with its parent
// without the key. Numbers are big-endian, and count clusters.
//
//	0  u32  the cluster of the disk
//	4  u32  its cluster in the qcow2 file; 0: it begins a range of zeros
//	8  16   its checksum (crypt.go); for zeros, the range's length as u32
type record struct {
	start, host uint32
	sum         [16]byte
}

func zeroRecord(start, end uint32) record {
	r := record{start: start}
	binary.BigEndian.PutUint32(r.sum[:], end-start)
	return r
}

func (r record) end() uint32 {
	if r.host == 0 {
		return r.start + binary.BigEndian.Uint32(r.sum[:])
	}
	return r.start + 1
}

func (r record) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, r.start)
	return append(binary.BigEndian.AppendUint32(b, r.host), r.sum[:]...)
}

// index reads records. Only when it has passed the last one are they known to be undamaged.
type index struct {
	in       *input
	clusters uint32 // of the disk
	buf      []byte
	record   // the current one; after the last, it starts at noCluster
}

func openIndex(ctx context.Context, f source, clusters uint32) (*index, error) {
	x := &index{in: newInput(f, indexBuffer), clusters: clusters}
	return x, x.advance(ctx)
}

func (x *index) advance(ctx context.Context) (err error) {
	if len(x.buf) == 0 {
		if x.buf, err = x.in.next(ctx); err != nil {
			return err
		}
	}
	if len(x.buf) == 0 {
		x.record = zeroRecord(noCluster, noCluster)
		return nil
	}
	if b, previous := x.buf, x.end(); len(b) >= recordSize {
		u32 := binary.BigEndian.Uint32
		x.record, x.buf = record{u32(b), u32(b[4:]), [16]byte(b[8:])}, b[recordSize:]
		if previous <= x.start && x.start < x.end() && x.end() <= x.clusters {
			return nil
		}
	}
	return x.in.damage(x.in.Name + " has an invalid entry")
}

// layers are the indexes of one disk in a chain, the newest first.
type layers []*index

func openLayers(ctx context.Context, d Destination, chain []*Manifest, disk int) (l layers, err error) {
	for i := len(chain) - 1; i >= 0; i-- {
		m := chain[i]
		x, err := openIndex(ctx, m.source(d, m.indexName(disk)), clustersOf(m.Disks[disk].Size))
		if err != nil {
			return nil, err
		}
		l = append(l, x)
	}
	return l, nil
}

// at returns what the disk has from cluster n on, up to limit at most: one cluster of a layer, or
// zeros. n never goes back.
func (l layers) at(ctx context.Context, n, limit uint32) (r record, layer int, err error) {
	for i, x := range l {
		for x.end() <= n {
			if err := x.advance(ctx); err != nil {
				return r, 0, err
			}
		}
		switch {
		case x.start > n:
			limit = min(limit, x.start)
		case x.host != 0:
			return x.record, i, nil
		default:
			return zeroRecord(n, min(limit, x.end())), i, nil
		}
	}
	return zeroRecord(n, limit), 0, nil
}

// check reads the indexes to their ends, where their checksums are compared.
func (l layers) check(ctx context.Context) error {
	_, _, err := l.at(ctx, noCluster-1, noCluster)
	return err
}
