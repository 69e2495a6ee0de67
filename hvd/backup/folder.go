package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"golang.org/x/sync/errgroup"
)

const syncEvery = 32 << 20

// Folder returns the destination at a path of this computer. The first backup creates it.
func Folder(path string) Destination { return folder(filepath.Clean(path)) }

type folder string

func (f folder) path(name string) string { return filepath.Join(string(f), filepath.FromSlash(name)) }

func (f folder) String() string { return string(f) }
func (f folder) MaxFile() int64 { return 0 }
func (f folder) Close() error   { return nil }

func (f folder) List(ctx context.Context, dir string) (list []Entry, err error) {
	entries, err := os.ReadDir(f.path(dir))
	if err = cmp.Or(context.Cause(ctx), unlessMissing(err)); err != nil {
		return nil, err
	}
	for _, e := range entries {
		info, err := e.Info()
		if unlessMissing(err) != nil {
			return nil, err
		}
		if err == nil {
			list = append(list, Entry{Name: e.Name(), Size: info.Size(), Dir: e.IsDir()})
		}
	}
	return list, nil
}

func (f folder) Read(ctx context.Context, name string, offset int64, p []byte) error {
	file, err := os.Open(f.path(name))
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = file.ReadAt(p, offset)
	return cmp.Or(context.Cause(ctx), err)
}

func (f folder) Put(ctx context.Context, name string, content []byte) error {
	file, err := f.Create(ctx, name+TempSuffix, len(content))
	if err != nil {
		return err
	}
	err = file.Commit(content)
	if file.Close(); err != nil {
		return err
	}
	if err := os.Rename(f.path(name+TempSuffix), f.path(name)); err != nil {
		return classify(err)
	}
	return syncDir(filepath.Dir(f.path(name)))
}

func (f folder) Create(ctx context.Context, name string, head int) (File, error) {
	if err := cmp.Or(context.Cause(ctx), makeDir(filepath.Dir(f.path(name)))); err != nil {
		return nil, classify(err)
	}
	_ = os.Remove(f.path(name)) // it may be a link to elsewhere
	file, err := os.OpenFile(f.path(name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, classify(err)
	}
	local := &localFile{ctx: ctx, file: file, end: int64(head)}
	local.syncing.SetLimit(1)
	return local, nil
}

func (f folder) Remove(ctx context.Context, name string) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if err := os.Remove(f.path(name)); err != nil {
		return unlessMissing(err)
	}
	return syncDir(filepath.Dir(f.path(name))) // removals must survive a power cut in their order
}

func (f folder) RemoveDir(ctx context.Context, dir string) error { return f.Remove(ctx, dir) }

type localFile struct {
	ctx  context.Context
	file *os.File
	end  int64

	synced  int64 // where the file ended when the last fsync began
	syncing errgroup.Group
}

func (f *localFile) Write(p []byte) error {
	n, err := f.file.WriteAt(p, f.end)
	// The system would keep gigabytes in memory, and write them only at the end.
	if f.end += int64(n); f.end-f.synced >= syncEvery && f.syncing.TryGo(f.file.Sync) {
		f.synced = f.end
	}
	return cmp.Or(context.Cause(f.ctx), classify(err))
}

func (f *localFile) Commit(head []byte) error {
	_, err := f.file.WriteAt(head, 0)
	return classify(cmp.Or(err, f.syncing.Wait(), f.file.Sync(), syncDir(filepath.Dir(f.file.Name()))))
}

func (f *localFile) Close() {
	_ = f.syncing.Wait()
	f.file.Close()
}

// makeDir creates a folder and its parents durably.
func makeDir(path string) error {
	parent := filepath.Dir(path)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || parent == path {
		return err
	}
	if err := makeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncDir(parent)
}

// syncDir makes a folder's entries durable, where the system can. (hvd/durable is for Unix only.)
func syncDir(path string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	dir, err := os.Open(path)
	if err != nil {
		return unlessMissing(err)
	}
	defer dir.Close()
	if err = dir.Sync(); errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil // network file systems
	}
	return err
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// classify adds ErrFull to the system's errors that mean it.
func classify(err error) error {
	const windowsDiskFull = syscall.Errno(112)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) ||
		runtime.GOOS == "windows" && errors.Is(err, windowsDiskFull) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}
