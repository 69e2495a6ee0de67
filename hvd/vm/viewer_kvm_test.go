package vm

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/screen"
	"github.com/duet-ft/duet/hvd/trapset"
)

// draw changes each pixel of a picture without rest, eight neighbours to one colour, and counts its lines:
//
//	again: mov edi, 400000h
//	line:  mov edx, 128
//	run:   imul ebx, ebx, 1e3779b1h; inc ebx; mov ecx, 8
//	1:     mov [rdi], ebx; add edi, 4; dec ecx; jnz 1b
//	       dec edx; jnz run
//	       inc qword [200000h]; cmp edi, 700000h; jb line
//	       out 80h, al; jmp again
var draw = []byte{
	0xbf, 0x00, 0x00, 0x40, 0x00, 0xba, 0x80, 0x00, 0x00, 0x00, 0x69, 0xdb, 0xb1, 0x79, 0x37, 0x1e,
	0xff, 0xc3, 0xb9, 0x08, 0x00, 0x00, 0x00, 0x89, 0x1f, 0x83, 0xc7, 0x04, 0xff, 0xc9, 0x75, 0xf7,
	0xff, 0xca, 0x75, 0xe6, 0x48, 0xff, 0x04, 0x25, 0x00, 0x00, 0x20, 0x00, 0x81, 0xff, 0x00, 0x00,
	0x70, 0x00, 0x72, 0xd1, 0xe6, 0x80, 0xeb, 0xc8,
}

const (
	drawWidth, drawHeight = 1024, 768
	// Where draw counts, where it draws, and where it never does.
	drawnLines, movingPicture, stillPicture = 0x200000, 0x400000, 0x800000
)

// BenchmarkScreen tells how many percent of its speed a recorded guest loses to its screen: while nobody looks, and while a viewer is sent a picture that
// stands still, or that changes wholly all the time. On a host with one processor that is all the screen's work, and that of the viewer's socket.
func BenchmarkScreen(b *testing.B) {
	g := startDrawing(b)
	second := func() { time.Sleep(time.Second) }
	g.speed(b, func() { time.Sleep(100 * time.Millisecond) }) // the host's first faults
	without := g.speed(b, second)
	loses := func(what string, while func()) { b.ReportMetric(100*(1-g.speed(b, while)/without), what+"-%") }
	for b.Loop() {
		path, stop := g.serve(b, stillPicture)
		loses("unwatched", second)
		v := watch(b, path)
		v.ask(b)
		loses("still", second)
		stop()

		path, stop = g.serve(b, movingPicture)
		v = watch(b, path)
		const pictures = 2 // each with the pause before it
		begin := time.Now()
		loses("moving", func() {
			for range pictures {
				v.ask(b)
				v.update(b)
			}
		})
		b.ReportMetric(pictures/time.Since(begin).Seconds(), "pictures/s")
		stop()
	}
}

// drawing is a guest that runs draw. It is its own rim, and what its screen sees of it.
type drawing struct {
	screen.Guest // no viewer types or points
	e            *Engine
	memory       []byte
	at           int // of the picture that is shown
	passed       chan struct{}
}

func startDrawing(b *testing.B) *drawing {
	m, err := machine.New(kvmtest.Open(b), machine.Config{
		MemoryBytes: 12 << 20, Board: board.Config{Wall: time.Unix(0, 0).UTC(), NoNet: true, NoVsock: true}, Traps: trapset.Initial,
	})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { m.Close() })
	if err := m.Boot(kvmtest.Flat(b, m.Memory, kvmtest.Text, draw)); err != nil {
		b.Fatal(err)
	}
	g := &drawing{memory: m.Memory.Bytes(), passed: make(chan struct{}, 1)}
	g.e = New(m, g, benchConfig())
	_, stop := live(b, g.e, &testRim{}, 25*time.Minute)
	b.Cleanup(stop)
	if err := g.e.Do(b.Context(), func(m *machine.Machine) error { return acknowledged(b, g.e, m) }); err != nil {
		b.Fatal(err)
	}
	return g
}

// speed is the lines that it draws in a second while something lasts.
func (g *drawing) speed(b *testing.B, while func()) float64 {
	look := func() (lines uint64, at time.Time) {
		err := g.e.Do(b.Context(), func(m *machine.Machine) (err error) {
			at = time.Now()
			lines, err = m.Memory.Uint64(drawnLines)
			return err
		})
		if err != nil {
			b.Fatal(err)
		}
		return lines, at
	}
	before, begin := look()
	while()
	after, end := look()
	return float64(after-before) / end.Sub(begin).Seconds()
}

// serve gives it a screen that shows the picture at an address.
func (g *drawing) serve(b *testing.B, at int) (socket string, stop func()) {
	g.at, socket = at, filepath.Join(b.TempDir(), "screen")
	s := screen.New("drawing", g)
	if err := s.Listen(socket); err != nil {
		b.Fatal(err)
	}
	return socket, s.Close
}

func (g *drawing) Effect(x board.Effect) {
	if x.Kind == board.Barrier {
		g.passed <- struct{}{}
	}
}

func (g *drawing) Picture() screen.Picture {
	return screen.Picture{Width: drawWidth, Height: drawHeight, Stride: 4 * drawWidth, Pixels: g.memory[g.at:][:4*drawWidth*drawHeight]}
}

func (g *drawing) Barrier(ctx context.Context) error {
	if err := g.e.Barrier(ctx, nil); err != nil {
		return err
	}
	select {
	case <-g.passed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// vnc is a viewer that takes ZRLE, as the page does, and doesn't unpack it (RFC 6143).
type vnc struct{ net.Conn }

// watch connects a viewer, and returns when that has its first picture.
func watch(b *testing.B, socket string) vnc {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { conn.Close() })
	v := vnc{conn}
	v.exchange(b, "", 12)
	v.exchange(b, "RFB 003.003\n", 4)
	v.exchange(b, "\x01", 24+len("drawing"))
	v.exchange(b, "\x02\x00\x00\x01\x00\x00\x00\x10", 0)
	v.ask(b)
	v.update(b)
	return v
}

// exchange says something, and reads n bytes.
func (v vnc) exchange(b *testing.B, say string, n int) []byte {
	var err error
	if say != "" {
		_, err = io.WriteString(v, say)
	}
	answer := make([]byte, n)
	if _, e := io.ReadFull(v, answer); errors.Join(err, e) != nil {
		b.Fatal(errors.Join(err, e))
	}
	return answer
}

// ask asks for what changes in the picture.
func (v vnc) ask(b *testing.B) { v.exchange(b, "\x03\x01\x00\x00\x00\x00\xff\xff\xff\xff", 0) }

// update reads the answer.
func (v vnc) update(b *testing.B) {
	for range binary.BigEndian.Uint16(v.exchange(b, "", 4)[2:]) {
		if _, err := io.CopyN(io.Discard, v, int64(binary.BigEndian.Uint32(v.exchange(b, "", 16)[12:]))); err != nil {
			b.Fatal(err)
		}
	}
}
