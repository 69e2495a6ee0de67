// Package backup stores VMs at a destination, and lists, verifies, reads and prunes them there.
//
// # Place
//
// The CLI and the daemon use it with a folder, or with SFTP or S3 (hvd/backup/remote).
//
// # Layout
//
// A backup is the folder VM/ID, with these files. None is ever changed, renamed or needs removal,
// so the login of a writer may be one that can only add files.
//
//	number.N.VM.R    empty; the first to be written. Its name has the sequence number (order.go)
//	in-progress      empty
//	inventory.txt    the names of the files below, so that nothing else is ever deleted
//	DISK.N.qcow2     layer N of a large disk (layer.go); it builds on the layer before it
//	DISK.qcow2       the last layer; the first one's backing file is ../PARENT/DISK.qcow2
//	DISK[.N].index   where each cluster is in the layer, and its checksum (index.go)
//	partial.N.json   a checkpoint: the manifest so far
//	definition.json  the VM's definition
//	variables.fd     the firmware variables, if there are any
//	index.key        if encrypted: the key of the index's checksums
//	manifest.json    describes all of these
//	finished         empty; the last to be written. in-progress and checkpoints may go then
//	checked.DATE     empty; Verify has found it intact
//	failed.DATE      empty; Verify or a restore has found damage
//	damaged          what that was
//	expired          empty; pruning keeps it only because later backups read from it
//
// A backup that nothing reads from is removed even from the middle of a chain (link.go). A renamed
// VM keeps its folder (names.go).
//
// If the backup is encrypted, the qcow2 files, the definition, the variables and the key are age
// files, with .age added to their names. A file that is too large for the destination, or whose
// head can't be written last there, continues in NAME.0001 and so on.
//
// An interrupted backup leaves its finished layers. The next one lists them in its own manifest,
// and stores what differs from them. parent.go decides what a backup builds on.
//
// Format 1 is read, too. It has one uncompressed layer a disk, files.txt for inventory.txt, and is
// finished when in-progress is gone.
//
// # Concurrency
//
// There are no locks, which a dead host would keep. Who removes an unfinished backup removes
// in-progress first, then lists again, and spares what has a manifest or is named in one. A writer
// looks for in-progress after it has written the manifest, also in the folders whose layers it
// uses, and gives up if one is gone. So a backup whose files are being removed never succeeds.
//
// A backup that builds on anything also gives up if another one was finished meanwhile. Prune
// removes a backup only after it has seen a newer one, and lists again before it does. So it sees
// each child that will succeed. A child reads only from what the newest backup reads from, or from
// backups without the file expired, which Prune writes before it lists again.
package backup

import (
	"context"
	"errors"
	"fmt"
)

// Errors to test for with errors.Is.
var (
	ErrNotFound = errors.New("no such backup")
	ErrDamaged  = errors.New("damaged")
	ErrKey      = errors.New("the backup is encrypted") // and no key, or a wrong one, was given
	ErrFull     = errors.New("the destination is full")
	// ErrRefused means that the destination gives out no file at present, such as at a download cap.
	// That is no fault of the backups.
	ErrRefused = errors.New("the destination refuses to serve its files")
	// ErrPlain says that a key was given for a backup that anybody may have written.
	ErrPlain = errors.New("the backup is not encrypted, although a key was given")
)

// Errors that a Destination may wrap.
var (
	// ErrUnreadable says that it works, but won't give out that file or folder. fs.ErrPermission
	// and EIO mean the same.
	ErrUnreadable = errors.New("the server refuses to read it")
	// ErrArchived is an ErrUnreadable for a file that the server gives out again on request.
	ErrArchived = errors.New("it is archived: have the server restore it first")
	// ErrUnreachable says that the network or the server is down.
	ErrUnreachable = errors.New("the destination can't be reached")
	// ErrSequential says that Create can't leave room for a head.
	ErrSequential = errors.New("the destination writes files only from front to back")
)

// Probe fails unless a file can be written to a destination and read back. It may leave the file.
func Probe(ctx context.Context, dest Destination) error {
	const name, text = "duet-probe.txt", "Duet has tested this destination. You can delete this file.\n"
	if err := dest.Put(ctx, name, []byte(text)); err != nil {
		return err
	}
	back := make([]byte, len(text))
	err := dest.Read(ctx, name, 0, back)
	if _ = dest.Remove(ctx, name); err == nil && string(back) != text {
		return fmt.Errorf("%s doesn't keep what is written there", dest)
	}
	return err
}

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
