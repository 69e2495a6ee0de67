package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/klauspost/compress/zstd"
)

const (
	// A layer ends when it has 1/layerShare of the disks' size, or has taken layerTime and that
	// share of the backup's time so far. A host's death costs one, and a restore opens them all.
	layerShare = 32
	layerTime  = 10 * time.Minute
	maxLayer   = 128 << 30
	// worthKeeping is the size from which a layer is noted for the next attempt.
	worthKeeping = 1 << 20

	// Clusters are compressed by up to maxPackers goroutines, packAtOnce at a time.
	packAtOnce = 64
	maxPackers = 4
	maxQueued  = 1024
)

// Tests lower these.
var (
	minLayer uint64 = 32 << 20
	// minLayerTime is long against the round trips that end a layer.
	minLayerTime = 10 * time.Second
	// maxEarly is how many records of early runs wait in memory: 8 MiB, for 16 GiB of disk. Then
	// their layer ends.
	maxEarly = 256 << 10
)

// copier turns a stream's runs into layers.
type copier struct {
	*writer
	u     *uploader
	sums  *summer
	total uint64 // of the stream's runs
	begun time.Time

	turn int    // the disk of the ordered runs
	done uint32 // its clusters below have had their turn
	old  layers // that disk in the base

	reads *tally

	queue   []item
	packing int      // items with data
	buffers [][]byte // two for each of them
	encoder *zstd.Encoder

	open []*layer // by disk; nil: none is begun
}

// item is a record on its way into a layer.
type item struct {
	record
	disk  int
	early bool
	// skip says that the base has the range as it is.
	skip         bool
	data, packed []byte
}

// copy stores the disks, and adds their files to the manifest. If the stream breaks off, it calls
// lost, and finishes the layers that are begun.
func (c *copier) copy(ctx context.Context, from stream.Source, lost func()) (err error) {
	c.open, c.total, c.begun = make([]*layer, len(c.m.Disks)), from.Header().Bytes, time.Now()
	c.reads = newTally(c.m, c.base)
	c.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(min(maxPackers, runtime.GOMAXPROCS(0))),
		zstd.WithWindowSize(cluster), zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return err
	}
	if c.old, err = openLayers(c.u.ctx, c.dest, c.base, 0, nil); err != nil {
		return err
	}
	reading, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	defer context.AfterFunc(c.u.ctx, func() { stop(c.u.err()) })()
	for c.u.err() == nil {
		r, err := from.Next(reading)
		switch {
		case err == io.EOF && uint64(c.m.ReadBytes) != c.total:
			return fmt.Errorf("%w: it ends after %d bytes of %d", stream.ErrFormat, c.m.ReadBytes, c.total)
		case err == io.EOF:
			err := c.turnTo(len(c.open))
			c.m.Reads = c.reads.bytes
			return err
		case err != nil && c.u.err() == nil:
			if resumable(ctx, err) {
				lost()
				c.keep()
			}
			return err
		case err == nil:
			c.u.check(c.take(r))
		}
	}
	return c.u.err()
}

// keep finishes what it can for the next attempt.
func (c *copier) keep() {
	c.u.check(c.flush())
	for disk, l := range c.open {
		if l != nil && l.image.bytes() >= worthKeeping && c.u.err() == nil {
			c.u.check(c.endLayer(disk))
		}
	}
}

func (c *copier) take(r stream.Run) error {
	if !c.fits(r) {
		return fmt.Errorf("%w: %d bytes at %d of disk %d", stream.ErrFormat, r.Length, r.Offset, r.Disk)
	}
	start, end := uint32(r.Offset/cluster), clustersOf(r.Offset+uint64(r.Length))
	if !r.Early {
		if err := c.turnTo(r.Disk); err != nil {
			return err
		}
	}
	if r.Disk == c.turn && start < c.done {
		return errTwice(start)
	}
	if !r.Early {
		c.done = end
	}
	for start < end {
		next := item{record: zeroRecord(start, end), disk: r.Disk, early: r.Early}
		if r.Data != nil {
			data := r.Data[:min(len(r.Data), cluster)]
			if r.Data = r.Data[len(data):]; len(data) < cluster {
				data = slices.Concat(data, zeroCluster[len(data):])
			}
			if next.record = zeroRecord(start, start+1); !bytes.Equal(data, zeroCluster[:]) {
				next.data, next.length, next.sum = data, cluster, c.sums.sum(r.Disk, start, data)
			}
		}
		if err := c.compare(&next); err != nil {
			return err
		}
		if err := c.enqueue(next); err != nil {
			return err
		}
		start = next.end()
	}
	c.m.ReadBytes += int64(r.Length)
	return nil
}

