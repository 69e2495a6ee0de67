package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/semaphore"
)

const (
	runClusters = stream.MaxRun / cluster
	// A batch has up to 16 MiB of data, and 4 GiB of zeros. Two are fetched while one is handed out.
	batchClusters = 256
	batchRuns     = 4096
	batches       = 3
	// A request reads up to maxRequest of a file, with gaps of up to maxGap that aren't needed.
	maxRequest, maxGap = 1 << 20, 16 << 10
	// underWay bounds the requests' bytes, each counting as a cluster at least. It fills a line of
	// 1 Gbit/s and 20 ms also where the clusters are scattered and small.
	underWay = 8 << 20
)

// batch is a range of a disk. Its clusters are read in the order of the files, not of the disk, so
// that neighbours in a file share a request, however the layers are interleaved.
type batch struct {
	disk    int
	runs    []stream.Run
	wants   []want
	buf     []byte
	fetched sync.WaitGroup
}

// want is a cluster that is to be read.
type want struct {
	record
	layer int
	into  []byte
	err   error
}

// fetcher reads the disks of a chain.
type fetcher struct {
	dest    Destination
	catalog catalog
	chain   []*Manifest
	keys    Keys
	sums    *summer
	losses  *Losses // nil: damage ends the stream

	decoder *zstd.Decoder
	room    *semaphore.Weighted
}

// layerFile is a qcow2 file that is read.
type layerFile struct {
	source
	// open returns nil for a file that isn't encrypted. Layers that nothing is needed of stay unread.
	open func() (*payload, error)
}

