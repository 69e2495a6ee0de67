package formats

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/hvd/diskimage/vmdk"
)

// Machine is a whole VM in files: an OVA, a description (OVF) with its disks beside it, or the image of one disk, which tells of nothing else.
// A disk's Size is 0 where nobody knows it before all of it was read.
type Machine struct {
	ovf.Machine

	ready []*Image                    // for each disk that was opened at once; else nil
	open  func(i int) (*Image, error) // opens any other disk
	tar   *tar.Reader                 // in place of open, for an archive that comes in order
	given []bool                      // by Next
	last  *Image                      // the disk that Next has returned
	dir   string                      // of the description, in an archive
	spool Spool
	own   Image // holds the files
}

// Fetch opens a file that a description names, where that comes in order.
type Fetch func(name string) (io.ReadCloser, error)

// OpenMachine opens the VM in a file. All its disks are looked at, as far as [Image.Check] does. Errors begin with the path.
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
	if err != nil {
		return nil, err
	}
	m.own.files = append(m.own.files, f)
	if size < 0 {
		return m.or(name, m.begin(f, name, -1, nil))
	}
	return m.or(name, m.openFile(io.NewSectionReader(f, 0, size), name))
}

// Beside opens a file that another one names. The error for one that isn't there is fs.ErrNotExist.
type Beside func(name string) (pieces.File, error)

// OpenAmong is OpenMachine for files that aren't this computer's. It reads no others, and writes none.
func OpenAmong(file pieces.File, name string, beside Beside) (*Machine, error) {
	m := &Machine{}
	return m.or(name, m.openAmong(file, beside))
}

func (m *Machine) openAmong(file pieces.File, beside Beside) error {
	s, err := diskimage.Read(file, file.Size())
	switch {
	case err != nil:
		return err
	case s.Tar():
		return m.openArchive(file)
	case !ovf.Is(s.Head):
		im := &Image{disk: file, Size: file.Size()}
		if isWrapped(s) {
			if err := im.convert(file, s.Format(), vmdk.Beside(beside)); err != nil {
				return err
			}
		}
		return m.single(im)
	}
	if err := m.describe(io.NewSectionReader(file, 0, file.Size())); err != nil {
		return err
	}
	return m.openDisks(func(name string) (pieces.File, error) {
		f, err := beside(name)
		if errors.Is(err, fs.ErrNotExist) {
			return beside(unescaped(name))
		}
		return f, err
	})
}

// ReadMachine reads the VM that comes in order, in size bytes, or -1. fetch may be nil: then the disks have to be in the stream.
func ReadMachine(in io.Reader, name string, size int64, fetch Fetch, spool Spool) (*Machine, error) {
	m := &Machine{spool: spool}
	return m.or(name, m.begin(in, name, size, fetch))
}

