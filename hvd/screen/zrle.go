package screen

import (
	"bytes"
	"encoding/binary"
	"image"
	"slices"

	"github.com/klauspost/compress/zlib"
)

const (
	// maxPalette is how many colours a tile's palette may have. ZRLE allows 127 with runs; looking them up costs more than it saves.
	maxPalette = 16

	// How a tile is encoded, its first byte. From 2 to maxPalette it is the size of the palette of packed pixels.
	tileRaw   = 0
	tileSolid = 1
	tileRuns  = 128
)

// zrle encodes rectangles for one viewer, whose zlib stream they all share (RFC 6143, 7.7.6).
type zrle struct {
	stream  *zlib.Writer
	deflate bytes.Buffer // what the stream has put out

	// Kept for their memory.
	plain   []byte
	runs    []run
	palette []colour
}

// run is a number of pixels of one colour that follow each other in a tile, also from line to line.
type run struct {
	colour colour
	length int32
}

// append appends the pixels of r, which is at most one tile high.
func (z *zrle) append(b []byte, sh *shadow, r image.Rectangle, f format) []byte {
	if z.stream == nil {
		z.stream, _ = zlib.NewWriterLevel(&z.deflate, zlib.BestSpeed) // it fails only for a level that doesn't exist
	}
	p := f.compact()
	z.plain = z.plain[:0]
	for x := r.Min.X; x < r.Max.X; x += tileSide {
		tile := image.Rect(x, r.Min.Y, min(x+tileSide, r.Max.X), r.Max.Y)
		z.survey(sh, tile)
		z.plain = z.appendTile(z.plain, tile.Size(), p)
	}
	z.deflate.Reset()
	_, _ = z.stream.Write(z.plain) // a bytes.Buffer takes everything
	_ = z.stream.Flush()
	return append(binary.BigEndian.AppendUint32(b, uint32(z.deflate.Len())), z.deflate.Bytes()...)
}

// survey finds a tile's runs, and its colours up to one more than a palette holds.
func (z *zrle) survey(sh *shadow, tile image.Rectangle) {
	runs, now := z.runs[:0], run{colour: colourAt(sh.line(tile, tile.Min.Y))}
	for y := tile.Min.Y; y < tile.Max.Y; y++ {
		for line := sh.line(tile, y); len(line) >= pixelBytes; line = line[pixelBytes:] {
			if c := colourAt(line); c != now.colour {
				runs, now = append(runs, now), run{colour: c}
			}
			now.length++
		}
	}
	z.runs, z.palette = append(runs, now), z.palette[:0]
	for _, r := range z.runs {
		if !slices.Contains(z.palette, r.colour) {
			if z.palette = append(z.palette, r.colour); len(z.palette) > maxPalette {
				return
			}
		}
	}
}

// appendTile appends the tile that was surveyed, in the way that promises to be the shortest.
func (z *zrle) appendTile(b []byte, size image.Point, p *packer) []byte {
	pixels, asRuns := size.X*size.Y, len(z.runs)*(p.bytes+1)
	switch {
	case len(z.palette) == 1:
		return p.append(append(b, tileSolid), z.palette[0])
	case len(z.palette) <= maxPalette && pixels*z.indexBits()/8 < asRuns:
		return z.appendPacked(b, size.X, p)
	case asRuns < pixels*p.bytes:
		b = append(b, tileRuns)
		for _, r := range z.runs {
			b = p.append(b, r.colour)
			rest := r.length - 1
			for ; rest >= 255; rest -= 255 {
				b = append(b, 255)
			}
			b = append(b, byte(rest))
		}
		return b
	}
	b = append(b, tileRaw)
	for _, r := range z.runs {
		for range r.length {
			b = p.append(b, r.colour)
		}
	}
	return b
}

// indexBits is the size of a packed pixel.
func (z *zrle) indexBits() int {
	switch {
	case len(z.palette) <= 2:
		return 1
	case len(z.palette) <= 4:
		return 2
	}
	return 4
}

// appendPacked appends the palette and each pixel's index into it. Each line begins with a new byte.
func (z *zrle) appendPacked(b []byte, width int, p *packer) []byte {
	b = append(b, byte(len(z.palette)))
	for _, c := range z.palette {
		b = p.append(b, c)
	}
	var packed byte
	size, free, x := z.indexBits(), 8, 0
	for _, r := range z.runs {
		index := byte(slices.Index(z.palette, r.colour))
		for range r.length {
			free -= size
			packed |= index << free
			if x++; x == width {
				x = 0
			}
			if free == 0 || x == 0 {
				b, packed, free = append(b, packed), 0, 8
			}
		}
	}
	return b
}
