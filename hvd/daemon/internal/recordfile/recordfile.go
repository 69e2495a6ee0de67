// Package recordfile mirrors records that are held in memory to a bounded file.
//
// # Place
//
// Package journal keeps the events in one, and package audit the audit log.
//
// # File
//
// Records of hvd/sumline; damaged ones are skipped. New records are appended. The file is replaced
// atomically by a snapshot of the memory at the first write, before it would exceed its limit, and
// after any error, so that a record never follows a torn one.
//
// A goroutine writes and syncs one batch after the other, so Append never waits for the disk. A
// disk that is full, read-only or stuck costs the file only. It is tried again with the next
// record, and each writebehind.RetryEvery.
package recordfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/sumline"
	"github.com/duet-ft/duet/hvd/writebehind"
)

// MaxRecord is the length of the longest record, in bytes, with sumline.Overhead.
const MaxRecord = 32 << 10

// Config describes a file.
type Config struct {
	Path  string
	Limit int // of the file's size, in bytes
	// Load gets the text of each stored record, before Open returns. It must not keep it.
	Load func(text []byte)
	// Lock guards the records in memory. It is held for Append and Snapshot.
	Lock sync.Locker
	// Snapshot returns all records that are held, at most Limit/2 bytes.
	Snapshot func() []byte
	// Report is told why the file can't be read or written, once, and nil when it can again.
	Report func(error)
}

// File is an open one.
type File struct {
	cfg    Config
	store  store
	writer *writebehind.Writer
	size   int // of the file; only the writer uses it

	// cfg.Lock guards these.
	dirty   bool      // the file lacks something
	pending []byte    // what it lacks, unless it is stale
	stale   bool      // it must be replaced
	next    time.Time // when to write
}

// store is a file, or in tests one that fails.
type store interface {
	replace(b []byte) error // atomically
	add(b []byte) error     // an error may leave a part of b
}

// path is opened for each write: installing a host on another disk puts a copy in its place.
type path string

func (p path) replace(b []byte) error { return durable.WriteFile(string(p), b) }

func (p path) add(b []byte) error {
	f, err := os.OpenFile(string(p), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Sync(), f.Close())
}

// Open loads the file, if it exists. Nothing is written before the first Append.
func Open(cfg Config) *File {
	if err := load(cfg); err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Report(err)
	}
	return start(cfg, path(cfg.Path))
}

func load(cfg Config) error {
	f, err := os.Open(cfg.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	ours := io.LimitReader(f, 2*int64(cfg.Limit))
	return sumline.Read(ours, MaxRecord, func(text []byte, _ int64) bool {
		cfg.Load(text)
		return true
	})
}

func start(cfg Config, s store) *File {
	f := &File{cfg: cfg, store: s, stale: true}
	f.writer = writebehind.Start(writebehind.Work{Due: f.due, Write: f.write, Report: cfg.Report})
	return f
}

// Append has records written that Snapshot already includes. The caller holds the lock.
func (f *File) Append(records []byte) {
	f.pending = append(f.pending, records...)
	if f.stale || len(f.pending) > f.cfg.Limit/2 { // a snapshot is smaller than that
		f.pending, f.stale = nil, true
	}
	f.dirty, f.next = true, time.Time{}
	f.writer.Wake()
}

// Close writes what is pending. It gives up on a stuck disk after a moment.
func (f *File) Close() { f.writer.Close() }

func (f *File) due() time.Duration {
	f.cfg.Lock.Lock()
	defer f.cfg.Lock.Unlock()
	if !f.dirty {
		return writebehind.Never
	}
	return time.Until(f.next)
}

// take returns what the file lacks, and whether that replaces it.
func (f *File) take() (b []byte, replace bool) {
	f.cfg.Lock.Lock()
	defer f.cfg.Lock.Unlock()
	if !f.dirty {
		return nil, false
	}
	b, replace = f.pending, f.stale || f.size+len(f.pending) > f.cfg.Limit
	if replace {
		b = f.cfg.Snapshot()
	}
	f.pending, f.dirty, f.stale = nil, false, false
	return b, replace
}

func (f *File) write() (wrote bool, err error) {
	switch b, replace := f.take(); {
	case replace:
		f.size, err = len(b), f.store.replace(b)
	case len(b) > 0:
		f.size, err = f.size+len(b), f.store.add(b)
	default:
		return false, nil
	}
	if err != nil {
		f.retry()
	}
	return true, err
}

// retry has the file replaced: at once if a record came meanwhile, else with the next one or after
// a pause.
func (f *File) retry() {
	f.cfg.Lock.Lock()
	defer f.cfg.Lock.Unlock()
	if !f.dirty {
		f.next = time.Now().Add(writebehind.RetryEvery)
	}
	f.pending, f.dirty, f.stale = nil, true, true
}
