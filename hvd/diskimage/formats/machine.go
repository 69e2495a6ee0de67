package formats

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/hvd/diskimage/vhd"
)

// Machine is a whole VM in files: an OVA, a description (OVF or .vmx) with its disks beside it, or the image of one disk, which tells of nothing else.
// A disk's Size is 0 where nobody knows it before all of it was read.
type Machine struct {
	ovf.Machine
	// SnapshotBytes is the size of the snapshots' files, for a VM that OpenInPlace has opened.
	SnapshotBytes int64

	ready []*Image                     // for each disk that was opened at once; else nil
	open  func(i int, im *Image) error // opens any other disk
	tar   *tarStream                   // in place of open, for an archive that comes in order
	given []bool                       // by Next
	last  *Image                       // the disk that Next has returned
	early *early                       // what Next returns next
	dir   string                       // of the description, in an archive
	home  string                       // of the description, for OpenInPlace
	spool Spool
	own   Image // holds the files

	inArchive bool // that was opened as a file
}

// Fetch opens a file that a description names, where that comes in order.
type Fetch func(name string) (io.ReadCloser, error)

// OpenMachine opens the VM in a file, or in a directory with one description. All its disks are looked at, as far as that goes without reading them. Errors begin with the path.
func OpenMachine(name string, spool Spool) (*Machine, error) {
	m := &Machine{spool: spool}
	f, size, err := file(name)
	if errors.Is(err, syscall.ENOTDIR) { // one disk of an archive
		im, err := Open(name, spool)
		if err != nil {
			return nil, err
		}
		return m.or(name, m.single(im))
	}
	if errors.Is(err, syscall.EISDIR) {
		return m.or(name, m.openFolder(directory(name, spool)))
	}
	if err != nil {
		return nil, err
	}
	m.own.files = append(m.own.files, f)
	if size < 0 {
		return m.or(name, m.begin(f, name, -1, nil))
	}
	return m.or(name, m.openIn(directory(filepath.Dir(name), spool), ova.File{File: io.NewSectionReader(f, 0, size), Name: filepath.Base(name)}))
}

// Beside opens a file that another one names. The error for one that isn't there is fs.ErrNotExist.
type Beside func(name string) (pieces.File, error)

// OpenAmong is OpenMachine for files that aren't this computer's. It reads no others, and writes none.
func OpenAmong(file pieces.File, name string, beside Beside) (*Machine, error) {
	return OpenListed(file, name, nil, beside)
}

// OpenListed is OpenAmong where the names of the other files are known.
func OpenListed(file pieces.File, name string, others []string, beside Beside) (*Machine, error) {
	in := &folder{names: others, open: func(name string, _ *Image) (pieces.File, error) { return beside(name) }}
	m := &Machine{}
	return m.or(name, m.openIn(in, ova.File{File: file, Name: unescaped(path.Base(name))}))
}

func (m *Machine) openFolder(in *folder) error {
	found := slices.DeleteFunc(slices.Clone(in.names), func(name string) bool { return !isAnyDescription(name) })
	switch {
	case len(found) == 0:
		return errors.New("this directory has no description of a VM (*.vmx or *.ovf): name the file of a disk")
	case len(found) > 1:
		return fmt.Errorf("this directory has several descriptions: name one of %s", names(found))
	}
	file, err := in.find(found[0], &m.own)
	if err != nil {
		return err
	}
	return m.openIn(in, file)
}

func (m *Machine) openIn(in *folder, file ova.File) error {
	s, whole, err := m.own.start(inOrder(file))
	m.own.rest = nil // no writer waits for a file to be read
	switch {
	case err != nil:
		return err
	case s.Tar() && m.own.unpacked != nil:
		return m.beginArchive(whole, s.Head)
	case s.Tar(): // not only an OVA: people pack an export's whole directory, too
		return m.openArchive(file)
	case !describes(s.Head):
		im := &Image{}
		if err := in.openAlone(im, file); err != nil {
			return errors.Join(err, im.Close())
		}
		return m.single(im)
	}
	if err := m.describe(whole); err != nil {
		if ovf.Is(s.Head) && !barsDisks(err) {
			return fmt.Errorf("%w; %s", err, diskBeside)
		}
		return err
	}
	if err := in.readManifest(file.Name); err != nil {
		return err
	}
	return m.openDisks(in, file)
}

// Measure is [Image.Measure] for the disks whose Size is 0.
func (m *Machine) Measure(room int64, progress Progress) error {
	for i, im := range m.ready {
		if im != nil && m.Disks[i].Size == 0 {
			if err := im.Measure(room, progress); err != nil {
				return err
			}
			if err := m.keep(i, im); err != nil {
				return err
			}
		}
	}
	return nil
}

