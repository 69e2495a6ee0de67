package backup

import (
	"cmp"
	"context"
	"sync"

	"github.com/zeebo/xxh3"
)

const (
	// outputBuffer is what a destination is given at once.
	outputBuffer = 16 * sealedCluster
	// smallBuffer is enough for an index, which grows by 24 bytes a cluster.
	smallBuffer = 64 << 10
)

// uploader writes the files of one backup. While one buffer is stored, the next is filled.
// After the first error it stores nothing more.
type uploader struct {
	ctx  context.Context // ends with the first error as its cause
	fail context.CancelCauseFunc
	dest Destination
	dir  string

	busy    sync.WaitGroup // with the buffer that was flushed last
	commits sync.WaitGroup
	slots   chan struct{}  // one for each commit under way
	spare   map[int][]byte // by capacity: the buffer that was flushed last
	outputs []*output
}

func newUploader(ctx context.Context, dest Destination, dir string) *uploader {
	u := &uploader{dest: dest, dir: dir, slots: make(chan struct{}, 2), spare: map[int][]byte{}}
	u.ctx, u.fail = context.WithCancelCause(ctx)
	return u
}

func (u *uploader) check(err error) {
	if err != nil {
		u.fail(err)
	}
}

// wait returns when all that was flushed or committed is stored.
func (u *uploader) wait() error {
	u.busy.Wait()
	u.commits.Wait()
	return context.Cause(u.ctx)
}

// close interrupts what is under way, and frees the files that weren't committed.
func (u *uploader) close() {
	u.fail(nil)
	_ = u.wait()
	for _, o := range u.outputs {
		o.close()
	}
}

// output is a file that is being written. Its user appends to what room returns.
type output struct {
	StoredFile
	u    *uploader
	size int // of buf
	buf  []byte
	hash *xxh3.Hasher
	// The first piece stays open for the head. The current one is nil while it is the first.
	first, current File
}

// create begins a file, which the destination learns of with the first buffer.
func (u *uploader) create(name string, head, buffer int) *output {
	f := StoredFile{Name: name, Bytes: int64(head), HeadBytes: int64(head)}
	o := &output{StoredFile: f, u: u, size: buffer, hash: xxh3.New()}
	u.outputs = append(u.outputs, o)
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
	o.buf, u.spare[o.size] = u.spare[o.size], full[:0]
	if u.ctx.Err() == nil {
		o.hash.Write(full)
		u.busy.Go(func() { u.check(o.store(full)) })
	}
}

// store appends to the file, and begins new pieces as needed.
func (o *output) store(b []byte) (err error) {
	u, limit := o.u, o.u.dest.MaxFile()
	if o.first == nil {
		if o.first, err = u.dest.Create(u.ctx, u.dir+"/"+o.Name, int(o.HeadBytes)); err != nil {
			return err
		}
	}
	for len(b) > 0 {
		n := int64(len(b))
		if limit > 0 {
			n = min(n, limit-o.Bytes%limit)
		}
		if limit > 0 && o.Bytes > 0 && o.Bytes%limit == 0 {
			if err := o.endPiece(); err != nil {
				return err
			}
			o.PieceBytes = limit
			if o.current, err = u.dest.Create(u.ctx, u.dir+"/"+pieceName(o.Name, o.Bytes/limit), 0); err != nil {
				return err
			}
		}
		if err := cmp.Or(o.current, o.first).Write(b[:n]); err != nil {
			return err
		}
		b, o.Bytes = b[n:], o.Bytes+n
	}
	return nil
}

// endPiece commits the current piece in the background, like commit.
func (o *output) endPiece() error {
	if piece := o.current; piece != nil {
		o.current = nil
		o.u.commit(piece, nil)
	}
	return context.Cause(o.u.ctx)
}

// commit ends a file in the background: a destination may take long to make it durable, and the
// source can't wait. A third file waits for its turn, since each may hold buffers.
func (u *uploader) commit(f File, head []byte) {
	u.slots <- struct{}{}
	u.commits.Go(func() {
		u.check(f.Commit(head))
		f.Close()
		<-u.slots
	})
}

// commit ends the file. It is stored when the uploader's wait returns.
func (o *output) commit(head []byte) StoredFile {
	o.flush()
	o.u.busy.Wait()
	if o.endPiece() == nil {
		o.u.commit(o.first, head)
		o.first = nil
	}
	if o.buf, o.Sum = nil, hexOf(o.hash.Sum128()); len(head) > 0 {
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
}
