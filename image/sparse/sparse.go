// Package sparse copies disk images, which are mostly zeros, and leaves holes
// where nothing but zeros is.
//
// image/disk, image/guest, image/lab and image/pairlab use it. It imports nothing of ours.
package sparse

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// piece is the unit that is looked at, in bytes.
const piece = 64 << 10

// Copy makes to a copy of the file from, with the given permissions. On an
// error there is no file to.
func Copy(to, from string, perm os.FileMode) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	if err := Write(to, wholeFile{in}, info.Size(), perm); err != nil {
		return fmt.Errorf("copy the image %s: %w", from, err)
	}
	return nil
}

// Write makes the file to of size bytes that it reads. On an error there is no
// file to.
func Write(to string, in io.Reader, size int64, perm os.FileMode) error {
	out, err := os.OpenFile(to, os.O_RDWR|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	if err := errors.Join(transfer(out, in, size), out.Truncate(size), out.Close()); err != nil {
		os.Remove(to)
		return err
	}
	return nil
}

// CopyInto copies the file from into the file to, at off. That range must hold zeros.
func CopyInto(to string, off int64, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	out, err := os.OpenFile(to, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(transfer(io.NewOffsetWriter(out, off), wholeFile{in}, info.Size()), out.Close())
}

// transfer copies size bytes piece by piece, and leaves out pieces of zeros.
func transfer(out io.WriterAt, in io.Reader, size int64) error {
	buf := make([]byte, piece)
	zero := make([]byte, piece)
	for at := int64(0); at < size; at += piece {
		if at = skipHole(in, at, size); at >= size {
			break
		}
		p := buf[:min(piece, size-at)]
		if _, err := io.ReadFull(in, p); err != nil {
			return err
		}
		if bytes.Equal(p, zero[:len(p)]) {
			continue
		}
		if _, err := out.WriteAt(p, at); err != nil {
			return err
		}
	}
	return nil
}

// wholeFile is read from its start, so its holes needn't be.
type wholeFile struct{ *os.File }

// skipHole moves in from at to its next data, where that can be found, and returns the position.
func skipHole(in io.Reader, at, size int64) int64 {
	if f, ok := in.(wholeFile); ok {
		if next, err := f.Seek(at, unix.SEEK_DATA); err == nil {
			return next
		} else if errors.Is(err, unix.ENXIO) {
			return size
		}
	}
	return at
}
