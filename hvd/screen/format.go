package screen

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

// colour is a pixel of the shadow as 0xRRGGBB.
type colour uint32

func colourAt(p []byte) colour { return colour(binary.LittleEndian.Uint32(p) & 0xffffff) }

// nativeFormat is the PIXEL_FORMAT of a Picture, which a viewer gets unless it sets another.
var nativeFormat = [16]byte{32, 24, 0, 1, 0, 255, 0, 255, 0, 255, 16, 8, 0}

// format is how a viewer wants its pixels (RFC 6143, 7.4).
type format struct {
	bytes, depth int
	bigEndian    bool
	mapped       bool      // a pixel is an index into the colour map
	most, shift  [3]uint32 // of red, green and blue
}

// mappedFormat gives the meaning of an index into the colour map: three bits of red, three of green, two of blue.
var mappedFormat = format{most: [3]uint32{7, 7, 3}, shift: [3]uint32{0, 3, 6}}

// parseFormat reads a PIXEL_FORMAT. It fails for one whose colours don't fit into its pixels.
func parseFormat(b [16]byte) (format, error) {
	if b[0] != 8 && b[0] != 16 && b[0] != 32 {
		return format{}, fmt.Errorf("pixels of %d bits: expected 8, 16 or 32", b[0])
	}
	f := format{bytes: int(b[0] / 8), depth: int(b[1]), bigEndian: b[2] != 0, mapped: b[3] == 0}
	if f.mapped {
		f.most, f.shift = mappedFormat.most, mappedFormat.shift
		return f, nil
	}
	for i := range 3 {
		f.most[i], f.shift[i] = uint32(binary.BigEndian.Uint16(b[4+2*i:])), uint32(b[10+i])
		if bits.Len32(f.most[i])+int(f.shift[i]) > int(b[0]) {
			return format{}, fmt.Errorf("a colour up to %d, shifted by %d, doesn't fit into %d bits", f.most[i], f.shift[i], b[0])
		}
	}
	return f, nil
}

// appendColourMap appends the message that tells a viewer what mappedFormat means.
func appendColourMap(b []byte) []byte {
	b = appendShorts(append(b, setColourMapEntries, 0), 0, 256)
	for index := range uint32(256) {
		for i, most := range mappedFormat.most {
			b = appendShorts(b, int(index>>mappedFormat.shift[i]&most*0xffff/most))
		}
	}
	return b
}

// packer writes pixels of a format.
type packer struct {
	format
	unused int  // how many of a pixel's lowest bits are left out
	same   bool // a colour is its own pixel, as for most viewers
}

// whole writes each PIXEL with all its bytes.
func (f format) whole() *packer {
	return &packer{format: f, same: f.most == [3]uint32{255, 255, 255} && f.shift == [3]uint32{16, 8, 0}}
}

// compact writes ZRLE's CPIXEL, which lacks a byte that has no colour in it (RFC 6143, 7.7.5).
func (f format) compact() *packer {
	p := f.whole()
	if f.bytes != 4 || f.depth > 24 || f.mapped {
		return p
	}
	used := f.most[0]<<f.shift[0] | f.most[1]<<f.shift[1] | f.most[2]<<f.shift[2]
	low, high := used>>24 == 0, used&0xff == 0
	switch {
	case high && (!low || f.bigEndian): // where both would do, viewers expect the three bytes that come first
		p.bytes, p.unused = 3, 8
	case low:
		p.bytes = 3
	}
	return p
}

func (p *packer) append(b []byte, c colour) []byte {
	v := uint32(c)
	if !p.same {
		v = 0
		for i, most := range p.most {
			v |= (uint32(c)>>(16-8*i)&0xff*most + 127) / 255 << p.shift[i]
		}
		v >>= p.unused
	}
	if p.bigEndian {
		v = bits.ReverseBytes32(v) >> (32 - 8*p.bytes)
	}
	return binary.LittleEndian.AppendUint32(b, v)[:len(b)+p.bytes]
}
