package backup

import (
	"context"
	"encoding/binary"
	"math"

	"golang.org/x/sync/errgroup"
)

const (
	recordSize = 32
	// recordSize1 is that of format 1, whose clusters aren't compressed. It has no offset, and the
	// number of the file's cluster in the place of the length.
	recordSize1 = 24
	// indexBuffers is the memory for reading the indexes of all layers of a disk.
	indexBuffers = 8 << 20
	// maxPacked bounds a compressed cluster, which zstd makes slightly larger at worst.
	maxPacked = cluster + 512
	// noCluster is beyond every disk.
	noCluster = math.MaxUint32
)

// record is an entry of DISK.index, which has what the qcow2 file's tables have, in ascending
// order, and checksums. It is never encrypted, so that a backup can be compared with its parent
// without the key. Numbers are big-endian.
//
//	0   u32  the cluster of the disk
//	4   u32  its compressed length in bytes; 0: it begins a range of zeros
//	8   16   its checksum (crypt.go); for zeros, the range's length in clusters as u32
//	24  u64  its offset in the qcow2 file
type record struct {
	start, length uint32
	sum           [16]byte
	offset        uint64
}

func zeroRecord(start, end uint32) record {
	r := record{start: start}
	binary.BigEndian.PutUint32(r.sum[:], end-start)
	return r
}

func (r record) end() uint32 {
	if r.length == 0 {
		return r.start + binary.BigEndian.Uint32(r.sum[:])
	}
	return r.start + 1
}

func (r record) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, r.start), r.length)
	return binary.BigEndian.AppendUint64(append(b, r.sum[:]...), r.offset)
}

// parseRecord takes one of either size.
func parseRecord(b []byte) record {
	r := record{start: binary.BigEndian.Uint32(b), length: binary.BigEndian.Uint32(b[4:]), sum: [16]byte(b[8:])}
	if len(b) == recordSize {
		r.offset = binary.BigEndian.Uint64(b[24:])
	} else if r.length != 0 {
		r.offset, r.length = uint64(r.length)*cluster, cluster
	}
	return r
}

// index reads records. Only when it has passed the last one are they known to be undamaged.
type index struct {
	in       *input
	image    source // that it describes
	clusters uint32 // of the disk
	size     int    // of a record
	// doubt, if not nil, is told of damage, which is then passed over.
	doubt  func(*Damage)
	buf    []byte
	record // the current one; after the last, it starts at noCluster
}

func (x *index) advance(ctx context.Context) error {
	for {
		if len(x.buf) == 0 {
			var err error
			if x.buf, err = x.in.next(ctx); !x.tolerates(err) {
				return err
			}
		}
		if len(x.buf) == 0 {
			x.record = zeroRecord(noCluster, noCluster)
			return nil
		}
		b := x.buf[:min(len(x.buf), x.size)]
		if x.buf = x.buf[len(b):]; len(b) == x.size {
			r := parseRecord(b)
			if x.end() <= r.start && r.start < r.end() && r.end() <= x.clusters && r.length <= maxPacked && r.offset < 1<<sectorsShift && !x.isOutlier(r) {
				x.record = r
				return nil
			}
		}
		if err := x.in.damage(x.in.Name + " has an invalid entry"); !x.tolerates(err) {
			return err
		}
	}
}

// isOutlier reports whether a record lies behind the next one. Where damage is passed over, it
// would make all those up to its place count as invalid.
func (x *index) isOutlier(r record) bool {
	if x.doubt == nil || len(x.buf) < x.size {
		return false
	}
	next := parseRecord(x.buf[:x.size])
	return x.end() <= next.start && next.start < r.end()
}

func (x *index) tolerates(err error) bool {
	if d, ok := skippable(err); ok && x.doubt != nil {
		x.doubt(d)
		return true
	}
	return err == nil
}

// layers are the indexes of one disk in a chain, the newest first.
type layers []*index

func openLayers(ctx context.Context, dest Destination, chain []*Manifest, disk int, doubt func(*Damage)) (l layers, err error) {
	for i := len(chain) - 1; i >= 0; i-- {
		m, size := chain[i], recordSize
		if m.Format == 1 {
			size = recordSize1
		}
		files := m.layers(disk)
		for k := len(files) - 1; k >= 0; k-- {
			l = append(l, &index{
				in: &input{source: source{files[k].index, dest, m}}, image: source{files[k].image, dest, m},
				clusters: clustersOf(m.Disks[disk].Size), size: size, doubt: doubt,
			})
		}
	}
	var opening errgroup.Group
	opening.SetLimit(scanners)
	for _, x := range l {
		x.in = newInput(x.in.source, int64(max(256, min(indexBuffers/len(l), 1<<20)/x.size)*x.size))
		opening.Go(func() error { return x.advance(ctx) })
	}
	return l, opening.Wait()
}

// at returns what the disk has from cluster n on, up to limit at most: one cluster of a layer, or
// zeros. n never goes back.
func (l layers) at(ctx context.Context, n, limit uint32) (r record, layer int, err error) {
	for i, x := range l {
		for x.start <= n && x.end() <= n {
			if err := x.advance(ctx); err != nil {
				return r, 0, err
			}
		}
		switch {
		case x.start > n:
			limit = min(limit, x.start)
		case x.length != 0:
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
