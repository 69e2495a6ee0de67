package backups

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/backup"
)

// nas is a destination in memory.
type nas struct {
	mu       sync.Mutex
	files    map[string][]byte
	logins   int
	open     int // connections
	most     int // at a time
	refusal  error
	delay    time.Duration // of each call
	full     bool
	readOnly bool
	removal  error
	// download returns the error for reading a file, if it is set.
	download func(name string) error
	// changing is called before each change.
	changing func()
}

func (n *nas) with(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

func (n *nas) names() (list []string) {
	n.with(func() { list = slices.Sorted(maps.Keys(n.files)) })
	return list
}

// connection does nothing more once its host is dead.
type connection struct {
	n    *nas
	dead *atomic.Bool
}

func (n *nas) login(dead *atomic.Bool) (backup.Destination, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.logins++; n.refusal != nil {
		return nil, n.refusal
	}
	n.open++
	n.most = max(n.most, n.open)
	return connection{n, dead}, nil
}

func (c connection) call(ctx context.Context, changes bool, do func() error) error {
	var delay time.Duration
	if c.n.with(func() { delay = c.n.delay }); delay > 0 {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if changes && c.n.changing != nil {
		c.n.changing()
	}
	switch {
	case c.dead.Load():
		return errors.New("the host is dead")
	case c.n.refusal != nil:
		return c.n.refusal
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return do()
}

func (c connection) List(ctx context.Context, dir string) (list []backup.Entry, err error) {
	err = c.call(ctx, false, func() error {
		entries := map[string]backup.Entry{}
		for name, content := range c.n.files {
			if rest, ok := strings.CutPrefix(name, strings.TrimPrefix(dir+"/", "/")); ok {
				name, _, below := strings.Cut(rest, "/")
				entries[name] = backup.Entry{Name: name, Size: int64(len(content)), Dir: below}
			}
		}
		list = slices.Collect(maps.Values(entries))
		return nil
	})
	return list, err
}

func (c connection) Read(ctx context.Context, name string, offset int64, p []byte) error {
	return c.call(ctx, false, func() error {
		if c.n.download != nil && c.n.download(name) != nil {
			return c.n.download(name)
		}
		if offset+int64(len(p)) > int64(len(c.n.files[name])) {
			return fs.ErrNotExist
		}
		copy(p, c.n.files[name][offset:])
		return nil
	})
}

func (c connection) Put(ctx context.Context, name string, content []byte) error {
	return c.call(ctx, true, func() error {
		if c.n.readOnly {
			return fs.ErrPermission
		}
		if c.n.full && len(content) > 4096 {
			return fmt.Errorf("%s: %w", name, backup.ErrFull)
		}
		c.n.files[name] = slices.Clone(content)
		return nil
	})
}

func (c connection) Create(ctx context.Context, name string, head int) (backup.File, error) {
	commit := func(content []byte) error { return c.Put(ctx, name, content) }
	return &file{make([]byte, head), commit}, c.Put(ctx, name, nil)
}

func (c connection) Remove(ctx context.Context, name string) error {
	return c.call(ctx, true, func() error {
		if c.n.removal == nil {
			delete(c.n.files, name)
		}
		return c.n.removal
	})
}

func (c connection) RemoveDir(context.Context, string) error { return nil }
func (c connection) MaxFile() int64                          { return 0 }
func (c connection) String() string                          { return "the NAS" }
func (c connection) Close() error                            { c.n.with(func() { c.n.open-- }); return nil }

type file struct {
	content []byte
	commit  func([]byte) error
}

func (f *file) Write(p []byte) error     { f.content = append(f.content, p...); return nil }
func (f *file) Commit(head []byte) error { copy(f.content, head); return f.commit(f.content) }
func (f *file) Close()                   {}
