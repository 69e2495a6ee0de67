package formats

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/hvd/diskimage/vhd"
	"github.com/duet-ft/duet/hvd/diskimage/vmdk"
)

// Spool puts what can't be read in order into a temporary file. why is a line that says so. With a nil one such an image is refused.
type Spool func(why string, to io.Writer, from io.Reader) error

// Read reads the image that comes in order, as from standard input: raw disks, and the compressed VMDKs that VMware and VirtualBox export, also
// those in an OVA. Others go into a temporary file first.
func Read(in io.Reader, name string, spool Spool) (*Image, error) {
	im := &Image{}
	return im.or(name, im.begin(in, name, spool))
}

// begin finds the disk in what comes in order.
func (im *Image) begin(in io.Reader, name string, spool Spool) error {
	s, whole, err := diskimage.Start(in, -1)
	if err != nil {
		return err
	}
	im.rest = whole
	switch format := s.Format(); {
	case format == diskimage.OVA:
		return im.beginArchive(whole, name, spool)
	case format != diskimage.Other:
		return im.beginDisk(whole, s.Head, format, spool)
	}
	im.Size, im.head, im.order = -1, s, &withoutFooter{in: whole}
	return nil
}

// beginArchive finds the first disk in an OVA.
func (im *Image) beginArchive(in io.Reader, name string, spool Spool) error {
	for r := (&tarStream{tar: tar.NewReader(in)}); ; {
		h, err := r.next()
		if errors.Is(err, io.EOF) {
			return errNoDisk
		}
		if err != nil {
			return err
		}
		if isDescription(h.Name) {
			if err := barsItsDisks(r); err != nil {
				return err
			}
			continue
		}
		s, whole, err := diskimage.Start(r, h.Size)
		if err != nil {
			return pieces.Damaged("the archive: %v", err)
		}
		if format := s.Format(); format != diskimage.Other && format != diskimage.OVA {
			im.Note = fmt.Sprintf("the disk is %s of %s, the first one there", shown(ova.File{Name: h.Name}), name)
			if err := im.beginDisk(whole, s.Head, format, spool); err != nil {
				return fmt.Errorf("%s: %w", shown(ova.File{Name: h.Name}), err)
			}
			im.checkAtEnd(func() error { return r.used(true) })
			return nil
		}
	}
}

// beginDisk reads a disk in order, or from a temporary file.
func (im *Image) beginDisk(in io.Reader, head []byte, format diskimage.Format, spool Spool) error {
	if format == diskimage.VMDK && vmdk.IsStream(head) {
		d, err := vmdk.NewStream(in)
		if err != nil {
			return err
		}
		im.Size, im.decoded = d.Size(), true
		im.head, im.order, err = diskimage.Start(d, im.Size)
		return err
	}
	if spool == nil {
		return errors.New("this kind of image can't be read while it is compressed as a whole: unpack it first, or use duet vm import")
	}
	f, err := os.CreateTemp("", "duet-image-")
	if err != nil {
		return err
	}
	im.files = append(im.files, f)
	if os.Remove(f.Name()) != nil { // so it is gone however the program ends; Windows removes no open file
		im.files = append(im.files, removal(f.Name()))
	}
	why := fmt.Sprintf("this kind of image can't be read in order: it goes into a temporary file in %s first (TMPDIR in the environment names another directory)", os.TempDir())
	if err := spool(why, f, in); err != nil {
		return fmt.Errorf("the temporary file: %w", err)
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	return im.convert(io.NewSectionReader(f, 0, size), format, func(string) (pieces.File, error) {
		return nil, errors.New("this is only a description of the disk: name the file, in place of standard input or a URL")
	})
}

// withoutFooter leaves out the end of a VHD of fixed size, which is a raw disk but for that.
// It fails at the end of a DMG, which nothing before that gives away.
type withoutFooter struct {
	in         io.Reader
	n          int64 // bytes that were read
	err        error // what ended them
	buf        [64 << 10]byte
	start, end int // what buf holds
}

// Read implements io.Reader. It holds back as much as the footer has, up to the end.
func (w *withoutFooter) Read(p []byte) (int, error) {
	for w.err == nil && w.end-w.start <= vhd.FooterSize {
		w.end = copy(w.buf[:], w.buf[w.start:w.end])
		w.start = 0
		var n int
		n, w.err = w.in.Read(w.buf[w.end:])
		w.n += int64(n)
		w.end += n
		if !errors.Is(w.err, io.EOF) {
			continue
		}
		if s := (diskimage.Sample{End: w.buf[max(0, w.end-diskimage.EndSize):w.end]}); s.DMG() {
			k := diskimage.Look(s)
			w.end, w.err = 0, fmt.Errorf("it is %s, and not a raw disk: %s", k.What, k.Cure)
		}
	}
	ready := w.end - w.start
	if w.err == nil {
		ready -= vhd.FooterSize
	} else if last := max(w.start, w.end-vhd.FooterSize); errors.Is(w.err, io.EOF) && vhd.IsFixed(w.buf[last:w.end], w.n) {
		w.end, ready = last, last-w.start
	}
	n := copy(p, w.buf[w.start:w.start+ready])
	w.start += n
	if ready == 0 {
		return 0, w.err
	}
	return n, nil
}

// removal removes a file when it is closed.
type removal string

func (r removal) Close() error { return os.Remove(string(r)) }
