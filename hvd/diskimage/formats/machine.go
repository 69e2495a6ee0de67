package formats

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// Machine is a whole VM in files: an OVA, a description (OVF) with its disks beside it, or the image of one disk, which tells of nothing else.
// A disk's Size is 0 where nobody knows it before all of it was read.
type Machine struct {
	ovf.Machine

	ready []*Image                    // for each disk that was opened at once; else nil
	open  func(i int) (*Image, error) // opens any other disk
	tar   *tarStream                  // in place of open, for an archive that comes in order
	given []bool                      // by Next
	last  *Image                      // the disk that Next has returned
	dir   string                      // of the description, in an archive
	spool Spool
	own   Image // holds the files
}

// Fetch opens a file that a description names, where that comes in order.
type Fetch func(name string) (io.ReadCloser, error)

// OpenMachine opens the VM in a file. All its disks are looked at, as far as that goes without reading them. Errors begin with the path.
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
	return m.or(name, m.openIn(directory(name), ova.File{File: io.NewSectionReader(f, 0, size), Name: filepath.Base(name)}))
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

func (m *Machine) openIn(in *folder, file ova.File) error {
	s, err := diskimage.Read(file, file.Size())
	switch {
	case err != nil:
		return err
	case s.Tar(): // not only an OVA: people pack an export's whole directory, too
		return m.openArchive(file)
	case !ovf.Is(s.Head):
		im := &Image{}
		if err := in.openAlone(im, file); err != nil {
			return errors.Join(err, im.Close())
		}
		return m.single(im)
	}
	if err := m.describe(inOrder(file)); err != nil {
		return err
	}
	if err := in.readManifest(file.Name); err != nil {
		return err
	}
	return m.openDisks(in, file, func(name string) (pieces.File, error) {
		f, err := in.open(name, &m.own)
		if errors.Is(err, fs.ErrNotExist) {
			f, err = in.open(unescaped(name), &m.own)
		}
		if errors.Is(err, syscall.ENOENT) {
			err = errors.New("this file isn't beside the VM's description")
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
	if err := im.checkTables(); err != nil {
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

func (m *Machine) openArchive(archive pieces.File) error {
	files, err := ova.Files(archive)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(files, func(f ova.File) bool { return isDescription(f.Name) })
	if i < 0 {
		return errors.New("this archive has no description of a VM (*.ovf); " + oneDisk)
	}
	if err := m.describe(inOrder(files[i])); barsDisks(err) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w; %s", err, oneDisk)
	}
	m.dir = path.Dir(files[i].Name)
	in, err := archived(files)
	if err != nil {
		return err
	}
	return m.openDisks(in, files[i], func(name string) (pieces.File, error) {
		i := slices.IndexFunc(files, func(f ova.File) bool { return m.names(name, f.Name) })
		if i < 0 {
			return nil, errors.New("the archive hasn't got this file, or has it without its zeros (tar -S): unpack it, and import the description (*.ovf)")
		}
		return files[i], nil
	})
}

// openDisks opens the disks of a description whose files can be read at any place.
func (m *Machine) openDisks(in *folder, description ova.File, find Beside) error {
	if err := in.manifest.verify([]ova.File{description}, nil); err != nil {
		return err
	}
	files := make([]ova.File, len(m.Disks))
	for i, d := range m.Disks {
		if d.File == "" {
			continue
		}
		var err error
		files[i].Name = path.Join(m.dir, d.File)
		switch files[i].File, err = find(d.File); {
		case err != nil:
		case files[i].Size() < d.FileSize:
			err = tooShort(files[i].Size(), exported, d.FileSize)
		case !d.Gzip:
			im := &Image{}
			err = in.openDisk(im, files[i], func(name string) (pieces.File, error) { return find(path.Join(path.Dir(d.File), name)) })
			if err == nil {
				err = m.keep(i, im)
			}
		}
		if err != nil {
			return m.about(i, err)
		}
	}
	m.open = func(i int) (*Image, error) {
		im, err := m.stream(i, inOrder(files[i]))
		if err == nil {
			in.guard(im, files[i])
		}
		return im, err
	}
	return nil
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
	return m.beginFetched(whole, unescaped(path.Base(name)), fetch)
}

// beginFetched reads a description whose manifest and disks are fetched one by one.
func (m *Machine) beginFetched(description io.Reader, name string, fetch Fetch) error {
	var text bytes.Buffer
	if err := m.describe(io.TeeReader(description, &text)); err != nil {
		return err
	}
	var sums manifest
	note := ""
	if in, err := fetch(manifestOf(name)); err != nil {
		note = unverified(err)
	} else if err := errors.Join(sums.read(manifestOf(name), in), in.Close()); err != nil {
		return err
	}
	m.open = func(i int) (*Image, error) {
		in, err := fetch(unescaped(m.Disks[i].File))
		if err != nil {
			return nil, err
		}
		m.own.files = append(m.own.files, in)
		d := sums.digest(m.Disks[i].File)
		im, err := m.stream(i, io.TeeReader(in, d))
		if err != nil {
			return nil, err
		}
		im.addNote(note)
		im.checkAtEnd(func() error {
			if _, err := io.Copy(d, in); err != nil {
				return err
			}
			return sums.compare(d)
		})
		return im, nil
	}
	return sums.verify([]ova.File{{File: bytes.NewReader(text.Bytes()), Name: name}}, nil)
}

// beginArchive reads an archive up to the end of its description, which the format wants in front of the disks.
func (m *Machine) beginArchive(in io.Reader) error {
	m.tar = &tarStream{tar: tar.NewReader(in)}
	for {
		h, err := m.tar.next()
		switch {
		case errors.Is(err, io.EOF) || err == nil && h.Size > ovf.MaxSize && !isDescription(h.Name):
			return errors.New("this archive doesn't begin with the description of a VM (*.ovf): save it as a file, and import that")
		case err != nil:
			return err
		case isDescription(h.Name):
			m.dir = path.Dir(h.Name)
			if err := m.describe(m.tar); err != nil {
				return err
			}
			return m.tar.used(false)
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
		if err == nil {
			last := true
			for j := range m.Disks {
				last = last && (j == i || !wanted(j))
			}
			im.checkAtEnd(func() error { return m.tar.used(last) })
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
		h, err := m.tar.next()
		if errors.Is(err, io.EOF) {
			return missing, errors.New("the archive hasn't got it behind the VM's description: save the archive as a file, and import that")
		}
		if err != nil {
			return missing, err
		}
		for i, d := range m.Disks {
			if wanted(i) && m.names(d.File, h.Name) {
				return i, nil
			}
		}
	}
}

// Close closes all files.
func (m *Machine) Close() error { return m.own.Close() }
