package unpack

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
	"hash/crc32"
	"hash/crc64"
	"io"
	"slices"

	"github.com/ulikunitz/xz/lzma"

	"github.com/duet-ft/duet/hvd/boot/xz"
)

const xzMagic = "\xfd7zXZ\x00"

var errXZ = errors.New("bad header, index or checksum")

// xzReader reads the container around LZMA2. The library's own reader allocates any dictionary that
// a block asks for, up to 4 GiB, and takes a file that is cut between two blocks as complete.
type xzReader struct {
	in     *bufio.Reader
	n      int64     // bytes read; all parts of a file are padded to multiples of 4
	inside bool      // a stream's header was read, and its footer wasn't
	check  hash.Hash // nil if the stream has none
	blocks uint64
	block  io.Reader // nil between blocks
}

// counted is the compressed input. It never ends, as the end is expected only between streams.
type counted struct{ *xzReader }

// Read implements io.Reader.
func (c counted) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	if c.n += int64(n); err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// ReadByte implements io.ByteReader.
func (c counted) ReadByte() (byte, error) {
	var b [1]byte
	_, err := c.Read(b[:])
	return b[0], err
}

func (r *xzReader) take(n int) ([]byte, error) {
	b := make([]byte, n)
	_, err := io.ReadFull(counted{r}, b)
	return b, err
}

// Read implements io.Reader.
func (r *xzReader) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil && len(p) > 0 {
		switch {
		case !r.inside:
			err = r.beginStream()
		case r.block == nil:
			err = r.beginBlock()
		default:
			if n, err = r.block.Read(p); r.check != nil {
				r.check.Write(p[:n])
			}
			if err == io.EOF {
				err = r.endBlock()
			}
		}
	}
	return n, err
}

func (r *xzReader) beginStream() error {
	if b, err := r.in.Peek(4); len(b) == 0 {
		return err
	} else if string(b) == "\x00\x00\x00\x00" { // padding between streams
		_, err := r.take(4)
		return err
	}
	h, err := r.take(xz.StreamHeader)
	if err != nil {
		return err
	}
	if string(h[:6]) != xzMagic || !summed(h[6:]) {
		return errXZ
	}
	r.inside, r.blocks = true, 0
	switch h[7] {
	case 0:
		r.check = nil
	case 1:
		r.check = crc32.NewIEEE()
	case 4:
		r.check = crc64.New(crc64.MakeTable(crc64.ECMA))
	case 10:
		r.check = sha256.New()
	default:
		return errUnsupported
	}
	return nil
}

// summed says that a header ends with its CRC-32.
func summed(b []byte) bool {
	return crc32.ChecksumIEEE(b[:len(b)-4]) == binary.LittleEndian.Uint32(b[len(b)-4:])
}

func (r *xzReader) beginBlock() error {
	size, err := counted{r}.ReadByte()
	if err != nil {
		return err
	}
	if size == 0 {
		return r.endStream()
	}
	h, err := r.take(4*int(size) + 3)
	if err != nil {
		return err
	}
	if h = slices.Insert(h, 0, size); !summed(h) {
		return errXZ
	}
	block, err := xz.Header(h)
	if err != nil || block.X86 {
		return errUnsupported
	}
	r.blocks++
	r.block, err = lzma.Reader2Config{DictCap: block.Dict}.NewReader2(counted{r})
	return err
}

func (r *xzReader) endBlock() error {
	var sum []byte
	if r.block = nil; r.check != nil {
		if sum = r.check.Sum(nil); len(sum) <= 8 { // CRCs are stored little-endian
			slices.Reverse(sum)
		}
		r.check.Reset()
	}
	b, err := r.take(int(-r.n&3) + len(sum))
	if err == nil && !bytes.HasSuffix(b, sum) {
		return errXZ
	}
	return err
}

// endStream reads the index, which has two numbers for each block, and the footer.
func (r *xzReader) endStream() error {
	for i := range 1 + 2*r.blocks {
		n, err := binary.ReadUvarint(counted{r})
		if err != nil {
			return err
		}
		if i == 0 && n != r.blocks {
			return errXZ
		}
	}
	b, err := r.take(int(-r.n&3) + 4 + 12)
	if r.inside = false; err == nil && !bytes.HasSuffix(b, []byte("YZ")) {
		return errXZ
	}
	return err
}
