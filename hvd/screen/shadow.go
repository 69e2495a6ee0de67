package screen

import (
	"bytes"
	"image"
)

const (
	// tileSide is the width and height of the pieces in which changes are found and sent, in pixels: those of ZRLE.
	tileSide = 64
	// pixelBytes is the size of a pixel in a Picture and in the shadow.
	pixelBytes = 4
)

// blankSize is the size of the black picture that stands for none.
var blankSize = image.Pt(800, 600)

// shadow is a copy of the guest's picture, which stands still. Viewers get nothing else.
type shadow struct {
	size   image.Point
	pixels []byte   // lines without gaps
	stamps []uint64 // of each tile, line by line: the last look that changed it; never 0
	looks  uint64
	blank  bool // it stands for no picture
	held   bool // it has changed since the last barrier, so nothing of it may leave
}

// sound says that there is a picture and that all of it can be read. The guest chooses these numbers.
func (p Picture) sound() bool {
	return p.Width > 0 && p.Width <= MaxSide && p.Height > 0 && p.Height <= MaxSide &&
		p.Stride >= p.Width*pixelBytes && p.Stride <= len(p.Pixels) && (p.Height-1)*p.Stride+p.Width*pixelBytes <= len(p.Pixels)
}

// look copies what differs in p.
func (s *shadow) look(p Picture) {
	s.looks++
	if !p.sound() {
		if !s.blank {
			s.reset(blankSize, true)
		}
		return
	}
	if size := image.Pt(p.Width, p.Height); size != s.size || s.blank {
		s.reset(size, false)
	}
	const tileBytes = tileSide * pixelBytes
	n := p.Width * pixelBytes
	for y := range p.Height {
		theirs, ours := p.Pixels[y*p.Stride:][:n], s.pixels[y*n:][:n]
		if bytes.Equal(theirs, ours) {
			continue
		}
		stamps := s.stamps[y/tileSide*tiles(p.Width):]
		for from := 0; from < n; from += tileBytes {
			if to := min(from+tileBytes, n); !bytes.Equal(theirs[from:to], ours[from:to]) {
				copy(ours[from:to], theirs[from:to])
				stamps[from/tileBytes], s.held = s.looks, true
			}
		}
	}
}

// reset makes the shadow black, and all of it new.
func (s *shadow) reset(size image.Point, blank bool) {
	s.size, s.blank, s.held = size, blank, true
	s.pixels = make([]byte, size.X*size.Y*pixelBytes)
	s.stamps = make([]uint64, tiles(size.X)*tiles(size.Y))
	for i := range s.stamps {
		s.stamps[i] = s.looks
	}
}

// tiles is how many tiles cover a length in pixels.
func tiles(length int) int { return (length + tileSide - 1) / tileSide }

// tile is where the tile of an index into stamps lies.
func (s *shadow) tile(i int) image.Rectangle {
	x, y := i%tiles(s.size.X)*tileSide, i/tiles(s.size.X)*tileSide
	return image.Rect(x, y, min(x+tileSide, s.size.X), min(y+tileSide, s.size.Y))
}

// line is the part of line y that lies in r.
func (s *shadow) line(r image.Rectangle, y int) []byte {
	return s.pixels[(y*s.size.X+r.Min.X)*pixelBytes:][:r.Dx()*pixelBytes]
}
