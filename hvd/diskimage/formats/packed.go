package formats

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/internal/unpack"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// slack is what a file may have in bytes for headers and padding, however small its disk is.
const slack = 32 << 20

var (
	// ErrTooLarge refuses a compressed file as soon as it has unpacked to more than there is room for.
	ErrTooLarge = errors.New("it unpacks to more than there is room for")

	errBeyond    = errors.New("it goes on far beyond the size of its disk: if that is intended, unpack it first")
	errNotPacked = pieces.Damaged("it isn't compressed, as the VM's description says; if you unpacked it, remove its ovf:compression there")
)

func tooLarge(room int64) error {
	return fmt.Errorf("%w (%d MiB): make the disk larger, by size= or duet disk grow, or else the volume", ErrTooLarge, room>>20)
}

// formatError refuses a file for its format, and says what to do with that file.
type formatError struct{ error }

func (e formatError) Unwrap() error { return e.error }

// unpackFirst completes such advice for a file inside another one, which qemu-img would take for a
// raw disk.
func unpackFirst(err error) error {
	if !errors.As(err, new(formatError)) {
		return err
	}
	return fmt.Errorf("this is about the inner file, so unpack the outer one first: %w", err)
}

func isPacked(file pieces.File) bool {
	head, _ := pieces.Head(file, 10) // who reads the file gets the error
	return unpack.Method(head) != ""
}

// start takes the sample of a stream, and returns all of it. A compressed one is unpacked.
func (im *Image) start(in io.Reader) (diskimage.Sample, io.Reader, error) {
	s, whole, err := diskimage.Start(in, -1)
	im.rest = whole
	if method := unpack.Method(s.Head); err == nil && method != "" {
		s, whole, err = diskimage.Start(unpack.Reader(method, whole), -1)
		im.unpacked = whole
	}
	return s, whole, err
}

// drain reads what follows a disk, so that checksums at the end are compared.
func drain(in io.Reader) error {
	switch _, err := io.CopyN(io.Discard, in, slack); err {
	case nil:
		return errBeyond
	case io.EOF:
		return nil
	default:
		return err
	}
}

// Measure finds the Size of a compressed raw disk in a file by unpacking it once, which also checks
// it. It stops after room bytes: [ErrTooLarge]. Any other image is left as it is.
func (im *Image) Measure(room int64, progress Progress) error {
	if im.Size >= 0 || im.again == nil {
		return nil
	}
	twin, err := im.again()
	if err != nil {
		return errors.Join(err, twin.Close())
	}
	defer twin.Close()
	size, buf := int64(0), make([]byte, 1<<20)
	for err == nil {
		var n int
		n, err = twin.order.Read(buf)
		if size += int64(n); size > room {
			return tooLarge(room)
		}
		if err == nil && progress != nil {
			err = progress(size, -1)
		}
	}
	if err != io.EOF {
		return err
	}
	im.Size, im.head.Size = size, size
	im.head.Head = im.head.Head[:min(int64(len(im.head.Head)), size)]
	return nil
}

// Spool puts what can't be read in order into a temporary file. why is a line that says so. With a nil one such an image is refused.
type Spool func(why string, to io.Writer, from io.Reader) error

// Within returns a Spool that stops early for a compressed file whose disk has more than room bytes.
func (s Spool) Within(room int64) Spool {
	return func(why string, to io.Writer, from io.Reader) error {
		if b, ok := from.(*bounded); ok {
			b.room = room
		}
		return s(why, to, from)
	}
}

// bounded is an unpacked file on its way into a temporary one. It may be twice as large as its disk.
type bounded struct {
	in      io.Reader
	n, room int64
	disk    func() (int64, error) // its size, by the beginning of the file; nil for an archive
}

// Read implements io.Reader.
func (b *bounded) Read(p []byte) (int, error) {
	if b.n >= slack && b.disk != nil {
		size, err := b.disk()
		if err != nil {
			return 0, err
		}
		if size > b.room {
			return 0, tooLarge(b.room)
		}
		b.room, b.disk = size, nil
	}
	if (b.n-slack)/2 > b.room {
		return 0, errBeyond
	}
	n, err := b.in.Read(p)
	b.n += int64(n)
	return n, err
}

// toFile puts a stream of some format into a temporary file.
func (im *Image) toFile(in io.Reader, format diskimage.Format, spool Spool) (pieces.File, error) {
	if spool == nil {
		return nil, errors.New("this kind of image can't be read while it is compressed as a whole: unpack it first, or use duet vm import")
	}
	f, err := os.CreateTemp("", "duet-image-")
	if err != nil {
		return nil, err
	}
	im.files = append(im.files, f)
	if os.Remove(f.Name()) != nil { // so it is gone however the program ends; Windows removes no open file
		im.files = append(im.files, removal(f.Name()))
	}
	if im.unpacked != nil || im.inPacked {
		b := &bounded{in: in, room: pieces.MaxSize}
		if in = b; format != diskimage.OVA {
			b.disk = func() (int64, error) {
				d, err := decode(io.NewSectionReader(f, 0, pieces.MaxSize), format, alone)
				if err != nil {
					return 0, withoutParent(err)
				}
				return d.Size(), nil
			}
		}
	}
	why := fmt.Sprintf("this kind of image can't be read in order: it goes into a temporary file in %s first (TMPDIR in the environment names another directory)", os.TempDir())
	if err := spool(why, f, in); errors.As(err, new(*os.PathError)) {
		return nil, fmt.Errorf("the temporary file: %w", err)
	} else if err != nil {
		return nil, err
	}
	size, err := f.Seek(0, io.SeekEnd)
	return io.NewSectionReader(f, 0, size), err
}

// removal removes a file when it is closed.
type removal string

func (r removal) Close() error { return os.Remove(string(r)) }
