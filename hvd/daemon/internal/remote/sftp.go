package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/pkg/sftp"
)

// sftpDest is a folder on an SFTP server.
type sftpDest struct {
	name  string
	root  string
	login *login
	limit time.Duration

	current chan *session // holds the session, or nil; empty while somebody connects
}

type session struct {
	*sftp.Client
	conn   net.Conn
	closed atomic.Pointer[error] // why
}

// close interrupts all calls: the library has no other way.
func (s *session) close(cause error) {
	s.closed.CompareAndSwap(nil, &cause)
	s.conn.Close()
}

func openSFTP(ctx context.Context, u *url.URL, c Config, limit time.Duration) (backup.Destination, error) {
	l, err := newLogin(net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "22")), u.User.Username(), c)
	if err != nil {
		return nil, err
	}
	d := &sftpDest{
		name: "sftp://" + l.user + "@" + u.Host + u.Path, root: cmp.Or(u.Path, "."),
		login: l, limit: limit, current: make(chan *session, 1),
	}
	if rest, ok := strings.CutPrefix(u.Path+"/", "/~/"); ok {
		d.root = path.Clean("./" + rest)
	}
	d.current <- nil
	if _, err := d.session(ctx); err != nil {
		return nil, err
	}
	return d, nil
}

// session returns the connection, which it opens if there is none.
func (d *sftpDest) session(ctx context.Context) (s *session, err error) {
	ctx, cancel := limited(ctx, min(d.limit, 2*dialLimit))
	defer cancel()
	select {
	case s = <-d.current:
		if s == nil || s.closed.Load() != nil {
			s, err = d.connect(ctx)
		}
		d.current <- s
	case <-ctx.Done():
	}
	if s == nil {
		return nil, &failure{d.name, cmp.Or(context.Cause(ctx), err)}
	}
	return s, nil
}

var errLost = errors.New("the connection was lost")

func (d *sftpDest) connect(ctx context.Context) (*session, error) {
	client, conn, err := d.login.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	s := &session{conn: conn}
	if s.Client, err = sftp.NewClient(client, sftp.UseConcurrentWrites(true)); err != nil {
		conn.Close()
		return nil, fmt.Errorf("the server doesn't offer SFTP: %w", err)
	}
	go func() {
		_ = s.Wait()
		s.close(errLost)
	}()
	return s, nil
}

// do runs f within the limits.
func (d *sftpDest) do(ctx context.Context, s *session, limit time.Duration, name string, f func() error) error {
	ctx, cancel := limited(ctx, limit)
	defer cancel()
	err := context.Cause(ctx)
	if err == nil {
		defer context.AfterFunc(ctx, func() { s.close(context.Cause(ctx)) })()
		if err = f(); err == nil {
			return nil
		}
	}
	if errors.Is(err, sftp.ErrSSHFxConnectionLost) {
		s.close(errLost)
	}
	if cause := s.closed.Load(); cause != nil {
		err = cmp.Or(context.Cause(ctx), *cause)
	}
	return &failure{strings.TrimSuffix(d.name, "/") + "/" + name, err}
}

func (d *sftpDest) call(ctx context.Context, limit time.Duration, name string, f func(*session, string) error) error {
	s, err := d.session(ctx)
	if err != nil {
		return err
	}
	return d.do(ctx, s, limit, name, func() error { return f(s, path.Join(d.root, name)) })
}

func (d *sftpDest) String() string { return d.name }
func (d *sftpDest) MaxFile() int64 { return 0 }