func (m *Machine) or(name string, err error) (*Machine, error) {
	if err != nil {
		m.Close()
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return m, nil
}

// single makes it the VM of one image.
func (m *Machine) single(im *Image) error {
	m.Disks, m.given, m.ready = []ovf.Disk{{File: "image"}}, []bool{false}, []*Image{nil}
	return m.keep(0, im)
}

// keep takes a disk that is open.
func (m *Machine) keep(i int, im *Image) error {
	m.own.files, m.ready[i] = append(m.own.files, im), im
	m.Disks[i].Size = max(m.Disks[i].Size, im.Size)
	if err := im.Check(); err != nil {
		return err
	}
	s, err := im.Sample()
	if err != nil {
		return err
	}
	if len(s.Head) == 0 {
		return errors.New("it is empty")
	}
	if k := diskimage.Look(s); k.Use != diskimage.Disk && (i == 0 || k.Use != diskimage.DataDisk) {
		return fmt.Errorf("it is %s, and no disk of a VM: %s", k.What, k.Cure)
	}
	needs := s.Needs()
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
	if m.Machine, err = ovf.Parse(b); err != nil {
		return err
	}
	m.ready, m.given = make([]*Image, len(m.Disks)), make([]bool, len(m.Disks))
	return nil
}

func (m *Machine) openFile(file pieces.File, name string) error {
	s, err := diskimage.Read(file, file.Size())
	if err != nil {
		return err
	}
	switch {
	case s.Tar(): // not only an OVA: people pack an export's whole directory, too
		return m.openArchive(file)
	case !ovf.Is(s.Head):
		im := &Image{}
		m.own.files = append(m.own.files, im)
		if err := im.open(file, name, ""); err != nil {
			return err
		}
		return m.single(im)
	}
	if err := m.describe(io.NewSectionReader(file, 0, file.Size())); err != nil {
		return err
	}
	root, err := os.OpenRoot(filepath.Dir(name))
	if err != nil {
		return err
	}
	defer root.Close()
	return m.openDisks(func(name string) (pieces.File, error) {
		f, err := m.own.beside(root, name)
		if errors.Is(err, fs.ErrNotExist) {
			f, err = m.own.beside(root, unescaped(name))
		}
		if errors.Is(err, fs.ErrNotExist) {
			err = errors.New("this file isn't beside the VM's description")
		}
		return f, err
	})
}

func (m *Machine) openArchive(archive pieces.File) error {
	files, err := ova.Files(archive)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(files, func(f ova.File) bool { return isDescription(f.Name) })
	if i < 0 {
		return errors.New("this archive has no description of a VM (*.ovf); " + oneDisk)
	}
	if err := m.describe(io.NewSectionReader(files[i], 0, files[i].Size())); err != nil {
		return fmt.Errorf("%w; %s", err, oneDisk)
	}
	m.dir = path.Dir(files[i].Name)
	return m.openDisks(func(name string) (pieces.File, error) {
		i := slices.IndexFunc(files, func(f ova.File) bool { return m.names(name, f.Name) })
		if i < 0 {
			return nil, errors.New("the archive hasn't got this file, or has it without its zeros (tar -S): unpack it, and import the description (*.ovf)")
		}
		return files[i], nil
	})
}

// openDisks opens the disks of a description whose files can be read at any place.
func (m *Machine) openDisks(find func(name string) (pieces.File, error)) error {
	files := make([]pieces.File, len(m.Disks))
	for i, d := range m.Disks {
		if d.File == "" {
			continue
		}
		var err error
		switch files[i], err = find(d.File); {
		case err != nil:
		case files[i].Size() < d.FileSize:
			err = tooShort(files[i].Size(), exported, d.FileSize)
		case !d.Gzip:
			err = m.openDisk(i, files[i], func(name string) (pieces.File, error) { return find(path.Join(path.Dir(d.File), name)) })
		}
		if err != nil {
			return m.about(i, err)
		}
	}
	m.open = func(i int) (*Image, error) { return m.stream(i, io.NewSectionReader(files[i], 0, files[i].Size())) }
	return nil
}

func (m *Machine) openDisk(i int, file pieces.File, find func(name string) (pieces.File, error)) error {
	s, err := diskimage.Read(file, file.Size())
	if err != nil {
		return err
	}
	im := &Image{disk: file, Size: file.Size()}
	if isWrapped(s) {
		if err := im.convert(file, s.Format(), find); err != nil {
			return err
		}
	}
	return m.keep(i, im)
}

// about names the disk that an error is about.
func (m *Machine) about(i int, err error) error {
	return fmt.Errorf("%s: %w", shown(ova.File{Name: m.Disks[i].File}), err)
}

// stream opens a disk that is read in order.
func (m *Machine) stream(i int, in io.Reader) (_ *Image, err error) {
	in = &atLeast{in: in, wants: m.Disks[i].FileSize, why: exported}
	if m.Disks[i].Gzip {
		if in, err = gzip.NewReader(in); err != nil {
			return nil, pieces.Damaged("%v", err)
		}
	}
	im := &Image{}
	if err := im.begin(in, m.Disks[i].File, m.spool); err != nil {
		return nil, errors.Join(err, im.Close())
	}
	return im, m.keep(i, im)
}

// begin finds the VM in what comes in order.
func (m *Machine) begin(in io.Reader, name string, size int64, fetch Fetch) error {
	s, whole, err := diskimage.Start(in, -1)
	if err != nil {
		return err
	}
	m.own.rest = whole
	switch {
	case s.Tar():
		return m.beginArchive(whole)
	case !ovf.Is(s.Head):
		im := &Image{}
		if err := im.begin(whole, name, m.spool); err != nil {
			return errors.Join(err, im.Close())
		}
		err := m.single(im)
		m.Disks[0].Size = cmp.Or(m.Disks[0].Size, max(size, 0))
		return err
	case fetch == nil:
		return errors.New("this is only the description of a VM: name its file, so that its disks are found beside it")
	}
	m.open = func(i int) (*Image, error) {
		in, err := fetch(unescaped(m.Disks[i].File))
		if err != nil {
			return nil, err
		}
		m.own.files = append(m.own.files, in)
		return m.stream(i, in)
	}
	return m.describe(whole)
}

// beginArchive reads an archive up to the end of its description, which the format wants in front of the disks.
func (m *Machine) beginArchive(in io.Reader) error {
	m.tar = tar.NewReader(in)
	for {
		h, err := m.tar.Next()
		switch {
		case errors.Is(err, io.EOF) || err == nil && h.Size > ovf.MaxSize && !isDescription(h.Name):
			return errors.New("this archive doesn't begin with the description of a VM (*.ovf): save it as a file, and import that")
		case err != nil:
			return pieces.Damaged("the archive: %v", err)
		case ova.Plain(h) && isDescription(h.Name):
			m.dir = path.Dir(h.Name)
			return m.describe(m.tar)
		}
	}
}

// Next returns a disk that has an image, with its place in Disks, and io.EOF after the last one. The order is the files'. A disk's image is valid
// until the next call.
func (m *Machine) Next() (i int, im *Image, err error) {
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
		im, err = m.open(i)
	default:
		if i, err = m.seek(i, wanted); err == nil {
			im, err = m.stream(i, m.tar)
		}
	}
	if err != nil {
		return i, nil, m.about(i, err)
	}
	m.given[i], m.last = true, im
	return i, im, nil
}

// seek reads an archive on to the next disk that is wanted. missing is one of them, which it returns with an error.
func (m *Machine) seek(missing int, wanted func(i int) bool) (int, error) {
	for {
		h, err := m.tar.Next()
		if errors.Is(err, io.EOF) {
			return missing, errors.New("the archive hasn't got it behind the VM's description: save the archive as a file, and import that")
		}
		if err != nil {
			return missing, pieces.Damaged("the archive: %v", err)
		}
		for i, d := range m.Disks {
			if wanted(i) && ova.Plain(h) && m.names(d.File, h.Name) {
				return i, nil
			}
		}
	}
}

// Close closes all files.
func (m *Machine) Close() error { return m.own.Close() }