// produce fills the free batches with all disks, in order. It hands them on while they are fetched.
func (f *fetcher) produce(ctx context.Context, free <-chan *batch, full chan<- *batch) (err error) {
	f.room = semaphore.NewWeighted(underWay)
	if f.decoder, err = zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxWindow(2*cluster)); err != nil {
		return err
	}
	for disk, d := range f.chain[len(f.chain)-1].Disks {
		var doubt func(*Damage)
		if f.losses != nil {
			doubt = func(cause *Damage) { f.losses.doubt(cause, "disk "+d.Name+" may have older content anywhere") }
		}
		l, err := openLayers(ctx, f.dest, f.chain, disk, doubt)
		if err != nil {
			return err
		}
		var files []layerFile
		for _, x := range l {
			files = append(files, layerFile{x.image, sync.OnceValues(func() (*payload, error) { return f.decrypter(ctx, x.image) })})
		}
		for n := uint32(0); n < clustersOf(d.Size); {
			var b *batch
			select {
			case b = <-free:
			case <-ctx.Done():
				return ctx.Err()
			}
			if n, err = b.plan(ctx, l, disk, d.Size, n); err != nil {
				return err
			}
			f.fetch(ctx, b, files)
			full <- b // Close takes it, if Next doesn't
		}
		if err := l.check(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (f *fetcher) decrypter(ctx context.Context, file source) (*payload, error) {
	if !file.of.Encrypted {
		return nil, nil
	}
	preamble := make([]byte, max(0, file.HeadBytes-sealedCluster))
	if err := file.readAt(ctx, preamble, 0); err != nil {
		return nil, err
	}
	p, err := openPayload(preamble, f.keys)
	if err != nil {
		return nil, file.damage(file.Name + " can't be decrypted")
	}
	return p, nil
}

// plan makes b the range from cluster n on, and returns its end.
func (b *batch) plan(ctx context.Context, l layers, disk int, size uint64, n uint32) (uint32, error) {
	clusters := clustersOf(size)
	if need := int(min(clusters, batchClusters)) * cluster; len(b.buf) < need {
		b.buf = make([]byte, need)
	}
	b.disk, b.runs, b.wants = disk, b.runs[:0], b.wants[:0]
	for n < clusters && len(b.wants) < batchClusters && len(b.runs) < batchRuns {
		r, layer, err := l.at(ctx, n, min(clusters, n+runClusters))
		if err != nil {
			return 0, err
		}
		run := stream.Run{Disk: disk, Offset: uint64(n) * cluster}
		n = r.end()
		run.Length = int(min(size, uint64(n)*cluster) - run.Offset)
		if r.length != 0 {
			run.Data = b.buf[len(b.wants)*cluster:][:run.Length]
			b.wants = append(b.wants, want{record: r, layer: layer, into: run.Data[:cluster:cluster]})
		}
		if i := len(b.runs) - 1; i >= 0 && run.Data != nil && b.runs[i].Data != nil && b.runs[i].Length < stream.MaxRun {
			last := &b.runs[i] // its data ends where this one's begins
			last.Length += run.Length
			last.Data = last.Data[:last.Length]
		} else {
			b.runs = append(b.runs, run)
		}
	}
	return n, nil
}

// fetch begins the requests of a batch.
func (f *fetcher) fetch(ctx context.Context, b *batch, files []layerFile) {
	slices.SortFunc(b.wants, func(a, b want) int {
		return cmp.Or(cmp.Compare(a.layer, b.layer), cmp.Compare(a.offset, b.offset))
	})
	for rest := b.wants; len(rest) > 0; {
		first, n := rest[0].offset, 1
		end := first + uint64(rest[0].length)
		for ; n < len(rest) && rest[n].layer == rest[0].layer && rest[n].offset <= end+maxGap && end-first < maxRequest; n++ {
			end = max(end, rest[n].offset+uint64(rest[n].length))
		}
		wants, weight := rest[:n], int64(max(end-first, cluster))
		if rest = rest[n:]; f.room.Acquire(ctx, weight) != nil {
			wants[0].err = ctx.Err() // which ends the stream
			return
		}
		b.fetched.Go(func() {
			defer f.room.Release(weight)
			f.request(ctx, b.disk, files[wants[0].layer], wants, end)
		})
	}
}

// request reads clusters that are close to each other in one file, and checks them.
func (f *fetcher) request(ctx context.Context, disk int, file layerFile, wants []want, end uint64) {
	first := wants[0].offset
	data, err := f.read(ctx, file, first, end)
	for i := range wants {
		w := &wants[i]
		switch {
		case f.losses != nil && len(wants) > 1 && errors.Is(err, ErrDamaged): // perhaps not of them all
			f.request(ctx, disk, file, wants[i:i+1], w.offset+uint64(w.length))
		case err != nil:
			w.err = err
		case !f.unpack(w.into, data[w.offset-first:][:w.length], file.of.Format) || f.sums.sum(disk, w.start, w.into) != w.sum:
			w.err = file.damage(fmt.Sprintf("%s doesn't match its index at byte %d of the disk", file.Name, int64(w.start)*cluster))
		}
	}
}

// read returns a range of a qcow2 file, decrypted.
func (f *fetcher) read(ctx context.Context, file layerFile, first, end uint64) ([]byte, error) {
	p, err := file.open()
	if err != nil {
		return nil, err
	}
	from, to := p.locate(first), p.locate(end-1)+1
	// Asking the destination would take hours if much of a file is lost.
	if s := f.catalog.find(file.folder()); s != nil {
		lack := s.files.lack(file.StoredFile)
		if name, at, _ := file.locate(to - 1); lack != "" && at >= s.files[name] {
			return nil, file.damage(lack)
		}
	}
	stored := make([]byte, to-from)
	if err := file.readAt(ctx, stored, from); err != nil {
		return nil, err
	}
	return p.decrypt(stored, first), nil
}

func (f *fetcher) unpack(into, packed []byte, format int) bool {
	if format == 1 {
		return copy(into, packed) == cluster
	}
	out, err := f.decoder.DecodeAll(packed, into[:0])
	return err == nil && copy(into, out) == cluster
}

// settle waits for a batch's requests. It returns their first error, but for damage that is skipped.
func (f *fetcher) settle(b *batch) error {
	b.fetched.Wait()
	slices.SortFunc(b.wants, func(a, b want) int { return cmp.Compare(a.start, b.start) })
	for _, w := range b.wants {
		cause, damaged := skippable(w.err)
		switch {
		case damaged && f.losses != nil:
			d, offset := f.chain[len(f.chain)-1].Disks[b.disk], int64(w.start)*cluster
			f.losses.add(d.Name, offset, min(cluster, int64(d.Size)-offset), cause)
			clear(w.into)
		case w.err != nil:
			return w.err
		}
	}
	return nil
}
