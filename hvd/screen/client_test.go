package screen

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"errors"
	"image"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// pixelFormat is PIXEL_FORMAT.
type pixelFormat struct {
	Bits, Depth, BigEndian, TrueColour uint8
	Max                                [3]uint16
	Shift                              [3]uint8
	_                                  [3]byte
}

// client is a viewer, written from RFC 6143. It shares no code with the server.
type client struct {
	t         *testing.T
	conn      net.Conn
	name      string
	size      image.Point
	format    pixelFormat
	lacks     int // which byte of a PIXEL a CPIXEL lacks; -1: none
	colours   [][3]uint16
	pixels    []uint32
	deflated  bytes.Buffer
	inflated  io.Reader
	encodings map[int32]bool // that it has seen
}

func (c *client) send(parts ...any) {
	c.t.Helper()
	var b bytes.Buffer
	for _, p := range parts {
		binary.Write(&b, binary.BigEndian, p)
	}
	if _, err := c.conn.Write(b.Bytes()); err != nil {
		c.t.Fatal(err)
	}
}

func get[T any](c *client, r io.Reader) (v T) {
	c.t.Helper()
	if err := binary.Read(r, binary.BigEndian, &v); err != nil {
		c.t.Fatal(err)
	}
	return v
}

func (c *client) bytes(r io.Reader, n int) []byte {
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		c.t.Fatal(err)
	}
	return b
}

func (c *client) expect(want string) {
	c.t.Helper()
	if got := string(c.bytes(c.conn, len(want))); got != want {
		c.t.Fatalf("got %q, want %q", got, want)
	}
}

// greet goes up to ClientInit.
func greet(t *testing.T, conn net.Conn) *client {
	c := &client{t: t, conn: conn, lacks: 3, encodings: map[int32]bool{}}
	c.expect("RFB 003.008\n")
	c.send([]byte("RFB 003.008\n"))
	c.expect("\x01\x01")
	c.send(uint8(1))
	c.expect("\x00\x00\x00\x00")
	c.send(uint8(0))
	return c
}

// init reads ServerInit.
func (c *client) init() {
	size := get[[2]uint16](c, c.conn)
	c.resize(int(size[0]), int(size[1]))
	c.format = get[pixelFormat](c, c.conn)
	c.name = string(c.bytes(c.conn, int(get[uint32](c, c.conn))))
}

func connect(t *testing.T, s *Server, encodings ...int32) *client {
	c := greet(t, pipe(s))
	c.init()
	c.send([]byte{2, 0}, uint16(len(encodings)), encodings)
	return c
}

func (c *client) resize(w, h int) { c.size, c.pixels = image.Pt(w, h), make([]uint32, w*h) }

// ask asks for all of the picture, or with incremental 1 for what has changed in it.
func (c *client) ask(incremental uint8) {
	c.send(uint8(3), incremental, []uint16{0, 0, uint16(c.size.X), uint16(c.size.Y)})
}

func (c *client) key(keysym uint32, down bool) { c.send(uint8(4), down, uint16(0), keysym) }

// silent fails unless nothing comes for a while.
func (c *client) silent(d time.Duration) {
	c.t.Helper()
	c.conn.SetReadDeadline(time.Now().Add(d))
	if n, err := c.conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("%d bytes came (%v), want none", n, err)
	}
	c.conn.SetReadDeadline(time.Time{})
}

// dropped fails unless the connection ends, with nothing more.
func (c *client) dropped() {
	c.t.Helper()
	c.conn.SetReadDeadline(time.Now().Add(5 * time.Minute))
	if b, err := io.ReadAll(c.conn); err != nil || len(b) > 0 {
		c.t.Fatalf("got %d bytes (%v), want the end", len(b), err)
	}
}

