package session

import (
	"crypto/tls"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/ftlink/wire"
)

// seeding sends memory over loopback as a state transfer does. It is the receiver's Handler.
type seeding struct {
	sink
	conn     *Conn
	from, to []byte
	payload  []byte
}

func newSeeding(b *testing.B, size int) (s *seeding, x, y Config) {
	x, y, _, _ = configs()
	sender := &sink{up: make(chan *Conn, 1)}
	s = &seeding{sink: sink{up: make(chan *Conn, 1), got: make(chan struct{}, 1)}, from: make([]byte, size), to: make([]byte, size)}
	x.Handler, y.Handler, x.Management, y.Management = sender, s, PathConfig{}, PathConfig{}
	start(b, x)
	start(b, y)
	s.conn = <-sender.up
	return s, x, y
}

func (s *seeding) Frame(_ *Conn, f wire.Frame) {
	switch f.Type {
	case wire.TypeSeedEnd:
		s.got <- struct{}{}
	case wire.TypePages:
		if err := wire.DecodePages(f.Payload, func(n int, data []byte) error {
			copy(s.to[n*wire.PageSize:], data)
			return nil
		}); err != nil {
			panic(err)
		}
	}
}

func (s *seeding) run(b *testing.B) {
	for some := range slices.Chunk(upTo(len(s.from)/wire.PageSize), 64) {
		var err error
		s.payload, err = wire.AppendPlainPages(s.payload[:0], some, func(n int) []byte { return s.from[n*wire.PageSize:][:wire.PageSize] })
		must(b, err)
		must(b, s.conn.Send(wire.Frame{Type: wire.TypePages, Payload: s.payload}))
	}
	must(b, s.conn.Send(wire.Frame{Type: wire.TypeSeedEnd}))
	<-s.got
}

var kindsOfMemory = []string{"rows", "program", "noise"}

// BenchmarkAtSizeTransfer is the processor time of a state transfer at both ends, against bare TLS.
func BenchmarkAtSizeTransfer(b *testing.B) {
	s, x, y := newSeeding(b, 256<<20)
	client, server := bareTLS(b, &x, &y)
	for _, kind := range kindsOfMemory {
		b.Run(kind, func(b *testing.B) {
			tenfold.Fill(b, s.from, kind)
			for b.Loop() {
				bare := tenfold.Best(tenfold.Process, func() {
					go func() { _, _ = client.Write(s.from) }() // the reader tells of a failure
					_, err := io.ReadFull(server, s.to)
					must(b, err)
				})
				b.ReportMetric(tenfold.Best(tenfold.Process, func() { s.run(b) })/bare, "x-bare-TLS")
				b.ReportMetric(bare*1e9/float64(len(s.from)), "bare-ns/B")
			}
		})
	}
}

// BenchmarkAtSizeSlowLink is the rate of a state transfer over a limited link, against plain
// frames. To fill 1 Gbit/s with packed frames takes about three free cores.
func BenchmarkAtSizeSlowLink(b *testing.B) {
	b.Run("1Gbit", func(b *testing.B) { overSlowLink(b, 125e6, 256<<20) })
	b.Run("100Mbit", func(b *testing.B) { overSlowLink(b, 12.5e6, 32<<20) })
}

func overSlowLink(b *testing.B, rate, size int) {
	s, _, _ := newSeeding(b, size)
	limitRate(b, s.conn, rate)
	seconds := func(f func()) float64 {
		begun := time.Now()
		f()
		return time.Since(begun).Seconds()
	}
	plain := seconds(func() { // frames of state are never packed
		for piece := range slices.Chunk(s.from, 64*wire.PageSize) {
			must(b, s.conn.Send(wire.Frame{Type: wire.TypeState, Payload: piece}))
		}
		must(b, s.conn.Flush())
	})
	for _, kind := range kindsOfMemory {
		b.Run(kind, func(b *testing.B) {
			tenfold.Fill(b, s.from, kind)
			for b.Loop() {
				took := seconds(func() { s.run(b) })
				b.ReportMetric(plain/took, "x-plain")
				b.ReportMetric(float64(len(s.from))/took/1e6, "MB/s")
			}
		})
	}
}

// BenchmarkAtSizeLogCaller is what batches of 64 KiB cost the thread that sends them.
func BenchmarkAtSizeLogCaller(b *testing.B) {
	const size = 8 << 20 // fits the queue
	x, y, _, hb := configs()
	sender := &sink{up: make(chan *Conn, 1)}
	x.Handler, hb.frame = sender, func(*Conn, wire.Frame) {}
	start(b, x)
	start(b, y)
	c, log := <-sender.up, tenfold.Fill(b, make([]byte, size), "rows")
	cost := func(send func(uint64, []byte) error) float64 {
		return 1e9 / size * tenfold.Best(tenfold.Thread, func() {
			for batch := range slices.Chunk(log, 64<<10) {
				must(b, send(0, batch))
			}
			must(b, c.Flush())
		})
	}
	for b.Loop() {
		b.ReportMetric(cost(c.SendLog), "SendLog-ns/B")
		b.ReportMetric(cost(c.GiveLog), "GiveLog-ns/B")
	}
}

func bareTLS(b *testing.B, x, y *Config) (client, server *tls.Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(b, err)
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	must(b, err)
	b.Cleanup(func() { near.Close() })
	far, err := ln.Accept()
	must(b, err)
	b.Cleanup(func() { far.Close() })
	ofX, err := newSecure(x)
	must(b, err)
	ofY, err := newSecure(y)
	must(b, err)
	return tls.Client(near, ofX.client), tls.Server(far, ofY.server)
}
