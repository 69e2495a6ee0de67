package formats

import (
	"archive/tar"
	"bytes"
	"crypto"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/diskimage/ova"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// Progress is told how many bytes are done. An error ends the work.
type Progress func(done, total int64) error

// Verify compares the image's files with their export's manifest, once: [pieces.ErrDamaged]. Check
// and Reader do that, too, but show no progress. A disk from a pipe can't be compared in advance:
// its Reader fails before the last byte.
func (im *Image) Verify(progress Progress) error {
	for ; len(im.checks) > 0 && im.failed == nil; im.checks = im.checks[1:] {
		im.failed = im.checks[0](progress)
	}
	return im.failed
}

// verified reads an image only if that passes Verify.
type verified struct {
	im *Image
	in io.Reader
}

// Read implements io.Reader.
func (v verified) Read(p []byte) (int, error) {
	if err := v.im.Verify(nil); err != nil {
		return 0, err
	}
	return v.in.Read(p)
}

// checkAtEnd adds a check that needs the image's stream to have been read.
func (im *Image) checkAtEnd(check func() error) {
	if im.disk != nil { // it is in a temporary file by now
		im.checks = append(im.checks, func(Progress) error { return check() })
	} else {
		im.order = &heldBack{in: im.order, check: check}
	}
}

// The manifest may be behind other large files, and a host ends an upload that falls silent. So
// the bytes held back trickle out during the check, for up to three hours.
const (
	holdSize     = 8 << 20
	trickleSize  = 8 << 10
	trickleEvery = 10 * time.Second
)

// heldBack withholds the end of a stream until a check has passed. A host that has all bytes of an
// image makes the disk ready, whatever error follows them.
type heldBack struct {
	in     io.Reader
	check  func() error
	held   bytes.Buffer
	result chan error // of the check, once it has begun
	passed bool
	err    error
}

// Read implements io.Reader.
func (h *heldBack) Read(p []byte) (int, error) {
	for h.err == nil && h.result == nil && h.held.Len() <= holdSize && len(p) > 0 {
		n, err := h.in.Read(p)
		if h.held.Write(p[:n]); errors.Is(err, io.EOF) {
			h.result, err = make(chan error, 1), nil
			go func() { h.result <- h.check() }()
		}
		h.err = err
	}
	switch {
	case h.err != nil && h.result == nil && h.held.Len() > 1: // it broke off; the next try resumes behind these
		return h.held.Read(p[:min(len(p), h.held.Len()-1)])
	case h.err != nil:
		return 0, h.err
	case h.passed || len(p) == 0:
		return h.held.Read(p)
	case h.result == nil:
		return h.held.Read(p[:min(len(p), h.held.Len()-holdSize)])
	}
	var trickle <-chan time.Time
	if h.held.Len() > trickleSize {
		trickle = time.After(trickleEvery)
	}
	select {
	case <-trickle:
		return h.held.Read(p[:min(len(p), trickleSize)])
	case h.err = <-h.result:
		h.passed = h.err == nil
		return h.Read(p)
	}
}

// tarStream reads an archive in order, and compares the files that are used with its manifest,
// which may come before or behind them.
type tarStream struct {
	tar       *tar.Reader
	manifest  manifest
	unpacked  io.Reader   // the archive, if it is compressed: its checksum follows its end
	unread    *tar.Header // of the current file, if next is to return it again
	current   digest
	inUse     bool              // the current file is to be compared
	waiting   []digest          // of used files that no manifest has listed yet
	described func(name string) // if not nil, it is told of each further description

	left    int64 // bytes of the current file that weren't read
	skipped int64 // what the files before it have cost that way
	disks   int64 // bytes of all disks, by the VM's description
}

// Skipping a file in a compressed archive means unpacking it, so there is a limit: room for
// installation DVDs, besides the VM's other disks. Each file counts, so that empty ones end, too.
const (
	maxSkipped = 16 << 30
	fileCost   = 1 << 20
)

var errSkipped = errors.New("this compressed archive holds far more than the VM's disks: " +
	"unpack it first")

// skip goes to the next header. It refuses a file that is too large before unpacking any of it.
func (t *tarStream) skip() (*tar.Header, error) {
	if t.unpacked != nil {
		if t.left > maxSkipped+2*t.disks-t.skipped {
			return nil, errSkipped
		}
		t.skipped += t.left + fileCost
	}
	h, err := t.tar.Next()
	if t.left = 0; err == nil {
		t.left = h.Size
	} else if !errors.Is(err, io.EOF) {
		err = pieces.Damaged("the archive: %v", err)
	}
	return h, err
}

// next goes to the next plain file that isn't a manifest, or returns io.EOF.
func (t *tarStream) next() (*tar.Header, error) {
	t.inUse = true
	if h := t.unread; h != nil {
		t.unread = nil
		return h, nil
	}
	for {
		h, err := t.skip()
		switch {
		case errors.Is(err, io.EOF):
			t.inUse = false
			return nil, io.EOF
		case err != nil:
			return nil, err
		case !ova.Plain(h):
			continue
		case !isManifest(h.Name):
			if t.described != nil && isAnyDescription(h.Name) {
				t.described(h.Name)
			}
			t.current = t.manifest.digest(h.Name, crypto.SHA1, crypto.SHA256, crypto.SHA512)
			return h, nil
		}
		if err := t.manifest.read(h.Name, t.tar); err != nil {
			return nil, err
		}
		if err := t.compare(); err != nil {
			return nil, err
		}
	}
}

// Read reads the current file.
func (t *tarStream) Read(p []byte) (int, error) {
	n, err := io.TeeReader(t.tar, t.current).Read(p)
	t.left -= int64(n)
	return n, err
}

func (t *tarStream) compare() error {
	for _, d := range t.waiting {
		if err := t.manifest.compare(d); err != nil {
			return err
		}
	}
	t.waiting = slices.DeleteFunc(t.waiting, func(d digest) bool { return len(t.manifest.of(d.name)) > 0 })
	return nil
}

// used has the current file compared. After the last one it reads on to the manifest, or to the
// end of a compressed archive.
func (t *tarStream) used(last bool) error {
	if t.inUse {
		if err := drain(t); errors.Is(err, errBeyond) {
			return err
		} else if err != nil {
			return pieces.Damaged("the archive: %v", err)
		}
		t.waiting, t.inUse = append(t.waiting, t.current), false
	}
	err := t.compare()
	for err == nil && last && (len(t.waiting) > 0 || t.unpacked != nil) {
		var h *tar.Header
		if h, err = t.next(); err == nil && isDescription(h.Name) {
			err = barsItsDisks(t)
		}
	}
	switch {
	case !errors.Is(err, io.EOF):
		return err
	case t.unpacked != nil:
		return drain(t.unpacked)
	}
	return nil
}
