package backup

import (
	"context"
	"errors"
	"sync"

	"github.com/zeebo/xxh3"
)

const (
	// outputBuffer is what a destination is given at once.
	outputBuffer = 16 * sealedCluster
	// smallBuffer is enough for an index, which grows by 32 bytes a cluster.
	smallBuffer = 64 << 10
)

// uploader writes the files of one backup. While one buffer is stored, the next is filled.
// After the first error it stores nothing more.
type uploader struct {
	ctx  context.Context // ends with the first error as its cause
	fail context.CancelCauseFunc
	dest Destination
	dir  string

	busy  sync.WaitGroup // with the buffer that was flushed last
	spare map[int][]byte // by capacity: the buffer that was flushed last
	open  map[*output]bool
}

func newUploader(ctx context.Context, dest Destination, dir string) *uploader {
	u := &uploader{dest: dest, dir: dir, spare: map[int][]byte{}, open: map[*output]bool{}}
	u.ctx, u.fail = context.WithCancelCause(ctx)
	return u
}

func (u *uploader) check(err error) {
	if err != nil {
		u.fail(err)
	}
}

func (u *uploader) err() error { return context.Cause(u.ctx) }

// close interrupts what is under way, and frees the files that weren't committed.
func (u *uploader) close() {
	u.fail(nil)
	u.busy.Wait()
	for o := range u.open {
		o.close()
	}
}

// output is a file that is being written. Its user appends to what room returns.
type output struct {
	StoredFile
	u    *uploader
	name func() string // is asked with the first buffer
	size int           // of buf
	buf  []byte
	hash *xxh3.Hasher
	// first is the piece that stays open for the head, unless that is apart. The current one is nil
	// while it is the first.
	first, current File
}

// create begins a file, which the destination learns of with the first buffer.
func (u *uploader) create(name func() string, head, buffer int) *output {
	f := StoredFile{Bytes: int64(head), HeadBytes: int64(head)}
	o := &output{StoredFile: f, u: u, name: name, size: buffer, hash: xxh3.New()}
	u.open[o] = true
	return o
}

// room returns the buffer, with room for n more bytes.
func (o *output) room(n int) []byte {
	if len(o.buf)+n > o.size {
		o.flush()
	}
	if o.buf == nil {
		o.buf = make([]byte, 0, o.size)
	}
	return o.buf
}

func (o *output) flush() {
	u, full := o.u, o.buf
	u.busy.Wait()
	o.buf, u.spare[o.size], o.Name = u.spare[o.size], full[:0], o.name()
	if u.ctx.Err() == nil {
		o.hash.Write(full)
		u.busy.Go(func() { u.check(o.store(full)) })
	}
}

// store appends to the file, and begins new pieces as needed.
func (o *output) store(b []byte) (err error) {
	u := o.u
	if o.first == nil && !o.HeadApart {
		o.first, err = u.dest.Create(u.ctx, u.dir+"/"+o.Name, int(o.HeadBytes))
		if o.HeadApart = errors.Is(err, ErrSequential); err != nil && !o.HeadApart {
			return err
		}
	}
	for len(b) > 0 {
		n, counted := int64(len(b)), o.Bytes
		if o.HeadApart {
			counted -= o.HeadBytes
		}
		limit := u.dest.MaxFile()
		if limit > 0 {
			n = min(n, limit-counted%limit)
		}
		full := limit > 0 && counted > 0 && counted%limit == 0
		if full {
			o.PieceBytes = limit
		}
		if full || o.HeadApart && counted == 0 {
			if err := o.endPiece(); err != nil {
				return err
			}
			name, _, _ := o.locate(o.Bytes)
			if o.current, err = u.dest.Create(u.ctx, u.dir+"/"+name, 0); err != nil {
				return err
			}
		}
		piece := o.current
		if piece == nil {
			piece = o.first
		}
		if err := piece.Write(b[:n]); err != nil {
			return err
		}
		b, o.Bytes = b[n:], o.Bytes+n
	}
	return nil
}

func (o *output) endPiece() error {
	piece := o.current
	if o.current = nil; piece == nil {
		return nil
	}
	defer piece.Close()
	return piece.Commit(nil)
}

// commit ends the file. It is stored unless the uploader has failed.
func (o *output) commit(head []byte) StoredFile {
	u := o.u
	o.flush()
	if u.busy.Wait(); u.err() == nil {
		u.check(o.endPiece())
	}
	switch {
	case u.err() != nil:
	case o.HeadApart:
		u.check(u.dest.Put(u.ctx, u.dir+"/"+o.Name, head))
	default:
		u.check(o.first.Commit(head))
	}
	o.close()
	if o.Sum = hexOf(o.hash.Sum128()); len(head) > 0 {
		o.HeadSum = hexSum(head)
	}
	return o.StoredFile
}

func (o *output) close() {
	for _, f := range []File{o.first, o.current} {
		if f != nil {
			f.Close()
		}
	}
	delete(o.u.open, o)
}
