package initrd

import (
	"bytes"
	"errors"
	"io"

	"github.com/ulikunitz/xz/lzma"

	"github.com/duet-ft/duet/hvd/boot/xz"
)

var errXZ = errors.New("bad xz index")

// xzReader unpacks one stream of an .xz file, whose layout package xz tells. Its checks are passed over: a damaged initrd shows in its files.
type xzReader struct {
	src   *bytes.Reader
	check int64     // bytes of the check behind each block
	block io.Reader // nil between blocks
	start int64     // where the block's data begins, in bytes from the end of src

	blocks int // that were begun
}

func openXZ(src *bytes.Reader) (io.Reader, error) {
	var h [xz.StreamHeader]byte
	if _, err := io.ReadFull(src, h[:]); err != nil {
		return nil, io.ErrUnexpectedEOF
	}
	sizes := [16]int64{0, 4, 4, 4, 8, 8, 8, 16, 16, 16, 32, 32, 32, 64, 64, 64} // section 2.1.1.2
	return &xzReader{src: src, check: sizes[h[7]&15]}, nil
}

// Read implements io.Reader.
func (r *xzReader) Read(p []byte) (int, error) {
	for {
		if r.block == nil {
			if err := r.next(); err != nil {
				return 0, err
			}
		}
		n, err := r.block.Read(p)
		if err == io.EOF {
			r.block, err = nil, nil
			packed := r.start - int64(r.src.Len())
			if int64(r.src.Len()) < r.check+-packed&3 {
				return n, io.ErrUnexpectedEOF
			}
			r.advance(r.check + -packed&3)
		}
		if n > 0 || err != nil {
			return n, err
		}
	}
}

func (r *xzReader) advance(n int64) { _, _ = r.src.Seek(n, io.SeekCurrent) } // fails for negative places only

// rest returns up to n bytes that follow, and stays where it is.
func (r *xzReader) rest(n int) []byte {
	b := make([]byte, min(n, r.src.Len()))
	_, _ = r.src.ReadAt(b, r.src.Size()-int64(r.src.Len()))
	return b
}

// next begins the next block, or reads the index behind the last one and returns io.EOF.
func (r *xzReader) next() error {
	b := r.rest(1024) // a block's header has no more
	if len(b) == 0 {
		return io.ErrUnexpectedEOF
	}
	if b[0] == 0 {
		return r.index()
	}
	k, err := xz.Header(b)
	if err != nil {
		return err
	}
	if k.X86 {
		return ErrUnsupported // nobody packs an initrd like that
	}
	r.blocks++
	r.advance(int64(k.Size))
	r.start = int64(r.src.Len())
	r.block, err = lzma.Reader2Config{DictCap: k.Dict}.NewReader2(r.src)
	return err
}

// index passes over the index and the footer, which end a stream: a zero byte, the number of blocks, two numbers for each, zeros up to a
// multiple of 4 bytes, 4 bytes of CRC32, and 12 of footer.
func (r *xzReader) index() error {
	const number, around = 9, 1 + 3 + 4 + 12    // bytes at most of a number, and of all that is none
	b := r.rest(around + number*(1+2*r.blocks)) // all that follows would be copied once for each stream
	size := len(b)
	blocks, b, err := xz.Number(b[1:])
	if err != nil || blocks > uint64(len(b)) {
		return errXZ
	}
	for range 2 * blocks {
		if _, b, err = xz.Number(b); err != nil {
			return errXZ
		}
	}
	used := size - len(b)
	used += -used&3 + 4 + 12
	if used > size {
		return io.ErrUnexpectedEOF
	}
	r.advance(int64(used))
	return io.EOF
}
