// Package formats opens a disk image of any format that Duet takes, and reads the raw disk in it: raw images, qcow2, VMDK, VHD, VHDX, VDI, and
// the disks in an OVA, also with snapshots or compressed as a whole.
// [Open] is for files, [Read] for what comes in order, as from standard input. [OpenMachine] and [ReadMachine] do the same for
// a whole VM with all its disks.
//
// # Place
//
// The commands that import disks, duet and hvd, call it where the file is, and send raw disks. For its page a host reads files that
// are elsewhere, by [OpenAmong] and [Far]. It imports hvd/diskimage, which knows
// a file by its first bytes, and the package of each format.
//
// # Pitfalls
//
// A file that somebody gave to the user may try to have other files read. Descriptions and snapshots name
// files, which are looked for only in the directory that the user has named, or in the archive. The
// other files there are only looked at for manifests and snapshots.
//
// A small compressed file may unpack to any size. So unpacking stops at the disk's size, or at
// twice that plus 32 MiB for a format other than raw. An archive is refused if its unused files
// exceed 16 GiB plus twice the disks.
package formats

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/internal/vdi"
	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/hvd/diskimage/qcow2"
	"github.com/duet-ft/duet/hvd/diskimage/vhd"
	"github.com/duet-ft/duet/hvd/diskimage/vhdx"
	"github.com/duet-ft/duet/hvd/diskimage/vmdk"
)

// Image is the raw disk that a file has in it, or is.
type Image struct {
	// Size is the disk's, in bytes; -1 if nobody knows yet.
	Size int64
	// Note is what the user should know of it, in a line; "" if there is nothing.
	Note string

	disk  io.ReaderAt // nil if it can only be read in order
	order io.Reader
	head  diskimage.Sample // of what can only be read in order
	rest  io.Reader        // what follows the disk there
	files []io.Closer

	wanted   string                 // the end of the disk's path in an archive; "": its first
	nested   bool                   // it is a disk in an archive or of a description, so it is no archive itself
	unpacked io.Reader              // the content of its file, if that is compressed
	inPacked bool                   // its file is in a compressed archive
	again    func() (*Image, error) // opens a compressed file a second time

	sectorSize int64 // as its format or its VM's description tell; 0: they don't

	far   bool   // its files are those of a Far
	stack *stack // of a far disk whose tables are checked

	decoded bool
	checks  []func(Progress) error // that Verify has yet to run
	failed  error                  // what they found
}

// Decoded says that the disk comes out of a known format, so that it is a disk whatever it holds.
func (im *Image) Decoded() bool { return im.decoded }

func (im *Image) addNote(note string) {
	if im.Note != "" && note != "" {
		im.Note += "; "
	}
	im.Note += note
}

// Open opens the image in a file or device. A disk in an archive is named as if that were a
// directory, with or without its path there: server.ova/disk2.vmdk. spool is for what isn't a file
// after all, such as a named pipe. Errors begin with the path, and say what to do.
func Open(path string, spool Spool) (*Image, error) {
	f, size, err := file(path)
	inside := ""
	for errors.Is(err, syscall.ENOTDIR) && path != filepath.Dir(path) { // Windows says so of a missing drive
		path, inside = filepath.Dir(path), filepath.ToSlash(filepath.Join(filepath.Base(path), inside))
		f, size, err = file(path)
	}
	if err != nil {
		return nil, err
	}
	im := &Image{files: []io.Closer{f}, wanted: inside}
	if size < 0 {
		return im.or(path, im.begin(f, path, spool))
	}
	return im.or(path, im.open(io.NewSectionReader(f, 0, size), path, spool))
}

// OpenAsIs opens a file or device whose bytes are taken as a raw disk, whatever they are.
func OpenAsIs(path string) (*Image, error) {
	f, size, err := file(path)
	if err != nil {
		return nil, err
	}
	im := &Image{Size: size, order: f, files: []io.Closer{f}}
	if size >= 0 {
		im.disk = f
	}
	return im, nil
}