func (c *copier) fits(r stream.Run) bool {
	if r.Disk < c.turn || r.Disk >= len(c.open) || r.Length <= 0 || r.Data != nil && len(r.Data) != r.Length {
		return false
	}
	size, n := c.m.Disks[r.Disk].Size, uint64(r.Length)
	return r.Offset < size && n <= size-r.Offset && r.Offset%cluster == 0 && (n%cluster == 0 || r.Offset+n == size)
}

// compare marks what the base has already, and shortens zeros to a part that is alike there. Early
// clusters can't be compared, since indexes are read in order.
func (c *copier) compare(x *item) error {
	if x.early {
		x.skip = x.data == nil && len(c.base) == 0
		if len(c.base) > 0 {
			c.reads.storedEarly(*x)
		}
		return nil
	}
	if err := c.reads.skipTo(c.u.ctx, x.disk, c.old, x.start); err != nil {
		return err
	}
	old, layer, err := c.old.at(c.u.ctx, x.start, x.end())
	if err != nil {
		return err
	}
	if x.data == nil {
		x.record, x.skip = zeroRecord(x.start, old.end()), old.length == 0
	} else if old.length != 0 && old.sum == x.sum {
		x.data, x.skip = nil, true
	}
	if x.skip {
		c.reads.kept(x.disk, c.old, old, layer)
	}
	c.reads.next = x.end()
	return nil
}

func (c *copier) enqueue(x item) error {
	if x.data != nil {
		if len(c.buffers) == 2*c.packing {
			c.buffers = append(c.buffers, make([]byte, 0, cluster), make([]byte, 0, maxPacked))
		}
		x.data, x.packed = append(c.buffers[2*c.packing], x.data...), c.buffers[2*c.packing+1]
		c.packing++
	}
	if c.queue = append(c.queue, x); c.packing < packAtOnce && len(c.queue) < maxQueued {
		return nil
	}
	return c.flush()
}

// flush compresses the queue's clusters, and stores it.
func (c *copier) flush() error {
	queue := c.queue
	work := make(chan *item, c.packing)
	for i := range queue {
		if queue[i].data != nil {
			work <- &queue[i]
		}
	}
	close(work)
	var packers sync.WaitGroup
	for range min(maxPackers, c.packing) {
		packers.Go(func() {
			for x := range work {
				x.packed = c.encoder.EncodeAll(x.data, x.packed)
			}
		})
	}
	packers.Wait()
	c.queue, c.packing = c.queue[:0], 0
	for _, x := range queue {
		if err := c.place(x); err != nil {
			return err
		}
	}
	return nil
}

func (c *copier) place(x item) error {
	if x.skip && c.open[x.disk] == nil {
		return nil
	}
	l, err := c.layer(x.disk)
	if err == nil && !x.early {
		err = l.catchUp(x.start, x.end())
	}
	if err != nil || x.skip {
		return err
	}
	if x.data != nil {
		x.length, x.offset = uint32(len(x.packed)), l.image.add(x.packed)
	}
	c.reads.stored(x)
	if x.early {
		l.postpone(x.record)
	} else {
		l.enter(x.record)
	}
	if c.isFull(x.disk) {
		return c.endLayer(x.disk)
	}
	return nil
}

