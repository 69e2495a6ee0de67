package formats

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/hvd/diskimage/vhd"
	"github.com/duet-ft/duet/hvd/diskimage/vmdk"
)

// Read reads the image that comes in order, as from standard input: raw disks, and the compressed VMDKs that VMware and VirtualBox export, also
// those in an OVA. Others go into a temporary file first.
func Read(in io.Reader, name string, spool Spool) (*Image, error) {
	im := &Image{}
	return im.or(name, im.begin(in, name, spool))
}

// begin finds the disk in what comes in order.
func (im *Image) begin(in io.Reader, name string, spool Spool) error {
	s, whole, err := im.start(in)
	if err != nil {
		return err
	}
	return im.beginWith(s, whole, name, spool)
}

// beginWith is begin after start.
func (im *Image) beginWith(s diskimage.Sample, whole io.Reader, name string, spool Spool) error {
	switch format := s.Format(); {
	case im.isArchive(s) && !im.nested:
		if spool == nil || beginsDescribed(s.Head) {
			return im.beginArchive(whole, name, spool)
		}
		archive, err := im.toFile(whole, diskimage.OVA, spool)
		if err != nil {
			return err
		}
		im.unpacked = nil
		return im.openArchive(archive, name, spool)
	case im.wanted != "":
		return im.noArchive()
	case format != diskimage.Other && format != diskimage.OVA:
		return im.beginDisk(whole, s.Head, format, spool)
	}
	im.Size, im.head, im.order = -1, s, &withoutFooter{in: whole}
	return nil
}

// beginsDescribed says whether an archive has its OVF before its disks, as the standard wants. In any
// other, nothing tells in time which disk is which.
func beginsDescribed(head []byte) bool {
	for r := tar.NewReader(bytes.NewReader(head)); ; {
		h, err := r.Next()
		if err != nil {
			return false
		}
		if ova.Plain(h) && !isManifest(h.Name) && !isAttributes(h.Name) && !strings.EqualFold(path.Ext(h.Name), ".cert") {
			return isDescription(h.Name)
		}
	}
}

// beginArchive finds a disk in an OVA by its description. If that is of no use, it takes the first
// file that looks like one.
func (im *Image) beginArchive(in io.Reader, name string, spool Spool) error {
	r := &tarStream{tar: tar.NewReader(in), unpacked: im.unpacked}
	m := &Machine{tar: r, spool: spool}
	for {
		h, err := r.next()
		if errors.Is(err, io.EOF) {
			return errNoDisk
		}
		if err != nil {
			return err
		}
		if isDescription(h.Name) {
			if err := m.describe(r); barsDisks(err) {
				return err
			}
			m.dir = path.Dir(h.Name)
			if i := m.pick(im.wanted); i >= 0 {
				im.noteChoice(name, m.Disks[i].File, m.files())
				im.wanted, im.unpacked = "", nil
				if _, err := m.nextInArchive(im, i, func(j int) bool { return j == i }); err != nil {
					return m.about(i, err)
				}
				im.rest = in
				return nil
			}
			continue
		}
		s, whole, err := diskimage.Start(r, h.Size)
		if err != nil {
			return pieces.Damaged("the archive: %v", err)
		}
		if format := s.Format(); format != diskimage.Other && format != diskimage.OVA && (im.wanted == "" || endsIn(h.Name, im.wanted)) {
			im.Note = fmt.Sprintf("the disk is %s of %s, the first one there", shown(ova.File{Name: h.Name}), name)
			im.unpacked, im.inPacked = nil, r.unpacked != nil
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
			return withoutParent(err)
		}
		im.Size, im.decoded = d.Size(), true
		im.hasSectors(d.SectorSize)
		if im.head, im.order, err = diskimage.Start(d, im.Size); im.unpacked != nil {
			im.checkAtEnd(func() error { return drain(in) })
		}
		return err
	}
	file, err := im.toFile(in, format, spool)
	if err != nil {
		return err
	}
	d, err := decode(file, format, alone)
	if err != nil {
		return withoutParent(err)
	}
	im.setDisk(d)
	return nil
}

// nameTheFile is what to do about a stream that needs other files.
const nameTheFile = "name the file, unpacked and in its folder, not a compressed one, a pipe or a URL"

// alone is the folder of a stream.
func alone(string) (pieces.File, error) {
	return nil, errors.New("this is only a description of the disk: " + nameTheFile)
}

// withoutParent adds the way out to the error of a snapshot in a stream.
func withoutParent(err error) error {
	if delta, ok := errors.AsType[*pieces.DeltaError](err); ok && !strings.Contains(delta.Text, nameTheFile) {
		return fmt.Errorf("%w: %s", err, nameTheFile)
	}
	return err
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
			w.end, w.err = 0, fmt.Errorf("it is %s, and not a raw disk: save it unpacked, and %s", k.What, k.Cure)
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
