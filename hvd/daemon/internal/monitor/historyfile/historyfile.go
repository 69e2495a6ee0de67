// Package historyfile stores a history.Store on a disk that wears out, and may be full or stuck.
//
// # Place
//
// Package monitor opens one for the host.
//
// # File
//
// The file is "points", in a directory of its own, which backups leave out. It holds the store's
// records. Every FlushEvery those of the day and the month that have changed are appended, and at
// Close those of the hour too. A line feed comes first, so that no record follows a torn one.
// Before the file would exceed 8 MiB it is replaced by a snapshot, of less than 16 MiB.
//
// With 64 VMs that writes 3.4 MB a day, as modelled by "go test -v -run Wear".
package historyfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/history"
	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/writebehind"
)

const (
	// FlushEvery is long because each sync writes about ten blocks of ext4 metadata to a flash
	// drive. Meanwhile the partner has a copy of the points.
	FlushEvery = 30 * time.Minute

	maxAppended = 8 << 20
	maxSnapshot = 16 << 20
	name        = "points"
)

// disk is the file, or in tests one that fails. What a call wrote is durable when it returns.
type disk interface {
	open() (io.ReadCloser, error)
	add(b []byte) error
	replace(b []byte) error
}

// Open loads a store from a directory, and saves it there until the writer is closed. It returns at
// once. report is called with the error when the file fails, and with nil when it recovers.
func Open(dir string, s *history.Store, report func(error)) *writebehind.Writer {
	return start(directory(dir), s, report)
}

// keeper is the state of the writer's goroutine.
type keeper struct {
	disk    disk
	store   *history.Store
	next    time.Time
	size    int    // an upper bound on the file's size
	pending []byte // what couldn't be appended
	replace bool   // the next write must replace the file
}

func start(d disk, s *history.Store, report func(error)) *writebehind.Writer {
	k := &keeper{disk: d, store: s, next: time.Now().Add(FlushEvery)}
	return writebehind.Start(writebehind.Work{
		Begin: func() {
			if err := k.load(); err != nil && !errors.Is(err, fs.ErrNotExist) {
				k.replace = true // what follows a bad block would never be read
				report(err)
			}
		},
		Due:    func() time.Duration { return time.Until(k.next) },
		Write:  k.write,
		Report: report,
	})
}

func (k *keeper) load() error {
	f, err := k.disk.open()
	if err != nil {
		return err
	}
	defer f.Close()
	limited := &io.LimitedReader{R: f, N: maxSnapshot}
	err = k.store.Load(limited)
	k.size = maxSnapshot - int(limited.N)
	return err
}

func (k *keeper) write() (wrote bool, err error) {
	closing := time.Now().Before(k.next) // only Close causes an early write
	k.next = time.Now().Add(FlushEvery)
	records, ok := k.store.Unsaved(closing)
	if len(records) > 0 {
		k.pending = append(append(k.pending, '\n'), records...)
	}
	if k.replace || !ok || len(k.pending) > 0 && k.size+len(k.pending) > maxAppended {
		all := k.store.Snapshot()
		err = k.disk.replace(all)
		k.pending, k.size, k.replace = nil, len(all), err != nil
		return true, err
	}
	if len(k.pending) == 0 {
		return false, nil
	}
	k.size += len(k.pending) // a part may be there after an error
	if err = k.disk.add(k.pending); err == nil {
		k.pending = nil
	}
	return true, err
}

// directory is a disk. The file is opened each time: an installation on another disk moves /perm.
type directory string

func (d directory) path() string { return filepath.Join(string(d), name) }

func (d directory) open() (io.ReadCloser, error) { return os.Open(d.path()) }

func (d directory) add(b []byte) error {
	f, err := os.OpenFile(d.path(), os.O_WRONLY|os.O_APPEND, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return d.replace(b)
	}
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Sync(), f.Close())
}

func (d directory) replace(b []byte) error {
	if err := os.Mkdir(string(d), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	// A power cut leaves the temporary file of an earlier replacement.
	files, err := os.ReadDir(string(d))
	for _, f := range files {
		if strings.HasPrefix(f.Name(), "."+name) {
			err = errors.Join(err, os.Remove(filepath.Join(string(d), f.Name())))
		}
	}
	return errors.Join(err, durable.WriteFile(d.path(), b))
}
