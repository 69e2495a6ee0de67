// Package dist makes the files of a release that people download. The same sources and keys give
// the same bytes on every machine.
//
// image (main) writes a release with it, and image/boottest boots its image. It imports
// image/{compile,disk,sparse}.
package dist

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/renameio/v2"
	"github.com/klauspost/compress/gzip"

	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/sparse"
)

// The names of the files, beside those of [Clients].
const (
	ImageFile   = "duet.img.gz"
	BootFile    = "duet.efi"
	BundleFile  = "duet.gaf"
	RootKeyFile = "root.pub"
	SBOMFile    = "duet.cdx.json"
	AgentFile   = "duet-agent-linux-amd64"
	RescueFile  = "hvd-linux-amd64"
	SumsFile    = "SHA256SUMS"
)

// NewBuilder returns the builder of the released image. Its hosts take updates by rootKey; with
// nil, by the key that their owner gives them.
func NewBuilder(rootKey ed25519.PublicKey) (*disk.Builder, error) {
	b, err := disk.NewBuilder(".")
	if err == nil {
		b.RootKey, b.Portable = rootKey, true
	}
	return b, err
}

// Image returns what a user has after downloading and flashing the released image. Its files are
// in dir.
func Image(ctx context.Context, dir string, rootKey ed25519.PublicKey) (*disk.Image, error) {
	b, err := NewBuilder(rootKey)
	if err != nil {
		return nil, err
	}
	img, err := b.Build(ctx)
	if err != nil {
		return nil, err
	}
	out := Dir{Path: dir}
	if err := out.Write(ImageFile, 0o644, Compressed(img)); err != nil {
		return nil, err
	}
	img.Path = filepath.Join(dir, "duet.img")
	return img, Decompress(img.Path, filepath.Join(dir, ImageFile))
}

// Content writes a file's bytes.
type Content func(io.Writer) error

// Bytes is the content b.
func Bytes(b []byte) Content {
	return func(w io.Writer) error {
		_, err := w.Write(b)
		return err
	}
}

// Compressed is an image in gzip's format, which Etcher and Rufus flash as it is. Its large parts
// are compressed already, so xz would gain little.
func Compressed(img *disk.Image) Content {
	return func(w io.Writer) error {
		in, err := os.Open(img.Path)
		if err != nil {
			return err
		}
		defer in.Close()
		z := gzip.NewWriter(w)
		_, err = io.Copy(z, in)
		return errors.Join(err, z.Close())
	}
}

// ErrNotCompressed says that a file isn't in gzip's format.
var ErrNotCompressed = errors.New("not compressed")

// Decompress unpacks a released image into a sparse file.
func Decompress(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	z, err := gzip.NewReader(in)
	if err != nil {
		return fmt.Errorf("%s: %w", from, ErrNotCompressed)
	}
	if err := sparse.Write(to, z, disk.DefaultSize, 0o644); err != nil {
		return fmt.Errorf("unpacking %s: %w", from, err)
	}
	// gzip's checksum is checked at the end of the stream.
	if n, err := io.CopyN(io.Discard, z, 1); n > 0 {
		return fmt.Errorf("%s is larger than an image of Duet", from)
	} else if !errors.Is(err, io.EOF) {
		return fmt.Errorf("unpacking %s: %w", from, err)
	}
	return nil
}

// Dir is the directory of a release.
type Dir struct {
	Path string
	// Written is called for each file; it may be nil.
	Written func(name string, size int64)

	sums map[string][]byte
}

// Clear removes the files of an earlier release, so that none of them is published with this one.
func (d *Dir) Clear() error {
	names := []string{SumsFile, ImageFile, BootFile, BundleFile, RootKeyFile, SBOMFile, AgentFile, RescueFile}
	for _, c := range Clients {
		names = append(names, c.File())
	}
	for _, name := range names {
		if err := os.Remove(filepath.Join(d.Path, name)); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	return nil
}

// Write adds a file, whole or not at all.
func (d *Dir) Write(name string, mode os.FileMode, content Content) error {
	if err := os.MkdirAll(d.Path, 0o755); err != nil {
		return err
	}
	f, err := renameio.NewPendingFile(filepath.Join(d.Path, name),
		renameio.WithTempDir(d.Path), renameio.WithPermissions(mode))
	if err != nil {
		return err
	}
	defer f.Cleanup()
	sum := sha256.New()
	if err := content(io.MultiWriter(f, sum)); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	size, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	if err := f.CloseAtomicallyReplace(); err != nil {
		return err
	}
	if d.sums == nil {
		d.sums = map[string][]byte{}
	}
	d.sums[name] = sum.Sum(nil)
	if d.Written != nil {
		d.Written(name, size)
	}
	return nil
}

// WriteSums adds the checksums of the files written so far, as "sha256sum -c" reads them.
func (d *Dir) WriteSums() error {
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(d.sums)) {
		text = fmt.Appendf(text, "%x  %s\n", d.sums[name], name)
	}
	return d.Write(SumsFile, 0o644, Bytes(text))
}
