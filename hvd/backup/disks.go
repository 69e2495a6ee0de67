package backup

import (
	"bytes"
	"container/heap"
	"fmt"
	"io"
	"slices"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// spillName begins the names of the files that hold early records while a backup is written.
const spillName = "early.tmp"

// copier turns a stream's runs into a qcow2 file and an index for each disk.
type copier struct {
	u    *uploader
	m    *Manifest
	sums *summer
	// base is the chain that the runs are compared with: none for a full backup. If the stream has
	// only the changes, nothing is compared.
	base    []*Manifest
	changes bool

	disks  []*diskWriter
	turn   int    // the disk of the ordered runs
	old    layers // that disk in base
	spills []string
}

type diskWriter struct {
	image       *image
	payload     *payload
	preamble    []byte
	data, index *output
	early       early
	done        uint32 // the clusters below have had their turn
	zeros       record // the range of zeros that isn't in the index yet, since it may go on
}

func (c *copier) addDisk(i int, to Recipients) (err error) {
	d, disk := &diskWriter{}, c.m.Disks[i]
	stride, backing := cluster, ""
	if len(to) > 0 {
		stride = sealedCluster
		if d.payload, d.preamble, err = newPayload(to); err != nil {
			return err
		}
	}
	if parent := c.m.Parent(); parent != "" {
		backing = "../" + parent + "/" + disk.Name + ".qcow2"
	}
	d.data = c.u.create(c.m.imageName(i), len(d.preamble)+stride, outputBuffer)
	d.index = c.u.create(c.m.indexName(i), 0, smallBuffer)
	d.image = newImage(disk.Size, backing, func(data []byte, n uint32, last bool) {
		d.data.buf = d.payload.seal(d.data.room(stride), data, n, last)
	})
	c.disks = append(c.disks, d)
	return nil
}

// copy stores the disks, and adds their files to the manifest.
func (c *copier) copy(from stream.Source, to Recipients) (err error) {
	for i := range c.m.Disks {
		if err := c.addDisk(i, to); err != nil {
			return err
		}
	}
	if c.old, err = openLayers(c.u.ctx, c.u.dest, c.base, 0); err != nil {
		return err
	}
	for c.u.ctx.Err() == nil {
		r, err := from.Next(c.u.ctx)
		if err == io.EOF {
			break
		}
		if err == nil {
			err = c.take(r)
		}
		c.u.check(err)
	}
	if want := from.Header().Bytes; uint64(c.m.ReadBytes) != want {
		c.u.check(fmt.Errorf("%w: it ends after %d bytes of %d", stream.ErrFormat, c.m.ReadBytes, want))
	}
	if c.u.ctx.Err() == nil {
		c.u.check(c.turnTo(len(c.disks)))
	}
	return c.u.wait()
}

func (c *copier) take(r stream.Run) error {
	if !c.fits(r) {
		return fmt.Errorf("%w: %d bytes at %d of disk %d", stream.ErrFormat, r.Length, r.Offset, r.Disk)
	}
	c.m.ReadBytes += int64(r.Length)
	start, end := uint32(r.Offset/cluster), clustersOf(r.Offset+uint64(r.Length))
	place := func(rec record, data []byte) error { return c.postpone(r.Disk, rec, data) }
	if !r.Early {
		if err := c.turnTo(r.Disk); err != nil {
			return err
		}
		if err := c.catchUp(start); err != nil {
			return err
		}
		place = c.place
	}
	if r.Data == nil {
		return place(zeroRecord(start, end), nil)
	}
	for data := range slices.Chunk(r.Data, cluster) {
		if len(data) < cluster {
			data = slices.Concat(data, zeroCluster[len(data):])
		}
		rec := zeroRecord(start, start+1)
		if bytes.Equal(data, zeroCluster[:]) {
			data = nil
		} else {
			rec.sum = c.sums.sum(r.Disk, start, data)
		}
		if err := place(rec, data); err != nil {
			return err
		}
		start++
	}
	return nil
}

func (c *copier) fits(r stream.Run) bool {
	if r.Disk < c.turn || r.Disk >= len(c.disks) || r.Length <= 0 || r.Data != nil && len(r.Data) != r.Length {
		return false
	}
	size, n := c.m.Disks[r.Disk].Size, uint64(r.Length)
	return r.Offset < size && n <= size-r.Offset && r.Offset%cluster == 0 && (n%cluster == 0 || r.Offset+n == size)
}

// postpone stores an early cluster, and keeps its record for its turn. It can't be compared first,
// since indexes are read in order.
func (c *copier) postpone(disk int, r record, data []byte) error {
	if data != nil {
		r.host = c.disks[disk].image.add(data)
	}
	heap.Push(&c.disks[disk].early.records, r)
	waiting, most := 0, c.disks[disk]
	for _, d := range c.disks[c.turn:] {
		if waiting += len(d.early.records); len(d.early.records) > len(most.early.records) {
			most = d
		}
	}
	if waiting < maxEarly {
		return nil
	}
	name := fmt.Sprintf("%s.%d", spillName, len(c.spills))
	c.spills = append(c.spills, name)
	return most.early.spill(c.u.create(name, 0, smallBuffer), c.m, clustersOf(most.image.size))
}

// catchUp gives their turn to the early records below a cluster.
func (c *copier) catchUp(below uint32) error {
	for {
		r, ok, err := c.disks[c.turn].early.pop(c.u.ctx, below)
		if !ok || err != nil {
			return err
		}
		if err := c.place(r, nil); err != nil {
			return err
		}
	}
}

// place takes the next record in order: with data that isn't stored yet, of an early cluster that
// is, or of zeros. It stores what differs from the parent.
func (c *copier) place(r record, data []byte) error {
	d := c.disks[c.turn]
	if r.start < d.done {
		return fmt.Errorf("%w: cluster %d of disk %d comes twice or late", stream.ErrFormat, r.start, c.turn)
	}
	if data != nil {
		d.done = r.start + 1
		old, _, err := c.old.at(c.u.ctx, r.start, d.done)
		if err == nil && (old.host == 0 || old.sum != r.sum) {
			r.host = d.image.add(data)
			d.enter(r)
		}
		return err
	}
	if d.done = r.end(); r.host != 0 || c.changes {
		d.enter(r)
		return nil
	}
	for n := r.start; n < d.done; {
		old, _, err := c.old.at(c.u.ctx, n, d.done)
		if err != nil {
			return err
		}
		if n = old.end(); old.host != 0 {
			d.enter(zeroRecord(old.start, n))
		}
	}
	return nil
}

// enter adds a record to the qcow2 file's tables and to the index.
func (d *diskWriter) enter(r record) {
	d.image.link(r)
	if r.host == 0 && r.start == d.zeros.end() {
		d.zeros = zeroRecord(d.zeros.start, r.end())
		return
	}
	d.endZeros()
	if r.host == 0 {
		d.zeros = r
	} else {
		d.index.buf = r.append(d.index.room(recordSize))
	}
}

func (d *diskWriter) endZeros() {
	if d.zeros.end() > d.zeros.start {
		d.index.buf = d.zeros.append(d.index.room(recordSize))
	}
	d.zeros = record{}
}

// turnTo finishes the disks before one.
func (c *copier) turnTo(disk int) (err error) {
	for c.turn < disk {
		if err := c.catchUp(noCluster); err != nil {
			return err
		}
		if err := c.old.check(c.u.ctx); err != nil {
			return err
		}
		d := c.disks[c.turn]
		d.endZeros()
		head := d.payload.seal(d.preamble, d.image.finish(), 0, false)
		c.m.Files = append(c.m.Files, d.data.commit(head), d.index.commit(nil))
		c.disks[c.turn] = nil
		if c.turn++; c.turn < len(c.disks) {
			if c.old, err = openLayers(c.u.ctx, c.u.dest, c.base, c.turn); err != nil {
				return err
			}
		}
	}
	return nil
}
