// Package unpack decompresses a file that gzip, xz, zstd or bzip2 has compressed as a whole.
//
// # Place
//
// Pure. hvd/diskimage/formats reads images and archives through it.
//
// # Pitfalls
//
// A file chooses its decoder's window, which is limited to 128 MiB: xz -9 takes 64, and zstd --long
// 128. Checksums are at the end, so the data is right only once Read has returned io.EOF.
package unpack

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// Method names the program that has compressed a file, by its first ten bytes; "" if none has.
func Method(head []byte) string {
	has := func(at int, magic string) bool { return len(head) >= at && bytes.HasPrefix(head[at:], []byte(magic)) }
	switch {
	case has(0, "\x1f\x8b\x08"):
		return "gzip"
	case has(0, xzMagic):
		return "xz"
	case has(0, "\x28\xb5\x2f\xfd"), has(0, "\x50\x2a\x4d\x18"): // pzstd begins with a skippable frame
		return "zstd"
	case has(0, "BZh") && has(4, "1AY&SY"):
		return "bzip2"
	}
	return ""
}

// Reader returns the content of a compressed file. Its errors are those of in, or name the cause.
func Reader(method string, in io.Reader) io.Reader {
	r := &reader{method: method, source: source{Reader: in}}
	buffered := bufio.NewReaderSize(&r.source, 256<<10)
	switch method {
	case "gzip":
		r.out, r.err = gzip.NewReader(buffered)
	case "xz":
		r.out = &xzReader{in: buffered}
	case "zstd":
		r.out, r.err = zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(128<<20))
	default:
		r.out = bzip2.NewReader(buffered)
	}
	return r
}

// errUnsupported is for a file that is intact, as far as anyone knows.
var errUnsupported = errors.New("it needs a filter or a window that isn't supported")

type reader struct {
	method string
	source source
	out    io.Reader
	err    error
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (n int, _ error) {
	if r.err == nil {
		n, r.err = r.out.Read(p)
	}
	switch err := r.err; {
	case err == nil || err == io.EOF:
		return n, err
	case r.source.err != nil:
		return n, r.source.err
	case errors.Is(err, errUnsupported), errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		command := strings.Replace(r.method+" -d", "zstd -d", "zstd -d --long=31", 1)
		return n, fmt.Errorf("%w: unpack it first, by %s", errUnsupported, command)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return n, pieces.Damaged("%s: it ends too early", r.method)
	}
	return n, pieces.Damaged("%s: %v", r.method, r.err)
}

// source keeps its error, so that a broken connection isn't reported as a damaged file.
type source struct {
	io.Reader
	err error
}

// Read implements io.Reader.
func (s *source) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		s.err = err
	}
	return n, err
}
