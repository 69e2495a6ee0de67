package checkpoint

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/tenfold"
	"github.com/duet-ft/duet/hvd/mem"
)

// BenchmarkCheckpointAtSize is the time from the start of a pause to the acknowledgement, without
// the link, with two threads. Its 4,000 pages are like those of PostgreSQL with 32 clients: half have
// changed, by 300 bytes. The unit is a bare copy of them.
func BenchmarkCheckpointAtSize(b *testing.B) {
	const pages, threads, runs = 4000, 2, 21
	g := newGuest(1, 16*pages)
	copy(g.memory, g.bytes(len(g.memory)))
	list, s := slices.Sorted(slices.Values(g.Perm(16 * pages)[:pages])), newSecondary(g.memory)
	room := make([]byte, pages*mem.PageSize)
	write := func() {
		for i := 0; i < pages; i += 2 {
			for range 25 {
				copy(g.page(list[i])[g.IntN(mem.PageSize-12):], g.bytes(12))
			}
		}
	}
	var copies, pauses, all []time.Duration
	for b.Loop() {
		for range runs {
			write()
			begun := time.Now()
			for i, n := range list {
				copy(room[i*mem.PageSize:], g.page(n))
			}
			copies = append(copies, time.Since(begun))
			write()
			var comparing sync.WaitGroup
			begun = time.Now()
			for i := range g.enc.Plan(list, threads) {
				comparing.Go(func() { g.enc.Compare(i) })
			}
			comparing.Wait()
			g.enc.Finish()
			pauses = append(pauses, time.Since(begun))
			for entry := range g.enc.Encode(&Checkpoint{}) {
				if err := s.Feed(s.Received(), entry, func(*Checkpoint) { all = append(all, time.Since(begun)) }); err != nil {
					b.Fatal(err)
				}
			}
		}
	}
	median := func(d []time.Duration) float64 { return float64(slices.Sorted(slices.Values(d))[len(d)/2]) }
	b.ReportMetric(median(all), "ns/op")
	b.ReportMetric(median(pauses), "pause-ns")
	b.ReportMetric(median(all)/median(copies), "x-copy")
}

// BenchmarkCheckpointsAtWireSpeed packs and applies pages that are all new. The packer and the
// secondary each have one thread, and have to be faster than a link of 10 Gbit/s: 1,100 MB/s.
func BenchmarkCheckpointsAtWireSpeed(b *testing.B) {
	for _, kind := range []string{"rows", "program", "noise"} {
		b.Run(kind, func(b *testing.B) {
			const rounds = 5
			g := newGuest(1, rounds*mostFullPages)
			s := newSecondary(tenfold.Fill(b, g.memory, kind))
			var packing, applying []float64
			for b.Loop() {
				g.enc.hashes = NewHashes(rounds*mostFullPages, 1)
				for pages := range slices.Chunk(upTo(0, rounds*mostFullPages), mostFullPages) {
					c := g.capture(pages...)
					var entries [][]byte
					packing = append(packing, tenfold.Thread(func() {
						for entry := range g.enc.Encode(c) {
							entries = append(entries, entry)
						}
					}))
					applying = append(applying, tenfold.Thread(func() {
						for _, entry := range entries {
							if err := s.Feed(s.Received(), entry, func(*Checkpoint) {}); err != nil {
								b.Fatal(err)
							}
						}
					}))
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(mostFullPages*mem.PageSize/slices.Min(packing)/1e6, "pack-MB/s")
			b.ReportMetric(mostFullPages*mem.PageSize/slices.Min(applying)/1e6, "apply-MB/s")
		})
	}
}

// BenchmarkNewPagesAtSize is the processor time of both hosts for pages that are all new, from the
// pause to the secondary's memory, against that of sending them by bare TLS. The goal is 1.5.
func BenchmarkNewPagesAtSize(b *testing.B) {
	const pages = 5 * mostFullPages
	g := newGuest(1, pages)
	s := newSecondary(tenfold.Fill(b, g.memory, "rows"))
	client, server := overTLS(b)
	receive := func(into []byte) {
		if _, err := io.ReadFull(server, into); err != nil {
			b.Fatal(err)
		}
	}
	frame := make([]byte, maxEntry)
	for b.Loop() {
		bare := tenfold.Best(tenfold.Process, func() {
			go func() { _, _ = client.Write(g.memory) }() // the reader tells of a failure
			receive(s.memory)
		})
		took := tenfold.Best(tenfold.Process, func() {
			sizes := make(chan int, MaxEntries)
			g.enc.hashes = NewHashes(pages, 1)
			go func() {
				defer close(sizes)
				for some := range slices.Chunk(upTo(0, pages), mostFullPages) {
					g.enc.Plan(some, 1)
					g.enc.Compare(0)
					g.enc.Finish()
					for entry := range g.enc.Encode(&Checkpoint{}) {
						sizes <- len(entry)
						_, _ = client.Write(entry)
					}
				}
			}()
			for size := range sizes {
				receive(frame[:size])
				if err := s.feed(slices.Clone(frame[:size])); err != nil { // hvd/driver copies it, too
					b.Fatal(err)
				}
			}
		})
		b.ReportMetric(took/bare, "x-bare-TLS")
		b.ReportMetric(bare*1e9/float64(len(g.memory)), "bare-ns/B")
	}
}

// overTLS returns both ends of a connection on the loopback.
func overTLS(b *testing.B) (client, server net.Conn) {
	taken := make(chan net.Conn, 1)
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack() // HTTP/1 can
		taken <- conn
	}))
	b.Cleanup(web.Close)
	client, err := tls.Dial("tcp", web.Listener.Addr().String(), web.Client().Transport.(*http.Transport).TLSClientConfig)
	if err == nil {
		_, err = io.WriteString(client, "GET / HTTP/1.0\r\n\r\n")
	}
	if err != nil {
		b.Fatal(err)
	}
	server = <-taken
	b.Cleanup(func() { client.Close(); server.Close() })
	return client, server
}
