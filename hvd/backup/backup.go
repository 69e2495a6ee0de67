// Package backup stores VMs at a destination, and lists, verifies, reads and prunes them there.
//
// # Place
//
// The CLI uses it with a folder, the daemon with SFTP or S3 (hvd/daemon/internal/remote).
//
// # Layout
//
// A backup is the folder VM/ID, with these files:
//
//	in-progress      empty; the first to be written, and removed when the backup is complete
//	files.txt        the names of the files below, so that nothing else is ever deleted
//	DISK.qcow2       the disk; its backing file is ../PARENT/DISK.qcow2
//	DISK.index       where each cluster is in DISK.qcow2, and its checksum (index.go)
//	definition.json  the VM's definition
//	variables.fd     the firmware variables, if there are any
//	index.key        if encrypted: the key of the index's checksums
//	manifest.json    the last to be written
//	damaged          what Verify or a restore has found
//
// If the backup is encrypted, the qcow2 files, the definition, the variables and the key are age
// files, with .age added to their names. A file that is too large for the destination continues in
// NAME.0001 and so on.
//
// # Concurrency
//
// There are no locks, which a dead host would keep. A writer removes the unfinished backups of its
// origin, in-progress first, and spares one that has a manifest after that. Their writers look for
// in-progress after they have written the manifest, and give up if it is gone. So a backup whose
// files are being removed never succeeds.
//
// An incremental backup also gives up if its parent is no longer the newest backup by then. Prune
// removes a backup only after it has seen a newer one, and lists again before it does. So it sees
// each child that will succeed.
package backup

import (
	"context"
	"errors"
)

// Errors to test for with errors.Is.
var (
	ErrNotFound = errors.New("no such backup")
	ErrDamaged  = errors.New("damaged")
	ErrKey      = errors.New("the backup is encrypted") // and no key, or a wrong one, was given
	ErrFull     = errors.New("the destination is full")
)

// Destination stores files. Names are relative to its root, with slashes. Folders appear with their
// first file. Its methods may be called concurrently.
type Destination interface {
	// List returns the entries of a folder, "" being the root. A missing folder has none.
	List(ctx context.Context, dir string) ([]Entry, error)
	// Read fills p from an offset of a file, or fails.
	Read(ctx context.Context, name string, offset int64, p []byte) error
	// Put stores a small file durably, whole or not at all. It may leave name+TempSuffix behind.
	Put(ctx context.Context, name string, content []byte) error
	// Create begins a large file, whose first head bytes come last. ctx bounds the file's life.
	Create(ctx context.Context, name string, head int) (File, error)
	// Remove removes a file, if it exists.
	Remove(ctx context.Context, name string) error
	// RemoveDir removes an empty folder, with the unfinished uploads to it.
	RemoveDir(ctx context.Context, dir string) error
	// MaxFile is the size of the largest file that it can store; 0: no limit.
	MaxFile() int64
	// String names it, without secrets.
	String() string
	Close() error
}

// TempSuffix ends the name of a file that Put hasn't finished.
const TempSuffix = ".tmp"

// Entry is a file or a folder.
type Entry struct {
	Name string
	Size int64
	Dir  bool
}

// File is being written, by one goroutine at a time.
type File interface {
	// Write appends, behind the head.
	Write(p []byte) error
	// Commit writes the head and makes the file durable.
	Commit(head []byte) error
	// Close frees what the file holds on this computer. It is called once, after Commit or instead.
	Close()
}
