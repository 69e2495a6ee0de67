package remote

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/pkg/sftp"
)

// sftpDest is a folder on an SFTP server.
type sftpDest struct {
	name  string
	root  string
	dial  func(context.Context) (*session, error)
	limit time.Duration

	patience patience
	current  chan *session // holds the session, or nil; empty while somebody connects
	// What the server has turned out to refuse: writing out of order (nil: untried), and renaming.
	sequential atomic.Pointer[bool]
	noRename   atomic.Bool
}

// maxHandles bounds the files that a session keeps open for reading. A server may have 1,024.
const maxHandles = 768

type session struct {
	*sftp.Client
	conn   io.Closer
	closed atomic.Pointer[error] // why

	mu      sync.Mutex
	handles map[string]*handle
}

// handle is a file that is open for reading, or is being opened.
type handle struct {
	ready chan struct{}
	file  *sftp.File
	err   error
}

func (h *handle) wait() (*sftp.File, error) {
	<-h.ready
	return h.file, h.err
}

// close interrupts all calls: the library has no other way.
func (s *session) close(cause error) {
	s.closed.CompareAndSwap(nil, &cause)
	s.conn.Close()
}

func openSFTP(ctx context.Context, u *url.URL, c Config, limit, patience time.Duration) (backup.Destination, error) {
	l, err := newLogin(net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "22")), u.User.Username(), c)
	if err != nil {
		return nil, err
	}
	d := &sftpDest{
		name: "sftp://" + l.user + "@" + u.Host + u.Path, root: cmp.Or(u.Path, "."),
		dial: l.session, limit: limit, current: make(chan *session, 1),
	}
	if rest, ok := strings.CutPrefix(u.Path+"/", "/~/"); ok {
		d.root = path.Clean("./" + rest)
	}
	d.patience.limit = patience
	d.current <- nil
	s, err := d.session(ctx)
	if err != nil {
		return nil, err
	}
	d.resolveRoot(ctx, s)
	return d, nil
}

// resolveRoot makes the root absolute, because Synology's server removes no file by a relative
// path. If the server can't name the login's folder, relative paths are the only way.
func (d *sftpDest) resolveRoot(ctx context.Context, s *session) {
	if path.IsAbs(d.root) {
		return
	}
	var home string
	err := d.do(ctx, s, d.limit, "", func() (err error) {
		home, err = s.RealPath(".")
		return err
	})
	if err == nil && path.IsAbs(home) {
		d.root = path.Join(home, d.root)
	}
}

// session returns the connection, which it opens if there is none.
func (d *sftpDest) session(ctx context.Context) (s *session, err error) {
	caller := ctx
	ctx, cancel := limited(ctx, min(d.limit, 2*dialLimit))
	defer cancel()
	select {
	case s = <-d.current:
		if s == nil || s.closed.Load() != nil {
			s, err = d.dial(ctx)
		}
		d.current <- s
	case <-ctx.Done():
	}
	switch {
	case s != nil:
		return s, nil
	case caller.Err() != nil:
		err = context.Cause(caller)
	case ctx.Err() != nil:
		err = outage(context.Cause(ctx))
	}
	return nil, &failure{d.name, err}
}

var errLost = errors.New("the connection was lost")

func (l *login) session(ctx context.Context) (*session, error) {
	client, conn, err := l.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	c, err := sftp.NewClient(client, sftp.MaxConcurrentRequestsPerFile(packetsUnderWay))
	if err != nil {
		conn.Close()
		return nil, outage(fmt.Errorf("the server doesn't offer SFTP: %w", err)) // or not at the moment
	}
	return newSession(c, conn), nil
}

func newSession(c *sftp.Client, conn io.Closer) *session {
	s := &session{Client: c, conn: conn, handles: map[string]*handle{}}
	go func() {
		_ = s.Wait()
		s.close(errLost)
	}()
	return s
}

// do runs f within the limits.
func (d *sftpDest) do(ctx context.Context, s *session, limit time.Duration, name string, f func() error) error {
	caller := ctx
	ctx, cancel := limited(ctx, limit)
	defer cancel()
	err := context.Cause(ctx)
	if err == nil {
		defer context.AfterFunc(ctx, func() { s.close(context.Cause(ctx)) })()
		if err = f(); err == nil {
			return nil
		}
	}
	if ctx.Err() == nil && s.closed.Load() == nil {
		// The library's errors don't tell a lost connection from a refusal, or from a file's end.
		if _, lost := s.Lstat(d.root); errors.Is(lost, sftp.ErrSSHFxConnectionLost) || errors.Is(lost, io.EOF) || isNetwork(lost) {
			s.close(errLost)
		}
	}
	if cause := s.closed.Load(); caller.Err() != nil {
		err = context.Cause(caller)
	} else if cause != nil {
		err = outage(*cause)
	}
	return &failure{strings.TrimSuffix(d.name, "/") + "/" + name, err}
}

func (d *sftpDest) call(ctx context.Context, limit time.Duration, name string, f func(*session, string) error) error {
	return d.patience.repeat(ctx, func() error {
		s, err := d.session(ctx)
		if err != nil {
			return err
		}
		return d.do(ctx, s, limit, name, func() error { return f(s, path.Join(d.root, name)) })
	})
}

func isNetwork(err error) bool {
	_, is := errors.AsType[*net.OpError](err)
	return is || errors.Is(err, io.ErrClosedPipe)
}

// refused marks the server's answer to a read. OpenSSH says only "Failure" for an I/O error.
func refused(err error) error {
	if _, is := errors.AsType[*sftp.StatusError](err); is {
		return marked{err, backup.ErrUnreadable}
	}
	return err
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
		list = nil
		if len(infos) > maxEntries {
			return errTooMany
		}
		for _, info := range infos {
			list = append(list, backup.Entry{Name: info.Name(), Size: info.Size(), Dir: info.IsDir()})
		}
		if err == nil {
			_, err = s.Lstat(p) // the library may have taken the connection's EOF for the folder's
		}
		return refused(unlessMissing(err))
	})
	return list, err
}

