package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"golang.org/x/sync/errgroup"
)

const (
	runClusters = stream.MaxRun / cluster
	// A batch has up to 16 MiB of data, and 4 GiB of zeros.
	batchClusters = 256
	batchRuns     = 4096
	// A request reads up to 2 MiB of a file, with the clusters in between that aren't needed.
	requestClusters = 32
	fetchers        = 4
)

// batch is a range of a disk. Its clusters are read in the order of the files, not of the disk, so
// that neighbours in a file share a request, however the layers are interleaved.
type batch struct {
	runs  []stream.Run
	wants []want
	buf   []byte
}

// want is a cluster that is to be read.
type want struct {
	record
	layer int
	into  []byte
}

// fetcher reads the disks of a chain.
type fetcher struct {
	dest  Destination
	chain []*Manifest
	keys  Keys
	sums  *summer

	buffers [fetchers][]byte
}

// layerFile is a qcow2 file that is read.
type layerFile struct {
	source
	payload *payload
	stride  int64 // of its clusters
}

// produce fills the free batches with all disks, in order.
func (f *fetcher) produce(ctx context.Context, free <-chan *batch, full chan<- *batch) error {
	for disk, d := range f.chain[len(f.chain)-1].Disks {
		l, err := openLayers(ctx, f.dest, f.chain, disk)
		if err != nil {
			return err
		}
		files, err := f.openFiles(ctx, disk)
		if err != nil {
			return err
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
			if err := f.fetch(ctx, disk, files, b.wants); err != nil {
				return err
			}
			full <- b // Close takes it, if Next doesn't
		}
		if err := l.check(ctx); err != nil {
			return err
		}
	}
	return nil
}

// openFiles returns a disk's files in the order of its layers.
func (f *fetcher) openFiles(ctx context.Context, disk int) (files []layerFile, err error) {
	for _, m := range slices.Backward(f.chain) {
		file := layerFile{source: m.source(f.dest, m.imageName(disk)), stride: cluster}
		if m.Encrypted {
			head, err := file.head(ctx)
			if err != nil {
				return nil, err
			}
			file.stride = sealedCluster
			if file.payload, err = openPayload(head[:max(0, len(head)-sealedCluster)], f.keys); err != nil {
				return nil, file.damage(file.Name + " can't be decrypted")
			}
		}
		files = append(files, file)
	}
	return files, nil
}

// plan makes b the range from cluster n on, and returns its end.
func (b *batch) plan(ctx context.Context, l layers, disk int, size uint64, n uint32) (uint32, error) {
	clusters := clustersOf(size)
	if need := int(min(clusters, batchClusters)) * cluster; len(b.buf) < need {
		b.buf = make([]byte, need)
	}
	b.runs, b.wants = b.runs[:0], b.wants[:0]
	for n < clusters && len(b.wants) < batchClusters && len(b.runs) < batchRuns {
		r, layer, err := l.at(ctx, n, min(clusters, n+runClusters))
		if err != nil {
			return 0, err
		}
		run := stream.Run{Disk: disk, Offset: uint64(n) * cluster}
		n = r.end()
		run.Length = int(min(size, uint64(n)*cluster) - run.Offset)
		if r.host != 0 {
			run.Data = b.buf[len(b.wants)*cluster:][:run.Length]
			b.wants = append(b.wants, want{r, layer, run.Data[:cluster]})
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

func (f *fetcher) fetch(ctx context.Context, disk int, files []layerFile, wants []want) error {
	slices.SortFunc(wants, func(a, b want) int {
		return cmp.Or(cmp.Compare(a.layer, b.layer), cmp.Compare(a.host, b.host))
	})
	requests := make(chan []want, len(wants))
	for len(wants) > 0 {
		n := 1
		for n < len(wants) && wants[n].layer == wants[0].layer && wants[n].host-wants[0].host < requestClusters {
			n++
		}
		requests <- wants[:n]
		wants = wants[n:]
	}
	close(requests)
	g, ctx := errgroup.WithContext(ctx)
	for i := range f.buffers {
		g.Go(func() error {
			for wants := range requests {
				if err := f.request(ctx, disk, files[wants[0].layer], wants, &f.buffers[i]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// request reads clusters that are close to each other in one file, and checks them.
func (f *fetcher) request(ctx context.Context, disk int, file layerFile, wants []want, buf *[]byte) error {
	first := int64(wants[0].host)
	n := int((int64(wants[len(wants)-1].host) - first + 1) * file.stride)
	*buf = slices.Grow((*buf)[:0], n)[:n]
	if err := file.readAt(ctx, *buf, file.HeadBytes+(first-1)*file.stride); err != nil {
		return err
	}
	for _, w := range wants {
		stored := (*buf)[(int64(w.host)-first)*file.stride:][:file.stride]
		if !file.payload.open(w.into, stored, w.host) || f.sums.sum(disk, w.start, w.into) != w.sum {
			return file.damage(fmt.Sprintf("%s doesn't match %s at byte %d of the disk",
				file.Name, file.of.indexName(disk), int64(w.start)*cluster))
		}
	}
	return nil
}
