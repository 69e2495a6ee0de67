package formats

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"

	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// maxChunks is how many a disk's file may be cut into: 20 TiB at the usual 2 GiB.
const maxChunks = 10000

// partName is the name of a disk's file, or of its nth chunk (DSP0243, section 7.1).
func partName(d ovf.Disk, n int) string {
	if d.ChunkSize == 0 {
		return d.File
	}
	return fmt.Sprintf("%s.%09d", d.File, n)
}

// nextPart opens the file of a disk that follows n others with so many bytes, or returns io.EOF.
func nextPart[F any](d ovf.Disk, n int, size int64, open func(name string) (F, error)) (none F, _ error) {
	if n > 0 && (d.ChunkSize == 0 || d.FileSize > 0 && size >= d.FileSize) {
		return none, io.EOF
	}
	f, err := open(partName(d, n))
	switch {
	case d.ChunkSize == 0:
		return f, err
	case n > 0 && d.FileSize == 0 && errors.Is(err, fs.ErrNotExist):
		return none, io.EOF
	case err != nil:
		return none, fmt.Errorf("its chunk %09d: %w", n, err)
	case n == maxChunks:
		return none, fmt.Errorf("it has more than %d chunks", maxChunks)
	case size%d.ChunkSize != 0 || size/d.ChunkSize != int64(n):
		return none, pieces.Damaged("its chunk %09d doesn't have %d bytes", n-1, d.ChunkSize)
	}
	return f, nil
}

// diskFile returns the file of a disk whose description is in dir, and the chunks that it is joined of.
func (f *folder) diskFile(dir string, d ovf.Disk, keeper *Image) (whole ova.File, parts []ova.File, err error) {
	size := int64(0)
	for {
		part, err := nextPart(d, len(parts), size, func(name string) (ova.File, error) { return f.find(path.Join(dir, name), keeper) })
		if err == io.EOF {
			break
		}
		if err != nil {
			return whole, nil, err
		}
		parts, size = append(parts, part), size+part.Size()
	}
	if size < d.FileSize {
		return whole, nil, notAsExported(size, d.FileSize)
	}
	if d.ChunkSize == 0 {
		whole, parts = parts[0], nil
	} else {
		whole.Name = path.Join(dir, d.File)
		whole.File, err = pieces.New(size, func(off int64) (pieces.Piece, error) {
			n := min(off/d.ChunkSize, int64(len(parts)-1))
			return pieces.Piece{Start: n * d.ChunkSize, End: n*d.ChunkSize + parts[n].Size(), In: parts[n].File}, nil
		})
	}
	if err == nil && d.Gzip && !isPacked(whole) {
		err = errNotPacked
	}
	return whole, parts, err
}

// joined reads the file of a disk, or its chunks, in order.
type joined struct {
	disk ovf.Disk
	open func(name string) (io.Reader, error)

	part io.Reader // nil before the next one
	n    int
	size int64
	err  error
}

// Read implements io.Reader.
func (j *joined) Read(p []byte) (n int, _ error) {
	for n == 0 && j.err == nil && len(p) > 0 {
		if j.part == nil {
			j.part, j.err = nextPart(j.disk, j.n, j.size, j.open)
			j.n++
			continue
		}
		n, j.err = j.part.Read(p)
		if j.size += int64(n); j.err == io.EOF {
			j.part, j.err = nil, nil
		}
	}
	if j.err == io.EOF && j.size < j.disk.FileSize {
		j.err = notAsExported(j.size, j.disk.FileSize)
	}
	return n, j.err
}