// ReadMachine reads the VM that comes in order, in size bytes, or -1. fetch may be nil: then the disks have to be in the stream.
func ReadMachine(in io.Reader, name string, size int64, fetch Fetch, spool Spool) (*Machine, error) {
	m := &Machine{spool: spool}
	return m.or(name, m.begin(in, name, size, fetch))
}

func (m *Machine) or(name string, err error) (*Machine, error) {
	if err != nil {
		if m.inArchive || m.own.unpacked != nil {
			err = unpackFirst(err)
		}
		m.Close()
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return m, nil
}

// single makes it the VM of one image.
func (m *Machine) single(im *Image) error {
	m.Disks, m.given, m.ready = []ovf.Disk{{File: "image"}}, []bool{false}, []*Image{nil}
	m.own.files = append(m.own.files, im)
	return m.keep(0, im)
}

// keep takes a disk that is open.
func (m *Machine) keep(i int, im *Image) error {
	m.ready[i] = im
	im.hasSectors(m.Disks[i].SectorSize)
	m.Disks[i].Size = max(m.Disks[i].Size, im.Size)
	if m.home == "" {
		if err := im.checkTables(); err != nil {
			return err
		}
	}
	s, err := im.Sample()
	if err != nil {
		return err
	}
	if len(s.Head) == 0 {
		return errors.New("it is empty: copy or export it again")
	}
	if k := diskimage.Look(s); k.Use != diskimage.Disk && (i == 0 || k.Use != diskimage.DataDisk) {
		return formatError{fmt.Errorf("it is %s, and no disk of a VM: %s", k.What, k.Cure)}
	}
	needs := s.Needs()
	if m.Disks[i].Size > 0 && im.Size < 0 { // some exporters give the file's size as the disk's
		m.Disks[i].Size = max(m.Disks[i].Size, needs)
	}
	if im.Size < 0 { // a pipe whose writer dies ends as any other does
		im.order = &atLeast{in: im.order, wants: needs, why: "its partitions take"}
	} else if im.Size < needs {
		return tooShort(im.Size, "its partitions take", needs)
	}
	return nil
}

func (m *Machine) describe(in io.Reader) error {
	b, err := io.ReadAll(io.LimitReader(in, ovf.MaxSize+1))
	if err != nil {
		return err
	}
	parse := ovf.Parse
	if !ovf.Is(b) && ovf.IsVMX(b) {
		parse = func(b []byte) (ovf.Machine, error) { return ovf.ParseVMXIn(m.home, b) }
	}
	described, err := parse(b)
	if err != nil {
		return err
	}
	m.Machine = described
	if m.tar != nil {
		m.tar.disks = 0
		for _, d := range m.Disks {
			m.tar.disks += d.Size
		}
	}
	m.ready, m.given = make([]*Image, len(m.Disks)), make([]bool, len(m.Disks))
	return nil
}

func (m *Machine) openArchive(archive pieces.File) error {
	m.inArchive = true
	files, err := ova.Files(archive)
	if err != nil {
		return err
	}
	description, ok := descriptionIn(files)
	if !ok {
		if disks, err := disksIn(files); err != nil || len(disks) == 0 {
			return cmp.Or(err, errNoDisk)
		}
		return errors.New("this archive has no description of a VM (*.ovf or *.vmx); " + oneDisk)
	}
	if err := m.describe(inOrder(description)); barsDisks(err) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w; %s", err, oneDisk)
	}
	m.dir, m.LeftOut = path.Dir(description.Name), append(m.LeftOut, otherVMs(files, description.Name)...)
	in, err := archived(files, m.spool)
	if err != nil {
		return err
	}
	return m.openDisks(in, description)
}

// openDisks opens the disks of a description whose files can be read at any place. Compressed ones
// wait for their turn if their size is known, as each may need a temporary file.
func (m *Machine) openDisks(in *folder, description ova.File) error {
	if err := in.manifest.verify([]ova.File{description}, nil); err != nil {
		return err
	}
	files, chunks := make([]ova.File, len(m.Disks)), make([][]ova.File, len(m.Disks))
	m.open = func(i int, im *Image) error { return in.openDisk(im, files[i], chunks[i]...) }
	for i, d := range m.Disks {
		if d.File == "" {
			continue
		}
		var err error
		files[i], chunks[i], err = in.diskFile(m.dir, d, &m.own)
		if errors.Is(err, syscall.ENOENT) && d.ChunkSize == 0 {
			err = notBeside(d.File)
		}
		if err == nil && (d.Size == 0 || !isPacked(files[i])) {
			im := m.newImage()
			if err = m.open(i, im); err == nil {
				err = m.keep(i, im)
			}
		}
		if err != nil {
			return m.about(i, err)
		}
	}
	// A disk from another datastore may have the name of a parent in this folder.
	if i := slices.IndexFunc(files, func(f ova.File) bool { return slices.Contains(in.parents, f.Name) }); i >= 0 {
		return m.about(i, errParentAsDisk)
	}
	m.chooseBootDisk()
	return nil
}

