package remote

import (
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/minio/minio-go/v7"
)

const (
	// partSize is the least that S3 allows. A file holds up to two parts: its first, which waits
	// for the head, and the one that is being filled.
	partSize = 5 << 20
	// partsInFlight counts for all files together.
	partsInFlight = 3
)

// part is a buffer of partSize.
type part struct {
	mu  sync.Mutex // the HTTP transport may still read when its request has ended
	buf []byte     // nil once freed
}

func newPart(reserved int) (*part, error) {
	buf, err := allocate(partSize)
	if err != nil {
		return nil, err
	}
	return &part{buf: buf[:reserved]}, nil
}

func (p *part) ReadAt(b []byte, offset int64) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.buf == nil {
		return 0, net.ErrClosed
	}
	return copy(b, p.buf[offset:]), nil
}

func (p *part) body() io.ReadSeeker { return io.NewSectionReader(p, 0, int64(len(p.buf))) }

func (p *part) free() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.buf != nil {
		release(p.buf)
		p.buf = nil
	}
}

// upload is an object that is being written: by one request if it is small, else in parts.
type upload struct {
	ctx  context.Context // ends with the first error as its cause
	fail context.CancelCauseFunc
	d    *s3Dest
	name string

	id          string // of the multipart upload; empty once it is complete
	first, last *part  // last is nil while first is being filled, and between parts
	number      int    // of the last part that was begun
	size        int64
	sending     sync.WaitGroup

	mu   sync.Mutex
	sent []minio.CompletePart
}

func (d *s3Dest) Create(ctx context.Context, name string, head int) (backup.File, error) {
	first, err := newPart(head)
	if err != nil {
		return nil, err
	}
	u := &upload{d: d, name: name, first: first, number: 1, size: int64(head)}
	u.ctx, u.fail = context.WithCancelCause(ctx)
	return u, nil
}

func (u *upload) Write(b []byte) error {
	u.size += int64(len(b))
	for len(b) > 0 && u.ctx.Err() == nil {
		p := u.first
		if len(p.buf) == partSize {
			if err := u.beginPart(); err != nil {
				return err
			}
			p = u.last
		}
		n := min(len(b), partSize-len(p.buf))
		p.buf, b = append(p.buf, b[:n]...), b[n:]
		if p == u.last && len(p.buf) == partSize {
			u.send(p, u.number)
			u.last = nil
		}
	}
	return context.Cause(u.ctx)
}

// beginPart begins the upload, too. MinIO finds one only by its whole key, so an empty object tells
// that key to who removes what a dead host has left.
func (u *upload) beginPart() (err error) {
	if u.id == "" {
		if err := u.d.Put(u.ctx, u.name+backup.TempSuffix, nil); err != nil {
			return err
		}
		err = u.d.call(u.ctx, u.d.limit, u.name, func(ctx context.Context, key string) (err error) {
			u.id, err = u.d.core.NewMultipartUpload(ctx, u.d.bucket, key, minio.PutObjectOptions{})
			return err
		})
	}
	if err == nil && u.last == nil {
		u.number++
		u.last, err = newPart(0)
	}
	return err
}

// send uploads a part in the background, and frees it.
func (u *upload) send(p *part, number int) {
	select {
	case u.d.uploading <- struct{}{}:
	case <-u.ctx.Done():
		p.free()
		return
	}
	u.sending.Go(func() {
		defer func() { <-u.d.uploading }()
		defer p.free()
		err := u.d.call(u.ctx, 5*u.d.limit, u.name, func(ctx context.Context, key string) error {
			o := minio.PutObjectPartOptions{Md5Base64: contentMD5(p.buf), DisableContentSha256: true}
			r, err := u.d.core.PutObjectPart(ctx, u.d.bucket, key, u.id, number, p.body(), int64(len(p.buf)), o)
			if err != nil {
				return err
			}
			u.mu.Lock()
			defer u.mu.Unlock()
			u.sent = append(u.sent, minio.CompletePart{PartNumber: number, ETag: r.ETag})
			return nil
		})
		if err != nil {
			u.fail(err)
		}
	})
}

func (u *upload) Commit(head []byte) error {
	copy(u.first.buf, head)
	if u.id == "" {
		return u.d.put(u.ctx, 5*u.d.limit, u.name, u.first.body(), len(u.first.buf), contentMD5(u.first.buf))
	}
	if u.send(u.first, 1); u.last != nil {
		u.send(u.last, u.number)
	}
	if u.sending.Wait(); u.ctx.Err() != nil {
		return context.Cause(u.ctx)
	}
	slices.SortFunc(u.sent, func(a, b minio.CompletePart) int { return a.PartNumber - b.PartNumber })
	return u.d.call(u.ctx, 5*u.d.limit, u.name, func(ctx context.Context, key string) error {
		_, err := u.d.core.CompleteMultipartUpload(ctx, u.d.bucket, key, u.id, u.sent, minio.PutObjectOptions{})
		if err != nil && !u.d.has(ctx, key, u.size) { // else only the answer was lost
			return err
		}
		u.id = ""
		_ = u.d.core.RemoveObject(ctx, u.d.bucket, key+backup.TempSuffix, minio.RemoveObjectOptions{}) // if the login may
		return nil
	})
}

// Close aborts an unfinished upload if the server answers soon. Not every server lists them for
// RemoveDir.
func (u *upload) Close() {
	u.fail(nil)
	u.sending.Wait()
	u.first.free()
	u.last.free()
	if u.id != "" {
		ctx, limit := context.WithoutCancel(u.ctx), min(u.d.limit, 2*time.Second)
		_ = u.d.try(ctx, limit, u.name, func(ctx context.Context, key string) error {
			return u.d.core.AbortMultipartUpload(ctx, u.d.bucket, key, u.id)
		})
	}
}