func (d *sftpDest) Close() error {
	if s := <-d.current; s != nil {
		s.close(net.ErrClosed)
	}
	d.current <- nil
	return nil
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (d *sftpDest) List(ctx context.Context, dir string) (list []backup.Entry, err error) {
	err = d.call(ctx, d.limit, dir, func(s *session, p string) error {
		infos, err := s.ReadDir(p)
		if len(infos) > maxEntries {
			return errTooMany
		}
		for _, info := range infos {
			list = append(list, backup.Entry{Name: info.Name(), Size: info.Size(), Dir: info.IsDir()})
		}
		if err == nil {
			_, err = s.Lstat(p) // the library may have taken the connection's EOF for the folder's
		}
		return unlessMissing(err)
	})
	return list, err
}

func (d *sftpDest) Read(ctx context.Context, name string, offset int64, b []byte) error {
	return d.call(ctx, d.limit, name, func(s *session, p string) error {
		f, err := s.Open(p)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = f.ReadAt(b, offset)
		return err
	})
}

func (d *sftpDest) Put(ctx context.Context, name string, content []byte) error {
	f, err := d.Create(ctx, name+backup.TempSuffix, len(content))
	if err != nil {
		return err
	}
	err = f.Commit(content)
	if f.Close(); err != nil {
		return err
	}
	return d.call(ctx, d.limit, name, func(s *session, p string) error {
		defer s.syncDir(path.Dir(p))
		if _, ok := s.HasExtension("posix-rename@openssh.com"); ok {
			return s.PosixRename(p+backup.TempSuffix, p)
		}
		_ = s.Remove(p) // the protocol's own rename replaces nothing
		return s.Rename(p+backup.TempSuffix, p)
	})
}

// syncDir makes a folder's entries durable on servers that can, such as OpenSSH.
func (s *session) syncDir(p string) {
	if dir, err := s.Open(p); err == nil {
		_ = dir.Sync()
		dir.Close()
	}
}

func (d *sftpDest) Create(ctx context.Context, name string, head int) (backup.File, error) {
	f := &sftpFile{ctx: ctx, d: d, name: name, end: int64(head)}
	err := d.call(ctx, d.limit, name, func(s *session, p string) (err error) {
		if err = s.MkdirAll(path.Dir(p)); err == nil {
			f.file, err = s.OpenFile(p, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
		}
		if f.s = s; err != nil {
			return s.whyNot(d.root, err)
		}
		_ = f.file.Chmod(0o600) // not every server has modes
		return nil
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (d *sftpDest) Remove(ctx context.Context, name string) error {
	return d.call(ctx, 5*d.limit, name, func(s *session, p string) error { return unlessMissing(s.Remove(p)) })
}

func (d *sftpDest) RemoveDir(ctx context.Context, dir string) error {
	return d.call(ctx, d.limit, dir, func(s *session, p string) error { return unlessMissing(s.RemoveDirectory(p)) })
}

// whyNot explains a write's error. OpenSSH says only "Failure" when the disk is full.
func (s *session) whyNot(p string, err error) error {
	const noSpace, quotaExceeded = 14, 15 // of later versions of the protocol
	status, ok := errors.AsType[*sftp.StatusError](err)
	switch {
	case !ok:
		return err
	case status.Code == noSpace || status.Code == quotaExceeded:
		return backup.ErrFull
	case status.FxCode() != sftp.ErrSSHFxFailure:
		return err
	}
	if v, err := s.StatVFS(p); err == nil && v.Frsize*v.Bavail < 4<<20 {
		return backup.ErrFull
	}
	return fmt.Errorf("the server can't write: is its disk or the user's quota full? (%w)", err)
}

type sftpFile struct {
	ctx  context.Context
	d    *sftpDest
	s    *session
	name string
	file *sftp.File
	end  int64
}

func (f *sftpFile) do(limit time.Duration, op func() error) error {
	return f.d.do(f.ctx, f.s, limit, f.name, func() error { return f.s.whyNot(f.d.root, op()) })
}

func (f *sftpFile) Write(p []byte) error {
	return f.do(f.d.limit, func() error {
		n, err := f.file.WriteAt(p, f.end)
		f.end += int64(n)
		return err
	})
}

func (f *sftpFile) Commit(head []byte) error {
	return f.do(5*f.d.limit, func() (err error) {
		if len(head) > 0 {
			_, err = f.file.WriteAt(head, 0)
		}
		if _, ok := f.s.HasExtension("fsync@openssh.com"); ok && err == nil {
			err = f.file.Sync()
		}
		err = cmp.Or(err, f.file.Close())
		f.file = nil
		return err
	})
}

// Close doesn't wait long for the server, which frees a removed file's space once it is closed.
func (f *sftpFile) Close() {
	if f.file != nil {
		_ = f.d.do(context.WithoutCancel(f.ctx), f.s, min(f.d.limit, 2*time.Second), f.name, f.file.Close)
	}
}
