package screen

import (
	"encoding/binary"
	"image"
)

// The messages of a server (RFC 6143, 7.6).
const (
	framebufferUpdate   = 0
	setColourMapEntries = 1
)

// canvas is what one viewer has got so far. It is the painter's.
type canvas struct {
	size     image.Point // zero: it hasn't got ServerInit yet
	stamps   []uint64    // shadow.stamps of the tiles that it has; 0: it hasn't that one
	formats  int         // wish.formats at its last update
	toldKeys bool        // it knows that it may send scan codes
	zrle     zrle
	buffer   []byte // of the last message, which is written before the next one is made
}

// next returns the bytes that answer a wish, or none if the viewer has to wait for a change. It fails for a viewer that can't
// show the picture any more.
func (c *canvas) next(sh *shadow, w wish, name string) (message []byte, ok bool) {
	if c.size == (image.Point{}) {
		c.resize(sh)
		return serverInit(sh.size, name), true
	}
	b := c.buffer[:0]
	if c.formats != w.formats && w.format.mapped {
		b = appendColourMap(b)
	}
	c.formats = w.formats
	head, count := len(b), 0
	b = append(b, framebufferUpdate, 0, 0, 0)
	if w.encodings.scanCodes && !c.toldKeys {
		b, c.toldKeys = appendRectangle(b, image.Rectangle{}, encodingScanCodes), true
		count++
	}
	if c.size != sh.size {
		if !w.encodings.desktopSize {
			return nil, false
		}
		// The pixels follow when it asks again, for the new size.
		c.resize(sh)
		b = appendRectangle(b, image.Rectangle{Max: sh.size}, encodingDesktopSize)
		count++
	} else {
		for _, r := range c.take(sh, w.request) {
			b = c.appendPixels(b, sh, r, w)
			count++
		}
	}
	c.buffer = b
	if count == 0 && w.anew.Empty() {
		return b[:head], true
	}
	binary.BigEndian.PutUint16(b[head+2:], uint16(count))
	return b, true
}

func (c *canvas) resize(sh *shadow) { c.size, c.stamps = sh.size, make([]uint64, len(sh.stamps)) }

// take returns the tiles that answer a request, neighbours in a line as one rectangle, and counts them as sent.
func (c *canvas) take(sh *shadow, r request) (list []image.Rectangle) {
	for i, stamp := range sh.stamps {
		tile := sh.tile(i)
		if !tile.Overlaps(r.anew) && (c.stamps[i] == stamp || !tile.Overlaps(r.area)) {
			continue
		}
		c.stamps[i] = stamp
		if last := len(list) - 1; last >= 0 && list[last].Min.Y == tile.Min.Y && list[last].Max.X == tile.Min.X {
			list[last].Max.X = tile.Max.X
		} else {
			list = append(list, tile)
		}
	}
	return list
}

// appendPixels appends a rectangle that is one tile high, with its pixels.
func (c *canvas) appendPixels(b []byte, sh *shadow, r image.Rectangle, w wish) []byte {
	if w.encodings.zrle {
		return c.zrle.append(appendRectangle(b, r, encodingZRLE), sh, r, w.format)
	}
	b = appendRectangle(b, r, encodingRaw)
	whole := w.format.whole()
	for y := r.Min.Y; y < r.Max.Y; y++ {
		for line := sh.line(r, y); len(line) > 0; line = line[pixelBytes:] {
			b = whole.append(b, colourAt(line))
		}
	}
	return b
}

func appendRectangle(b []byte, r image.Rectangle, encoding int32) []byte {
	return binary.BigEndian.AppendUint32(appendShorts(b, r.Min.X, r.Min.Y, r.Dx(), r.Dy()), uint32(encoding))
}

func appendShorts(b []byte, numbers ...int) []byte {
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint16(b, uint16(n))
	}
	return b
}

// serverInit is the message that ends the handshake (RFC 6143, 7.3.2).
func serverInit(size image.Point, name string) []byte {
	return appendText(append(appendShorts(nil, size.X, size.Y), nativeFormat[:]...), name)
}

func appendText(b []byte, text string) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(text))), text...)
}