func (d *sftpDest) Read(ctx context.Context, name string, offset int64, b []byte) error {
	return d.call(ctx, d.limit, name, func(s *session, p string) error {
		if offset == 0 { // as a rule a small file, which is read once
			return refused(s.readOnce(p, b))
		}
		return refused(s.read(p, offset, b))
	})
}

func (s *session) readOnce(p string, b []byte) error {
	f, err := s.Open(p)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.ReadAt(b, 0)
	return err
}

// read keeps the file open, which saves two round trips of three.
func (s *session) read(p string, offset int64, b []byte) error {
	for {
		f, err := s.handle(p).wait()
		if err == nil {
			_, err = f.ReadAt(b, offset)
		}
		if errors.Is(err, os.ErrClosed) { // to make room for another
			continue
		}
		if err != nil {
			s.forget(p)
		}
		return err
	}
}

func (s *session) handle(p string) *handle {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.handles[p] == nil {
		for other := range s.handles {
			if len(s.handles) >= maxHandles {
				s.forgetLocked(other)
			}
			break
		}
		h := &handle{ready: make(chan struct{})}
		s.handles[p] = h
		go func() {
			defer close(h.ready)
			h.file, h.err = s.Open(p)
		}()
	}
	return s.handles[p]
}

// forget closes a file's handle, if there is one.
func (s *session) forget(p string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetLocked(p)
}

func (s *session) forgetLocked(p string) {
	if h := s.handles[p]; h != nil {
		delete(s.handles, p)
		go func() {
			if f, err := h.wait(); err == nil {
				f.Close()
			}
		}()
	}
}

func (d *sftpDest) Put(ctx context.Context, name string, content []byte) error {
	return d.call(ctx, d.limit, name, func(s *session, p string) error {
		s.forget(p)
		err := d.replace(s, p, content)
		if err == nil {
			s.syncDir(path.Dir(p))
		} else if s.has(p, content) { // an earlier try's answer was lost, and nothing can be overwritten
			return nil
		}
		return err
	})
}

// replace writes a file under another name first, unless the login may not rename.
func (d *sftpDest) replace(s *session, p string, content []byte) error {
	if !d.noRename.Load() {
		temp := p + backup.TempSuffix
		err := d.write(s, temp, content)
		if err != nil {
			return err
		}
		if _, ok := s.HasExtension("posix-rename@openssh.com"); ok && s.PosixRename(temp, p) == nil {
			return nil
		}
		_ = s.Remove(p) // the protocol's own rename replaces nothing
		if err = s.Rename(temp, p); !errors.Is(err, fs.ErrPermission) {
			return err
		}
		d.noRename.Store(true)
	}
	return d.write(s, p, content)
}

func (d *sftpDest) write(s *session, p string, content []byte) error {
	f, err := d.create(s, p)
	if err != nil {
		return err
	}
	_, err = f.ReadFromWithConcurrency(bytes.NewReader(content), packetsUnderWay)
	return s.whyNot(d.root, cmp.Or(err, s.finish(f)))
}

func (s *session) has(p string, content []byte) bool {
	info, err := s.Stat(p)
	b := make([]byte, len(content))
	return err == nil && info.Size() == int64(len(b)) && (len(b) == 0 || s.readOnce(p, b) == nil && bytes.Equal(b, content))
}

// finish makes a file durable where the server can, and closes it.
func (s *session) finish(f *sftp.File) (err error) {
	if _, ok := s.HasExtension("fsync@openssh.com"); ok {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}

// syncDir makes a folder's entries durable on servers that can, such as OpenSSH.
func (s *session) syncDir(p string) {
	if dir, err := s.Open(p); err == nil {
		_ = dir.Sync()
		dir.Close()
	}
}

// create makes a file, with its folders.
func (d *sftpDest) create(s *session, p string) (*sftp.File, error) {
	if err := s.MkdirAll(path.Dir(p)); errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the folder can't be made (%w): check the path in backup.url, which may have to begin with /~/", err)
	} else if err != nil {
		return nil, s.whyNot(d.root, err)
	}
	f, err := s.OpenFile(p, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return nil, s.whyNot(d.root, err)
	}
	_ = f.Chmod(0o600) // not every server has modes
	return f, nil
}

func (d *sftpDest) Remove(ctx context.Context, name string) error {
	return d.call(ctx, 5*d.limit, name, func(s *session, p string) error {
		s.forget(p)
		return unlessMissing(s.Remove(p))
	})
}

func (d *sftpDest) RemoveDir(ctx context.Context, dir string) error {
	return d.call(ctx, d.limit, dir, func(s *session, p string) error { return unlessMissing(s.RemoveDirectory(p)) })
}

// whyNot explains a write's error. OpenSSH says only "Failure" when the disk is full.
func (s *session) whyNot(p string, err error) error {
	const noSpace, quotaExceeded = 14, 15 // of later versions of the protocol
	status, ok := errors.AsType[*sftp.StatusError](err)
	switch {
	case !ok, errors.Is(err, errCantWrite):
		return err
	case status.Code == noSpace || status.Code == quotaExceeded:
		return backup.ErrFull
	case status.FxCode() != sftp.ErrSSHFxFailure:
		return err
	}
	if v, err := s.StatVFS(p); err == nil && v.Frsize*v.Bavail < 4<<20 {
		return backup.ErrFull
	}
	return fmt.Errorf("%w (%w)", errCantWrite, err)
}

var errCantWrite = errors.New("the server can't write: is its disk or the user's quota full?")