// file opens a file or device of size bytes, or of -1 if it can only be read in order.
func file(path string) (f *os.File, size int64, err error) {
	if f, err = os.Open(path); err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err == nil && info.IsDir() {
		err = fmt.Errorf("%s: %w", path, syscall.EISDIR)
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	size, err = f.Seek(0, io.SeekEnd) // works for block devices, too
	if err == nil && (size > 0 || info.Mode().IsRegular()) {
		return f, size, nil
	}
	if err == nil { // a device without an end
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil && !errors.Is(err, syscall.ESPIPE) {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, -1, nil
}

// or returns the image, or closes it where there is an error.
func (im *Image) or(name string, err error) (*Image, error) {
	if im.unpacked != nil || im.inPacked || im.nested {
		if err == nil && !im.decoded { // a host would refuse it, too, without knowing where it came from
			s, _ := im.Sample() // whoever reads the disk gets the error
			err = unreadable(s)
		}
		err = unpackFirst(err)
	}
	if err != nil {
		im.Close()
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return im, nil
}

// unreadable refuses a file that is no raw disk, and in no format that is read here.
func unreadable(s diskimage.Sample) error {
	if k := diskimage.Look(s); k.Use == diskimage.None {
		return formatError{fmt.Errorf("it is %s: %s", k.What, k.Cure)}
	}
	return nil
}

// open finds the disk in a file.
func (im *Image) open(file pieces.File, path string, spool Spool) error {
	s, err := diskimage.Read(file, file.Size())
	switch {
	case err != nil:
		return err
	case im.isArchive(s):
		return im.openArchive(file, path, spool)
	case im.wanted != "" && !isPacked(file):
		return im.noArchive()
	}
	return directory(filepath.Dir(path), spool).openAlone(im, ova.File{File: file, Name: filepath.Base(path)})
}

// isArchive says that a disk is to be looked for in a file. Other archives may be meant as they are.
func (im *Image) isArchive(s diskimage.Sample) bool {
	return s.Format() == diskimage.OVA || im.wanted != "" && s.Tar()
}

func (im *Image) noArchive() error {
	return fmt.Errorf("it is no OVA archive, so that there is no %s in it", im.wanted)
}

// isWrapped says that a file isn't the raw disk itself.
func isWrapped(s diskimage.Sample) bool {
	return s.Format() != diskimage.Other || vhd.IsFixed(s.End, s.Size)
}

// beside opens a plain file in an image's directory.
func (im *Image) beside(root *os.Root, name string) (pieces.File, error) {
	info, err := root.Stat(name)
	if err != nil {
		if link, _ := root.Readlink(name); link != "" && !errors.Is(err, fs.ErrNotExist) {
			err = errors.New("it is a symbolic link out of the folder, which isn't followed: put the file itself there, or a hard link")
		}
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("it is no plain file")
	}
	f, err := root.Open(name)
	if err != nil {
		return nil, err
	}
	im.files = append(im.files, f)
	return io.NewSectionReader(f, 0, info.Size()), nil
}

// decode has a file's format read the disk.
func decode(file pieces.File, format diskimage.Format, beside vmdk.Beside) (d *pieces.Disk, err error) {
	switch format {
	case diskimage.Qcow2:
		d, err = qcow2.Open(file)
	case diskimage.VMDK:
		d, err = vmdk.Open(file, beside)
	case diskimage.VHDX:
		d, err = vhdx.Open(file)
	case diskimage.VDI:
		d, err = vdi.Open(file)
	default:
		d, err = vhd.Open(file)
	}
	lacksFiles := errors.Is(err, fs.ErrNotExist) || errors.As(err, new(pieces.RefusedError)) || errors.As(err, new(*pieces.DeltaError))
	if err != nil && !lacksFiles && !errors.Is(err, pieces.ErrDamaged) {
		err = formatError{err}
	}
	return d, err
}

func (im *Image) setDisk(d *pieces.Disk) {
	im.disk, im.Size, im.decoded = d, d.Size(), true
	im.hasSectors(d.SectorSize)
}

// hasSectors notes what one source says of the sectors. 512 may only be its default, so more wins.
func (im *Image) hasSectors(size int64) { im.sectorSize = max(im.sectorSize, size) }

// SectorSize is that of the disk's sectors in bytes, by its format, its VM's description or its
// GPT; 0 if nothing tells.
func (im *Image) SectorSize() int {
	s, _ := im.Sample() // whoever reads the disk gets the error
	return max(int(im.sectorSize), s.SectorSize())
}

// Disk returns the disk, to be read at any place; nil if it can only be read in order.
func (im *Image) Disk() io.ReaderAt { return im.disk }

// Reader returns the whole disk in order. There is one reader of an image.
func (im *Image) Reader() io.Reader {
	if im.disk == nil {
		return verified{im, im.order}
	}
	return verified{im, io.NewSectionReader(im.disk, 0, im.Size)}
}

// Sample returns what a host looks at, to say whether it takes the disk.
func (im *Image) Sample() (diskimage.Sample, error) {
	if im.disk == nil {
		return im.head, nil
	}
	return diskimage.Read(im.disk, im.Size)
}

// Check looks whether the whole disk is there, by its tables and by [Image.Verify]: [pieces.ErrDamaged].
func (im *Image) Check() error {
	if err := im.checkTables(); err != nil {
		return err
	}
	return im.Verify(nil)
}

func (im *Image) checkTables() (err error) {
	switch d, ok := im.disk.(*pieces.Disk); {
	case ok && !im.far:
		_, err = d.Check()
	case ok && im.stack == nil:
		im.stack, err = newStack(d)
	}
	return err
}

// Finish reads what comes behind the disk where it can only be read in order, such as an archive's further disks: else whoever writes that
// would fail.
func (im *Image) Finish() {
	if im.rest != nil {
		io.Copy(io.Discard, im.rest)
	}
}

// Close closes all files.
func (im *Image) Close() error {
	var all error
	for _, f := range im.files {
		all = errors.Join(all, f.Close())
	}
	im.files = nil
	return all
}
