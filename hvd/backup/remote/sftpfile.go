package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/pkg/sftp"
	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"
)

const (
	// packetsUnderWay of 32 KiB fill a line of 1 Gbit/s and 20 ms. keptBytes is more than those.
	packetsUnderWay = 128
	keptBytes       = 5 << 20
	// serverCache is how long a server may keep a write in memory: Linux does for 30 to 35 s. It
	// may have lost the connection by losing its power.
	serverCache = 40 * time.Second
)

// sftpFile is a file that is being written, and outlives its connection.
type sftpFile struct {
	ctx  context.Context
	d    *sftpDest
	name string
	head int64
	end  int64

	// recent are the last writes. Those from kept on have their data, and may not have arrived.
	recent []written
	kept   int

	s    *session // nil: the file isn't open
	file *sftp.File
	pipe *io.PipeWriter // to the library, which sends its packets in order
	sent chan error
}

type written struct {
	offset int64
	length int
	sum    uint64
	at     time.Time
	data   []byte
}

func (d *sftpDest) Create(ctx context.Context, name string, head int) (backup.File, error) {
	if head > 0 {
		if err := d.tryHeadLast(ctx, name+backup.TempSuffix); err != nil {
			return nil, err
		}
	}
	f := &sftpFile{ctx: ctx, d: d, name: name, head: int64(head), end: int64(head)}
	if err := f.do(d.limit, func() error { return nil }); err != nil {
		return nil, err
	}
	return f, nil
}

// tryHeadLast finds out, once, whether the server writes a file out of order. rclone's doesn't
// without its cache, and nor do most that have an object store behind them.
func (d *sftpDest) tryHeadLast(ctx context.Context, name string) error {
	if d.sequential.Load() == nil {
		err := d.call(ctx, d.limit, name, func(s *session, p string) error {
			f, err := d.create(s, p)
			if err != nil {
				return err
			}
			_, err = f.WriteAt([]byte{1}, 1)
			_, failed := f.WriteAt([]byte{1}, 0)
			err = s.whyNot(d.root, cmp.Or(err, failed, f.Close()))
			if _ = s.Remove(p); errors.Is(err, backup.ErrFull) || errors.Is(err, sftp.ErrSSHFxConnectionLost) || s.closed.Load() != nil {
				return cmp.Or(err, errLost)
			}
			d.sequential.Store(new(err != nil))
			return nil
		})
		if err != nil {
			return err
		}
	}
	if *d.sequential.Load() {
		return backup.ErrSequential
	}
	return nil
}

// do runs op on the open file, again and again during an outage.
func (f *sftpFile) do(limit time.Duration, op func() error) error {
	return f.d.patience.repeat(f.ctx, func() error {
		if f.s != nil && f.s.closed.Load() != nil {
			f.drop()
		}
		if f.s == nil {
			if err := f.open(); err != nil {
				return err
			}
		}
		return f.d.do(f.ctx, f.s, limit, f.name, func() error { return f.s.whyNot(f.d.root, op()) })
	})
}

// open makes the file or, on a new connection, goes on with it.
func (f *sftpFile) open() error {
	s, err := f.d.session(f.ctx)
	if err != nil {
		return err
	}
	p, from := path.Join(f.d.root, f.name), f.end
	if f.kept < len(f.recent) {
		from = f.recent[f.kept].offset
	}
	if sequential := f.d.sequential.Load(); from > f.head && sequential != nil && *sequential {
		return &failure{f.d.name + "/" + f.name, errors.New("the connection broke, and this server can't continue a file")}
	}
	err = f.d.do(f.ctx, s, f.d.limit, f.name, func() (err error) {
		if from == f.head {
			f.file, err = f.d.create(s, p)
		} else {
			f.file, err = s.OpenFile(p, os.O_WRONLY)
		}
		if err == nil {
			_, err = f.file.Seek(from, io.SeekStart)
		}
		return err
	})
	if err == nil && from > f.head { // only now: rclone empties a file that is opened for writing
		if err = f.readBack(s, p); err != nil {
			_ = f.d.do(f.ctx, s, f.d.limit, f.name, f.file.Close)
		}
	}
	if err != nil {
		return err
	}
	r, w := io.Pipe()
	file, sent := f.file, make(chan error, 1)
	go func() {
		_, err := file.ReadFromWithConcurrency(r, packetsUnderWay)
		r.CloseWithError(err)
		sent <- err
	}()
	f.s, f.pipe, f.sent = s, w, sent
	for _, x := range f.recent[f.kept:] {
		err := f.d.do(f.ctx, s, f.d.limit, f.name, func() error {
			_, err := w.Write(x.data)
			return s.whyNot(f.d.root, err)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// readBack fails unless the server still has the writes that it has acknowledged lately.
func (f *sftpFile) readBack(s *session, p string) error {
	var reads errgroup.Group
	reads.SetLimit(4)
	for _, x := range f.recent[:f.kept] {
		reads.Go(func() error {
			return f.d.do(f.ctx, s, f.d.limit, f.name, func() error {
				b := make([]byte, x.length)
				err := s.read(p, x.offset, b)
				if err == io.EOF || errors.Is(err, os.ErrNotExist) || err == nil && xxh3.Hash(b) != x.sum {
					return fmt.Errorf("the server has lost what it was sent before the connection broke, at byte %d", x.offset)
				}
				return err
			})
		})
	}
	defer s.forget(p)
	return reads.Wait()
}

func (f *sftpFile) Write(p []byte) error {
	err := f.do(f.d.limit, func() error {
		_, err := f.pipe.Write(p)
		return err
	})
	if err != nil {
		return err
	}
	var spare []byte
	for f.kept < len(f.recent) && f.end-f.recent[f.kept].offset-int64(f.recent[f.kept].length) >= keptBytes {
		spare, f.recent[f.kept].data = f.recent[f.kept].data, nil
		f.kept++
	}
	f.recent = append(f.recent, written{f.end, len(p), xxh3.Hash(p), time.Now(), append(spare[:0], p...)})
	f.end += int64(len(p))
	// The oldest write that is kept went out before a crash, or no more would have been taken.
	// One more stays, so that a file that was emptied shows.
	safe := f.recent[f.kept].at.Add(-serverCache)
	n := max(0, slices.IndexFunc(f.recent, func(x written) bool { return x.at.After(safe) })-1)
	f.recent, f.kept = f.recent[n:], f.kept-n
	return nil
}

func (f *sftpFile) Commit(head []byte) error {
	return f.do(5*f.d.limit, func() error {
		err := f.flush()
		if err == nil && len(head) > 0 {
			_, err = f.file.WriteAt(head, 0)
		}
		return cmp.Or(err, f.s.finish(f.file))
	})
}

// flush waits for the writes under way.
func (f *sftpFile) flush() error {
	f.pipe.Close()
	err := <-f.sent
	f.sent <- err
	return err
}

// drop forgets a connection that is closed.
func (f *sftpFile) drop() {
	_ = f.flush()
	f.s = nil
}

// Close doesn't wait long for the server, which frees a removed file's space once it is closed.
func (f *sftpFile) Close() {
	if f.s != nil {
		_ = f.d.do(context.WithoutCancel(f.ctx), f.s, min(f.d.limit, 2*time.Second), f.name, func() error {
			return errors.Join(f.flush(), f.file.Close())
		})
	}
}