// update reads a FramebufferUpdate, and returns its rectangles that have pixels.
func (c *client) update() (list []image.Rectangle) {
	c.t.Helper()
	head := get[[2]uint16](c, c.conn)
	if head[0] == 1<<8 {
		for range get[uint16](c, c.conn) {
			c.colours = append(c.colours, get[[3]uint16](c, c.conn))
		}
		return c.update()
	}
	for range head[1] {
		at, encoding := get[[4]uint16](c, c.conn), get[int32](c, c.conn)
		r := image.Rect(int(at[0]), int(at[1]), int(at[0]+at[2]), int(at[1]+at[3]))
		c.encodings[encoding] = true
		switch encoding {
		case 0:
			raw := bytes.NewReader(c.bytes(c.conn, r.Dx()*r.Dy()*int(c.format.Bits/8)))
			c.put(r, func() uint32 { return c.pixel(raw, -1) })
			list = append(list, r)
		case 16:
			c.zrle(r)
			list = append(list, r)
		case -223:
			c.resize(r.Dx(), r.Dy())
		}
	}
	return list
}

func (c *client) put(r image.Rectangle, next func() uint32) {
	for y := r.Min.Y; y < r.Max.Y; y++ {
		for x := r.Min.X; x < r.Max.X; x++ {
			c.pixels[y*c.size.X+x] = next()
		}
	}
}

func (c *client) pixel(r io.Reader, lacks int) (v uint32) {
	for i := range int(c.format.Bits / 8) {
		var b uint32
		if i != lacks {
			b = uint32(c.bytes(r, 1)[0])
		}
		if c.format.BigEndian != 0 {
			v = v<<8 | b
		} else {
			v |= b << (8 * i)
		}
	}
	return v
}

func (c *client) zrle(r image.Rectangle) {
	c.deflated.Write(c.bytes(c.conn, int(get[uint32](c, c.conn))))
	if c.inflated == nil {
		var err error
		if c.inflated, err = zlib.NewReader(&c.deflated); err != nil {
			c.t.Fatal(err)
		}
	}
	for y := r.Min.Y; y < r.Max.Y; y += 64 {
		for x := r.Min.X; x < r.Max.X; x += 64 {
			c.tile(image.Rect(x, y, x+64, y+64).Intersect(r))
		}
	}
}

func (c *client) tile(r image.Rectangle) {
	pixel := func() uint32 { return c.pixel(c.inflated, c.lacks) }
	switch kind := int(c.bytes(c.inflated, 1)[0]); {
	case kind == 0:
		c.put(r, pixel)
	case kind <= 16:
		palette := make([]uint32, kind)
		for i := range palette {
			palette[i] = pixel()
		}
		size := []int{0, 0, 1, 2, 2, 4}[min(kind, 5)]
		for y := r.Min.Y; y < r.Max.Y; y++ {
			line, at := append(c.bytes(c.inflated, (r.Dx()*size+7)/8), 0), -size
			c.put(image.Rect(r.Min.X, y, r.Max.X, y+1), func() uint32 {
				at += size
				return palette[line[at/8]<<(at%8)>>(8-size)]
			})
		}
	case kind == 128:
		v, left := uint32(0), 0
		c.put(r, func() uint32 {
			if left == 0 {
				v, left = pixel(), 1
				for more := 255; more == 255; left += more {
					more = int(c.bytes(c.inflated, 1)[0])
				}
			}
			left--
			return v
		})
	default:
		c.t.Fatalf("a tile of kind %d", kind)
	}
}

// shows fails unless the viewer has the picture, as nearly as its format can.
func (c *client) shows(p Picture) {
	c.t.Helper()
	if c.size != image.Pt(p.Width, p.Height) {
		c.t.Fatalf("the size is %v, want %dx%d", c.size, p.Width, p.Height)
	}
	for at, v := range c.pixels {
		x, y := at%p.Width, at/p.Width
		for i, most := range c.format.Max {
			got, step := float64(v>>c.format.Shift[i]&uint32(most))/float64(most), 1/float64(most)
			if c.format.TrueColour == 0 {
				got, step = float64(c.colours[v][i])/0xffff, 0.34
			}
			if want := float64(p.Pixels[y*p.Stride+4*x+2-i]) / 255; max(got-want, want-got) > step/2 {
				c.t.Fatalf("at %d,%d colour %d is %.3f, want %.3f", x, y, i, got, want)
			}
		}
	}
}