// chooseBootDisk corrects a guess at the boot disk by the disks that are open, or else notes it.
func (m *Machine) chooseBootDisk() {
	if m.UnknownOrder == "" {
		return
	}
	if i := m.onlyBootable(); i >= 0 {
		m.Disks[0], m.Disks[i], m.ready[0], m.ready[i] = m.Disks[i], m.Disks[0], m.ready[i], m.ready[0]
	} else {
		m.LeftOut = append(m.LeftOut, m.UnknownOrder)
	}
}

// onlyBootable returns the place of the one disk that firmware can start; -1 if there isn't just one.
func (m *Machine) onlyBootable() int {
	found := -1
	for i, im := range m.ready {
		if m.Disks[i].File == "" {
			continue
		}
		if im == nil {
			return -1
		}
		if s, _ := im.Sample(); s.BootCode() || s.EFI() { // keep has read it
			if found >= 0 {
				return -1
			}
			found = i
		}
	}
	return found
}

// newImage is for one of the disks of a description.
func (m *Machine) newImage() *Image {
	im := &Image{nested: true}
	m.own.files = append(m.own.files, im)
	return im
}

// about names the disk that an error is about.
func (m *Machine) about(i int, err error) error {
	return fmt.Errorf("%s: %w", shown(ova.File{Name: m.Disks[i].File}), err)
}

// stream makes im a disk whose files are read in order. done compares them at their end.
func (m *Machine) stream(i int, im *Image, open func(name string) (io.Reader, error), done func() error) error {
	d := m.Disks[i]
	in := &joined{disk: d, open: open}
	s, whole, err := im.start(in)
	if err != nil {
		return err
	}
	if d.Gzip && im.unpacked == nil {
		return errNotPacked
	}
	if err := im.beginWith(s, whole, d.File, m.spool); err != nil {
		return err
	}
	if im.Size < 0 && im.unpacked == nil && d.FileSize > d.Size+vhd.FooterSize {
		m.Disks[i].Size = d.FileSize // the image's size wins over the description's
	}
	im.checkAtEnd(func() error { return cmp.Or(drain(in), done()) })
	return nil
}

// begin finds the VM in what comes in order.
func (m *Machine) begin(in io.Reader, name string, size int64, fetch Fetch) error {
	s, whole, err := m.own.start(in)
	switch {
	case err != nil:
		return err
	case s.Tar():
		return m.beginArchive(whole, s.Head)
	case !describes(s.Head):
		im := &Image{unpacked: m.own.unpacked}
		if err := im.beginWith(s, whole, name, m.spool); err != nil {
			return errors.Join(err, im.Close())
		}
		err := m.single(im)
		if im.unpacked == nil {
			m.Disks[0].Size = cmp.Or(m.Disks[0].Size, max(size, 0))
		}
		return err
	case fetch == nil || !ovf.Is(s.Head):
		return errors.New("this is only the description of a VM: name its file, so that its disks are found beside it")
	}
	return m.beginFetched(whole, unescaped(path.Base(name)), fetch)
}

// beginFetched reads a description whose manifest and disks are fetched one by one.
func (m *Machine) beginFetched(description io.Reader, name string, fetch Fetch) error {
	var text bytes.Buffer
	if err := m.describe(io.TeeReader(description, &text)); err != nil {
		return err
	}
	m.chooseBootDisk()
	var sums manifest
	note := ""
	if in, err := fetch(manifestOf(name)); err != nil {
		note = unverified(err)
	} else if err := errors.Join(sums.read(manifestOf(name), in), in.Close()); err != nil {
		return err
	}
	m.open = func(i int, im *Image) error {
		var digests []digest
		im.addNote(note)
		return m.stream(i, im, func(name string) (io.Reader, error) {
			in, err := fetch(unescaped(name))
			if err != nil {
				return nil, err
			}
			im.files, digests = append(im.files, in), append(digests, sums.digest(name))
			return io.TeeReader(in, digests[len(digests)-1]), nil
		}, func() (err error) {
			for _, d := range digests {
				err = cmp.Or(err, sums.compare(d))
			}
			return err
		})
	}
	return sums.verify([]ova.File{{File: bytes.NewReader(text.Bytes()), Name: name}}, nil)
}

