package vmimport

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/hvd/settings"
)

// maxPiece is the largest piece of an image that is held in memory to be compared, in bytes.
const maxPiece = 256 << 20

// Put checks an image of about so many bytes, and makes it a disk's content.
func (im Import) Put(ctx context.Context, disk string, image *formats.Image, about int64) error {
	s, err := image.Sample()
	if err != nil {
		return fmt.Errorf("%s: %w", im.Path, err)
	}
	found, err := im.Host.CheckImage(ctx, im.Name, disk, s)
	for _, note := range []string{image.Note, found.Note} {
		if note != "" {
			im.Note("%s", note)
		}
	}
	if refused := (&api.Error{}); err != nil && (!errors.As(err, &refused) || refused.Status != http.StatusNotFound) {
		return err // an older host can't check; of what isn't there the import tells
	}
	count, end := im.Watch(disk, "the image's checksum is verified")
	if err = image.Verify(func(done, total int64) error { count(done, total); return ctx.Err() }); err == nil {
		err = image.Check()
	}
	end()
	if err != nil {
		return fmt.Errorf("%s: %w", im.Path, err)
	}
	// The host gets raw bytes, and can't tell that these came out of a disk's file.
	vouched := image.Decoded() && !diskimage.HasHeader(s.Head)
	im.SectorBytes = cmp.Or(im.SectorBytes, image.SectorSize())
	in := &source{Reader: image.Reader(), layered: image.Layered(), ctx: ctx, about: about}
	if in.layered != nil {
		in.Reader = in.layered.Base
	}
	if err = im.send(ctx, disk, in, image.Size, vouched); err == nil {
		image.Finish()
	}
	return err
}

// Send makes any file of size bytes, or -1, a disk's content.
func (im Import) Send(ctx context.Context, disk string, file io.Reader, size int64) error {
	return im.send(ctx, disk, &source{Reader: file, ctx: ctx, about: size}, size, true)
}

func (im Import) send(ctx context.Context, disk string, in *source, size int64, asIs bool) error {
	d, err := im.sendMissing(ctx, disk, in, size, asIs)
	if own := in.err.Load(); err != nil && own != nil {
		return fmt.Errorf("%s: %w; disk %s has only a part of what belongs on it now", im.Path, *own, disk)
	}
	if err != nil {
		return err
	}
	_, ownMAC := im.wished["mac"] // a twin must not get the old address back
	for i, f := range d.Findings {
		if im.Fix && len(f.Mend) > 0 && (!ownMAC || f.Mend["mac"] == "") {
			d.Findings[i].Cure = im.fix(ctx, f)
		}
	}
	im.Filled(d, in.n)
	return nil
}

// sendMissing sends an image, but for what an import that broke off has left on the disk.
func (im Import) sendMissing(ctx context.Context, disk string, in *source, size int64, asIs bool) (api.Disk, error) {
	d, err := im.Host.Disk(ctx, im.Name, disk)
	c := comparison{rest: in}
	if im.SectorBytes > 512 && d.Name != "" && d.SectorBytes == 0 {
		err = fmt.Errorf("the image has sectors of %d bytes, which this host's release can't give a guest: update it first", im.SectorBytes)
	} else if d.State == "partial" && (im.SectorBytes == 0 || im.SectorBytes == cmp.Or(d.SectorBytes, 512)) {
		c, err = im.compare(ctx, d, in)
	}
	if err != nil {
		return d, err
	}
	if c.same > 0 {
		im.Note("disk %s of VM %s has the image's first %s already", disk, im.Name, settings.SizeText(uint64(min(c.same, in.n))))
	}
	defer im.watch(in, disk, "")()
	if in.layered != nil { // Only the base was compared, so all changes are written again.
		c.rest = &diskimage.Layered{Base: c.rest, Changes: in.changes, ChangeBytes: in.layered.ChangeBytes}
	}
	if c.same > 0 {
		return im.Host.ImportRest(ctx, im.Name, disk, c.same, c.rest)
	}
	return im.Host.Import(ctx, im.Name, disk, c.rest, size, asIs, im.SectorBytes)
}

