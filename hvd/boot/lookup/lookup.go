// Package lookup follows paths on a file system that somebody else wrote, whatever its format, and has the errors that all formats share.
//
// # Place
//
// hvd/boot reads a guest's disk by it: packages ext4, xfs and btrfs know the formats, and give it their inodes as [Inode]. It imports nothing of ours.
package lookup

import (
	"errors"
	"fmt"
	"strings"
	"uuid"
)

// Limits on what a path may ask for.
const (
	maxSymlinks = 16  // links followed in one path
	maxSteps    = 256 // names looked up for one path, links included
)

var (
	// ErrNone says that there is no file system of the format that was asked for.
	ErrNone = errors.New("no file system of this kind")
	// ErrNotExist says that a path names nothing.
	ErrNotExist = errors.New("no such file")
	// ErrTooLarge says that a file is larger than the caller allows.
	ErrTooLarge = errors.New("file too large")
)

// Kind is what an inode is.
type Kind int

// The kinds that are told apart.
const (
	Other Kind = iota // a device, a socket, a pipe
	Directory
	Regular
	Symlink
)

// KindOf is the kind that an inode's mode says, which all these formats have as stat(2) does.
func KindOf(mode uint32) Kind {
	switch mode & 0xf000 {
	case 0x4000:
		return Directory
	case 0x8000:
		return Regular
	case 0xa000:
		return Symlink
	}
	return Other
}

// UUID shows a file system's identity in the usual form, as root=UUID= takes it.
func UUID(u [16]byte) string { return uuid.UUID(u).String() }

// Entry is a name in a directory.
type Entry struct {
	Name string
}

// Inode is a file, a directory or a link, as its file system's package reads it.
type Inode interface {
	Kind() Kind
	// Entries lists a directory in the order of the disk.
	Entries() ([]Entry, error)
	// Child opens what a directory has under a name, or returns ErrNotExist.
	Child(name string) (Inode, error)
	// Size is how many bytes a regular file has, and Start returns the first n of them.
	Size() uint64
	Start(n uint64) ([]byte, error)
	// Target is where a symbolic link points to.
	Target() (string, error)
}

// Files finds files by their paths. It keeps no state between calls.
type Files struct {
	root *func() (Inode, error) // a pointer keeps the types that embed Files comparable
}

// New returns the files below the directory that root opens.
func New(root func() (Inode, error)) Files { return Files{&root} }

// walk resolves a path from the root. Symbolic links are followed, the last
// one only if follow says so.
func (f Files) walk(path string, follow bool) (Inode, error) {
	root, err := (*f.root)()
	if err != nil {
		return nil, err
	}
	at := []Inode{root} // the way from the root, for ".."
	parts := strings.Split(path, "/")
	for links, steps := 0, 0; len(parts) > 0; {
		name := parts[0]
		parts = parts[1:]
		if steps++; steps > maxSteps {
			return nil, fmt.Errorf("%w: the path is too long", ErrNotExist)
		}
		switch name {
		case "", ".":
			continue
		case "..":
			at = at[:max(1, len(at)-1)]
			continue
		}
		dir := at[len(at)-1]
		if dir.Kind() != Directory {
			return nil, errNoDirectory
		}
		next, err := dir.Child(name)
		if err != nil {
			return nil, err
		}
		if next.Kind() != Symlink || len(parts) == 0 && !follow {
			at = append(at, next)
			continue
		}
		if links++; links > maxSymlinks {
			return nil, fmt.Errorf("%w: too many symbolic links", ErrNotExist)
		}
		target, err := next.Target()
		if err != nil {
			return nil, err
		}
		if strings.HasPrefix(target, "/") {
			at = at[:1]
		}
		parts = append(strings.Split(target, "/"), parts...)
	}
	return at[len(at)-1], nil
}

var errNoDirectory = fmt.Errorf("%w: not a directory", ErrNotExist)

func at(path string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", path, err)
}

// ReadDir lists a directory in the order of the disk. Some formats include "." and "..".
func (f Files) ReadDir(path string) ([]Entry, error) {
	i, err := f.walk(path, true)
	if err != nil {
		return nil, at(path, err)
	}
	if i.Kind() != Directory {
		return nil, at(path, errNoDirectory)
	}
	list, err := i.Entries()
	return list, at(path, err)
}

// ReadFile returns a regular file's contents, at most limit bytes.
func (f Files) ReadFile(path string, limit int64) ([]byte, error) {
	i, err := f.file(path)
	if err != nil {
		return nil, at(path, err)
	}
	size := i.Size()
	if size > uint64(max(0, limit)) {
		return nil, at(path, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, size, limit))
	}
	b, err := i.Start(size)
	return b, at(path, err)
}

// ReadStart returns the first n bytes of a regular file, or all that it has.
func (f Files) ReadStart(path string, n int64) ([]byte, error) {
	i, err := f.file(path)
	if err != nil {
		return nil, at(path, err)
	}
	b, err := i.Start(min(i.Size(), uint64(max(0, n))))
	return b, at(path, err)
}

// file finds a regular file.
func (f Files) file(path string) (Inode, error) {
	i, err := f.walk(path, true)
	if err == nil && i.Kind() != Regular {
		err = fmt.Errorf("%w: not a regular file", ErrNotExist)
	}
	return i, err
}

// Exists tells whether a path leads to a file or directory.
func (f Files) Exists(path string) bool {
	_, err := f.walk(path, true)
	return err == nil
}

// Readlink returns a symbolic link's target; another kind of file is
// ErrNotExist.
func (f Files) Readlink(path string) (string, error) {
	i, err := f.walk(path, false)
	if err != nil {
		return "", at(path, err)
	}
	if i.Kind() != Symlink {
		return "", at(path, fmt.Errorf("%w: not a symbolic link", ErrNotExist))
	}
	target, err := i.Target()
	return target, at(path, err)
}