// beginArchive reads an archive up to the end of its description, which the format wants in front of the disks.
// Any other archive goes into a temporary file.
func (m *Machine) beginArchive(in io.Reader, head []byte) error {
	if m.spool != nil && !beginsDescribed(head) {
		archive, err := m.own.toFile(in, diskimage.OVA, m.spool)
		if err != nil {
			return err
		}
		return m.openArchive(archive)
	}
	m.tar = &tarStream{tar: tar.NewReader(in), unpacked: m.own.unpacked}
	for {
		h, err := m.tar.next()
		switch {
		case errors.Is(err, io.EOF) || err == nil && h.Size > ovf.MaxSize && !isDescription(h.Name):
			return errors.New("this archive doesn't begin with the description of a VM (*.ovf): save it as an uncompressed file, and import that")
		case err != nil:
			return err
		case isDescription(h.Name):
			m.dir = path.Dir(h.Name)
			if err := m.describe(m.tar); err != nil {
				return err
			}
			m.chooseBootDisk()
			m.tar.described = func(name string) {
				if len(m.LeftOut) < maxOtherVMs {
					m.LeftOut = append(m.LeftOut, otherVM(name))
				}
			}
			return m.tar.used(false)
		}
	}
}

// Next returns a disk that has an image, with its place in Disks, and io.EOF after the last one. The order is the files'. A disk's image is valid
// until the next call.
func (m *Machine) Next() (i int, im *Image, err error) {
	if e := m.early; e != nil {
		m.early = nil
		return e.i, e.im, e.err
	}
	if m.last != nil {
		_ = m.last.Close() // it was only read; its temporary file's space is free for the next one
	}
	wanted := func(i int) bool { return !m.given[i] && m.Disks[i].File != "" }
	for i < len(m.Disks) && !wanted(i) {
		i++
	}
	switch {
	case i == len(m.Disks):
		m.own.Finish()
		return 0, nil, io.EOF
	case m.ready[i] != nil:
		im = m.ready[i]
	case m.tar == nil:
		im = m.newImage()
		err = m.open(i, im)
	default:
		im = m.newImage()
		i, err = m.nextInArchive(im, i, wanted)
	}
	if err == nil && m.ready[i] == nil {
		err = m.keep(i, im)
	}
	if err != nil {
		if m.tar != nil || im.unpacked != nil {
			err = unpackFirst(err)
		}
		return i, nil, m.about(i, err)
	}
	m.given[i], m.last = true, im
	return i, im, nil
}

// nextInArchive makes im the next disk in the archive that is wanted, and returns its place.
// missing is one of them, which it returns if there is none.
func (m *Machine) nextInArchive(im *Image, missing int, wanted func(i int) bool) (int, error) {
	i, last := -1, true
	var h *tar.Header
	for i < 0 {
		var err error
		if h, err = m.tar.next(); errors.Is(err, io.EOF) {
			return missing, errors.New("the archive hasn't got it behind the VM's description: save the archive as an uncompressed file, and import that")
		} else if err != nil {
			return missing, err
		}
		for j, d := range slices.Backward(m.Disks) {
			if wanted(j) && m.names(partName(d, 0), h.Name) {
				i = j
			}
		}
	}
	for j := range m.Disks {
		last = last && (j == i || !wanted(j))
	}
	if d := &m.Disks[i]; d.ChunkSize == 0 {
		d.FileSize = max(d.FileSize, h.Size)
	}
	im.nested, im.inPacked = true, m.tar.unpacked != nil
	im.hasSectors(m.Disks[i].SectorSize)
	return i, m.stream(i, im, func(name string) (io.Reader, error) {
		if name == partName(m.Disks[i], 0) {
			return m.tar, nil
		}
		return m.tar, m.nextChunk(name)
	}, func() error { return m.tar.used(last) })
}

// nextChunk goes to the archive's next file, if that has some name.
func (m *Machine) nextChunk(name string) error {
	if err := m.tar.used(false); err != nil {
		return err
	}
	h, err := m.tar.next()
	if err != nil && !errors.Is(err, io.EOF) || err == nil && m.names(name, h.Name) {
		return err
	}
	m.tar.unread, m.tar.inUse = h, false
	return absent("it doesn't follow the chunk before it in the archive")
}

// Firmware says how the VM started: as its description tells, unless its first disk can't start
// that way; else as that disk suggests. first is nil if it is empty. With neither, its kernel was
// loaded from outside.
func (m *Machine) Firmware(first *Image) (uefi, bios bool) {
	if m.UEFI || first == nil {
		return m.UEFI, m.BIOS
	}
	s, _ := first.Sample() // whoever reads the disk gets the error
	bios = s.BIOS(first.SectorSize()) && (m.BIOS || !s.EFI())
	return !bios && s.EFI(), bios
}

// Close closes all files.
func (m *Machine) Close() error { return m.own.Close() }