// fix applies a finding's patch, and returns what is to be said in place of its cure.
func (im Import) fix(ctx context.Context, f api.DiskFinding) string {
	if err := im.change(ctx, f.Mend); err != nil {
		return fmt.Sprintf("The fix failed: %v. %s", err, f.Cure)
	}
	line := "Fixed:"
	for _, field := range slices.Sorted(maps.Keys(f.Mend)) {
		line += fmt.Sprintf(" %s=%q", field, f.Mend[field])
	}
	if f.Mend["mac"] != "" {
		line += ". Leave the old server off"
	}
	return line
}

// source is an image that is being read. It keeps its own error, which a client would blame the
// host for.
type source struct {
	io.Reader
	layered  *diskimage.Layered // if Reader is only the image's base
	ctx      context.Context
	n, about int64 // bytes that were read, and that it may have
	count    func(done, total int64)
	err      atomic.Pointer[error]
}

func (im Import) watch(s *source, disk, doing string) (end func()) {
	s.count, end = im.Watch(disk, doing)
	return end
}

// Read implements io.Reader. A disk's job may call it, where a format's panic would end the daemon.
func (s *source) Read(p []byte) (n int, err error) {
	defer func() {
		if slip := recover(); slip != nil {
			n, err = 0, pieces.Damaged("%v", slip)
		}
	}()
	n, err = s.Reader.Read(p)
	switch s.n += int64(n); {
	case s.ctx.Err() != nil: // Ctrl-C ends the writer of a pipe, too, which looks like its end
		return n, s.ctx.Err()
	case errors.Is(err, io.EOF):
		s.about = s.n
	case errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, pieces.ErrDamaged):
		err = pieces.Damaged("it ends too early")
		fallthrough
	case err != nil:
		own := err
		s.err.Store(&own)
	}
	s.report(0)
	return n, err
}

// holds checks that a disk holds an image.
func (im Import) holds(ctx context.Context, d api.Disk, image *formats.Image) error {
	var c comparison
	err := image.Check()
	if err == nil && image.Layered() != nil {
		c.whole, err = im.holdsUnordered(ctx, d, image)
	} else if err == nil {
		c, err = im.compare(ctx, d, &source{Reader: image.Reader(), ctx: ctx, about: int64(d.SizeBytes)})
	}
	if err != nil || !c.whole {
		return cmp.Or(err, fmt.Errorf("there is a VM %s already, whose disk %s isn't that of %s: %w", d.VM, d.Name, im.Path, ErrOtherVM))
	}
	im.Filled(d, -1)
	return nil
}

const comparing = "what it holds is compared with the image"

// comparison is how far a disk holds an image.
type comparison struct {
	same  int64     // bytes from the beginning
	rest  io.Reader // of the image, from there on
	whole bool      // no piece differs
}

// compare reads an image for as long as a disk holds the same.
func (im Import) compare(ctx context.Context, d api.Disk, image *source) (comparison, error) {
	defer im.watch(image, d.Name, comparing)()
	c, size := comparison{rest: image}, int64(d.SizeBytes)
	var piece []byte
	for !c.whole {
		sums, err := im.Host.Sums(ctx, d.VM, d.Name, c.same)
		if err != nil {
			return c, err
		}
		if len(sums.SHA256) == 0 || sums.PieceBytes < 1 || sums.PieceBytes > maxPiece {
			return c, fmt.Errorf("the host tells %d checksums of %d bytes each, by which nothing can be compared", len(sums.SHA256), sums.PieceBytes)
		}
		for _, sum := range sums.SHA256 {
			want := int(min(sums.PieceBytes, size-c.same))
			piece = slices.Grow(piece[:0], want)[:want]
			n, err := readPiece(image, piece)
			if err != nil {
				return c, err
			}
			if own := sha256.Sum256(piece); hex.EncodeToString(own[:]) != sum {
				c.rest, c.whole = io.MultiReader(bytes.NewReader(piece[:n]), image), n == 0
				return c, nil
			}
			c.same += int64(want)
			if c.whole = n < want || c.same == size; c.whole {
				break
			}
		}
	}
	return c, nil
}

// readPiece fills a piece from an image, and with zeros behind the image's end, as an import does. Unlike io.ReadFull, it tells an image that
// has ended from one that broke off.
func readPiece(image io.Reader, piece []byte) (n int, err error) {
	for n < len(piece) && err == nil {
		var k int
		k, err = image.Read(piece[n:])
		n += k
	}
	clear(piece[n:])
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}
