package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

func importDisk(ctx context.Context, e env) error {
	vm, disk, path := e.args[0], e.args[1], e.args[2]
	if e.on("as-is") {
		return importAsIs(ctx, e, vm, disk, path)
	}
	room := diskRoom(ctx, e, vm, disk)
	spool := room.spool(ctx, e)
	var image *formats.Image
	var err error
	if path == "-" {
		path = fromInput
		image, err = formats.Read(e.in, path, spool)
	} else {
		image, err = formats.Open(path, spool)
	}
	if err != nil {
		return err
	}
	defer image.Close()
	if image.Size < 0 { // so a compressed file that is damaged or too large changes nothing
		if err := room.measure(ctx, e, image.Measure); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return putImage(ctx, e, vm, disk, path, image)
}

// putImage makes an image that is open a disk's content. path names the image in errors.
func putImage(ctx context.Context, e env, vm, disk, path string, image *formats.Image) error {
	if image.Note != "" {
		fmt.Fprintln(e.notes, api.OneLine(image.Note))
	}
	s, err := image.Sample()
	if err == nil {
		if err := checkImage(ctx, e, vm, disk, s); err != nil {
			return err
		}
		err = verifyImage(ctx, e, image)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	in := &source{Reader: image.Reader(), ctx: ctx}
	// The host gets raw bytes, and can't tell that these came out of a disk's file.
	vouched := image.Decoded() && !diskimage.HasHeader(s.Head)
	if err := sendImage(ctx, e, vm, disk, in, image.Size, image.SectorSize(), vouched); err != nil {
		if own := in.err.Load(); own != nil {
			return fmt.Errorf("%s: %w; disk %s has only a part of what belongs on it now", path, *own, disk)
		}
		return err
	}
	image.Finish()
	return nil
}

// verifyImage checks an image before it is sent. With a manifest that reads all of its files.
func verifyImage(ctx context.Context, e env, image *formats.Image) error {
	p := e.watch("the image's checksum")
	defer p.end()
	if err := image.Verify(func(done, total int64) error {
		p.count(done, total)
		return ctx.Err()
	}); err != nil {
		return err
	}
	return image.Check()
}

// source is an image that is being sent. It keeps its own error, which the client would blame the host for.
type source struct {
	io.Reader
	ctx context.Context
	err atomic.Pointer[error]
}

// Read implements io.Reader.
func (s *source) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	if errors.Is(err, io.EOF) && s.ctx.Err() != nil { // Ctrl-C ends the writer of a pipe, too
		return n, s.ctx.Err()
	}
	if errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, pieces.ErrDamaged) {
		err = pieces.Damaged("it ends too early")
	}
	if err != nil && !errors.Is(err, io.EOF) {
		s.err.Store(&err)
	}
	return n, err
}

// importAsIs sends a file without a look at what it is.
func importAsIs(ctx context.Context, e env, vm, disk, path string) error {
	if path == "-" {
		return sendImage(ctx, e, vm, disk, e.in, -1, 0, true)
	}
	image, err := formats.OpenAsIs(path)
	if err != nil {
		return err
	}
	defer image.Close()
	return sendImage(ctx, e, vm, disk, image.Reader(), image.Size, 0, true)
}

// sendImage makes an image of size bytes, or -1, the content of a disk. sectorBytes is what the
// image tells of its sectors, or 0.
func sendImage(ctx context.Context, e env, vm, disk string, image io.Reader, size int64, sectorBytes int, anyFile bool) error {
	p := e.watch(fmt.Sprintf("disk %s of VM %s", disk, vm))
	c := &counter{Reader: image, size: size, progress: p, after: "all is sent, and the host writes the rest"}
	d, err := sendMissing(ctx, e, vm, disk, c, cmp.Or(e.sectorBytes(), sectorBytes), anyFile)
	p.end()
	if err != nil {
		return err
	}
	if d.Note != "" {
		fmt.Fprintln(e.notes, api.OneLine(d.Note))
	}
	if _, err = fmt.Fprintf(e.out, "disk %s of VM %s holds the image, %d bytes\n", disk, vm, c.n); err != nil {
		return err
	}
	if d.SectorBytes > 512 {
		e.note("disk %s has sectors of %d bytes", disk, d.SectorBytes)
	}
	for _, f := range d.Findings {
		fmt.Fprintln(e.notes, api.OneLine(f.Text+". "+mended(ctx, e, vm, f)))
	}
	return nil
}

// sectorFlag is the value of --sector-size.
type sectorFlag int

func addSectorFlag(f *pflag.FlagSet) {
	f.Var(new(sectorFlag), "sector-size", "the sectors have this many `BYTES`, 512 or 4096, for an image that doesn't tell")
}

func (s *sectorFlag) Type() string   { return "int" }
func (s *sectorFlag) String() string { return strconv.Itoa(int(*s)) }

func (s *sectorFlag) Set(text string) error {
	n, ok := map[string]sectorFlag{"512": 512, "4096": 4096, "4k": 4096}[strings.ToLower(strings.TrimSpace(text))]
	if *s = n; !ok {
		return errors.New("expected 512 or 4096")
	}
	return nil
}

// sectorBytes is what --sector-size says, or 0.
func (e env) sectorBytes() int {
	n, _ := strconv.Atoi(e.text("sector-size")) // it is a sectorFlag
	return n
}

// mended cures a finding if the user has said so, and returns what is to be said of its cure.
func mended(ctx context.Context, e env, vm string, f api.DiskFinding) string {
	if len(f.Mend) == 0 || e.mends == nil || !e.mends(f) {
		return f.Cure
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	patch, _ := json.Marshal(f.Mend) // texts
	if _, err := e.client.Redefine(ctx, vm, patch); err != nil {
		return fmt.Sprintf("The fix failed: %s. %s", place.ReplaceAllString(err.Error(), ""), f.Cure)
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

// checkImage asks the host whether a disk takes an image, before that is sent.
func checkImage(ctx context.Context, e env, vm, disk string, s diskimage.Sample) error {
	found, err := e.client.CheckImage(ctx, vm, disk, s)
	var refused *api.Error
	if errors.As(err, &refused) && refused.Status == http.StatusNotFound {
		return nil // a host of an older release can't tell; of what isn't there the import tells
	}
	if found.Note != "" {
		fmt.Fprintln(e.notes, api.OneLine(found.Note))
	}
	return err
}

// spool copies what comes by a pipe into a file, and shows how far that is. When ctx ends, the copying goes on: the program is about to end then, too.
func (e env) spool(ctx context.Context, why string, to io.Writer, from io.Reader) error {
	fmt.Fprintln(e.notes, why)
	p := e.watch("the image, into a temporary file")
	defer p.end()
	done := make(chan error, 1)
	go func() {
		_, err := io.Copy(to, &counter{Reader: from, size: -1, progress: p})
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