// layer returns the one that a disk's clusters go to.
func (c *copier) layer(disk int) (_ *layer, err error) {
	if c.open[disk] == nil {
		c.open[disk], err = newLayer(c.u, c.m, disk, c.to, func() string { return c.stem(disk) })
	}
	return c.open[disk], err
}

// stem names a layer. Nothing can be renamed later, and a disk's last layer has the disk's own
// name. So one gets that name if little is left to come, and else an empty one may have to follow.
func (c *copier) stem(disk int) string {
	d := c.m.Disks[disk]
	left := min(c.total-min(c.total, uint64(c.m.ReadBytes))+packAtOnce*cluster, d.Size)
	if disk < c.turn || left <= min(c.layerBytes(), 4<<30) {
		return d.Name
	}
	return c.numbered(disk)
}

func (c *copier) numbered(disk int) string {
	return fmt.Sprintf("%s.%d", c.m.Disks[disk].Name, len(c.m.layers(disk))+1)
}

func (c *copier) layerBytes() uint64 {
	return min(max(c.m.diskBytes()/layerShare, minLayer), c.mostLayerBytes())
}

func (c *copier) mostLayerBytes() uint64 {
	if limit := c.dest.MaxFile(); limit > 0 { // so that no upload waits for its head for days
		return min(maxLayer, uint64(limit)/4*3)
	}
	return maxLayer
}

func (c *copier) isFull(disk int) bool {
	l, waiting := c.open[disk], 0
	for _, other := range c.open {
		if other != nil {
			waiting += len(other.early)
		}
	}
	switch {
	case l.stem == c.m.Disks[disk].Name:
		return false
	case l.image.bytes() >= c.mostLayerBytes(), waiting >= maxEarly && len(l.early)*len(c.open) >= waiting:
		return true
	case l.image.bytes() >= c.layerBytes():
		return time.Since(l.begun) >= minLayerTime
	}
	return l.image.bytes() >= minLayer && time.Since(l.begun) >= layerTime+l.begun.Sub(c.begun)/layerShare
}

// endLayer finishes a disk's layer, and notes that at the destination.
func (c *copier) endLayer(disk int) error {
	l := c.open[disk]
	if l.stem == "" && disk >= c.turn { // more may follow
		l.stem = c.numbered(disk)
	}
	files, err := l.finish(c.backing(disk))
	if c.open[disk] = nil; err != nil {
		return err
	}
	if c.m.Files = append(c.m.Files, files...); files[0].Bytes < worthKeeping {
		return nil
	}
	return c.checkpoint(c.u.ctx)
}

// backing is the file that a disk's next layer builds on, as it is named once it is decrypted.
func (c *copier) backing(disk int) string {
	if list := c.m.layers(disk); len(list) > 0 {
		f := list[len(list)-1].image
		name := strings.TrimSuffix(f.Name, ageSuffix)
		if f.From != "" {
			return "../" + f.From + "/" + name
		}
		return name
	}
	if parent := c.m.Parent(); parent != "" {
		return backingName(parent, c.m.Disks[disk])
	}
	return ""
}

// backingName is how a qcow2 file names the last layer of another backup's disk.
func backingName(id string, d stream.Disk) string { return "../" + id + "/" + d.Name + imageSuffix }

// turnTo finishes the disks before one.
func (c *copier) turnTo(next int) (err error) {
	for c.turn < next {
		disk := c.turn
		if err := c.reads.skipTo(c.u.ctx, disk, c.old, clustersOf(c.m.Disks[disk].Size)); err != nil {
			return err
		}
		if err := cmp.Or(c.flush(), c.old.check(c.u.ctx)); err != nil {
			return err
		}
		c.turn, c.done, c.reads.next = c.turn+1, 0, 0
		for !c.m.hasTop(disk) {
			if _, err := c.layer(disk); err != nil {
				return err
			}
			if err := c.endLayer(disk); err != nil {
				return err
			}
		}
		if c.turn < len(c.open) {
			if c.old, err = openLayers(c.u.ctx, c.dest, c.base, c.turn, nil); err != nil {
				return err
			}
		}
	}
	return nil
}
