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
	for at, end := from, from; ; at += int64(len(pieces[0])) {
		if at >= end {
			var err error
			if at, end, err = nextData(files, at, to); err != nil || at >= to {
				return to, err
			}
		}
		for i, f := range files {
			pieces[i] = pieces[i][:min(int64(cap(pieces[i])), end-at)]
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

// nextData returns the next range below to in which either file has data. Its end matters, since a
// database leaves hundreds of thousands of small ranges.
func nextData(files [2]*os.File, from, to int64) (start, end int64, _ error) {
	start = to
	for _, f := range files {
		data, err := f.Seek(from, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && data >= start {
			continue
		}
		if err == nil {
			start = data
			end, err = f.Seek(data, unix.SEEK_HOLE)
		}
		if err != nil {
			return 0, 0, err
		}
	}
	return start, min(end, to), nil
}
