package drive

import (
	"bytes"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// FirstDifference compares two files from the byte from up to the byte to. It returns the offset of
// the first sector that differs, or to. It skips what is a hole in both.
func FirstDifference(pathA, pathB string, from, to int64) (int64, error) {
	var files [2]*os.File
	var pieces [2][]byte
	for i, path := range []string{pathA, pathB} {
		f, err := os.Open(path)
		if err != nil {
			return 0, err
		}
		defer f.Close()
		files[i], pieces[i] = f, make([]byte, 256<<10)
	}
	for at := from; ; at += int64(len(pieces[0])) {
		next := to
		for _, f := range files {
			if data, err := f.Seek(at, unix.SEEK_DATA); err == nil {
				next = min(next, data)
			} else if !errors.Is(err, unix.ENXIO) {
				return 0, err
			}
		}
		if at = next; at >= to {
			return to, nil
		}
		for i, f := range files {
			pieces[i] = pieces[i][:min(int64(len(pieces[i])), to-at)]
			if _, err := f.ReadAt(pieces[i], at); err != nil {
				return 0, err
			}
		}
		if !bytes.Equal(pieces[0], pieces[1]) {
			n := 0
			for pieces[0][n] == pieces[1][n] {
				n++
			}
			return at + int64(n-n%SectorSize), nil
		}
	}
}
