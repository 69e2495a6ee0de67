package volumecmd

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
)

// BenchmarkImportAtSize imports a disk of 512 MiB into a volume in a file, and has qemu-img convert
// the same image to a raw file. The goal is 0.8 of qemu-img's rate.
func BenchmarkImportAtSize(b *testing.B) {
	const size = 512 << 20
	// A quarter can't be compressed, half is text, and a quarter is zeros.
	raw, random := make([]byte, size), rand.NewChaCha8([32]byte{})
	for at := 0; at < size; at += 16 << 20 {
		random.Read(raw[at : at+4<<20])
		for text := raw[at+4<<20 : at+12<<20]; len(text) > 0; {
			text = text[copy(text, fmt.Sprintf("request %d took %d ms\n", random.Uint64()>>44, random.Uint64()>>56)):]
		}
	}
	copy(raw, "XFSB")
	b.Chdir(imagetest.Make(b, raw, "qemu-img --version"))
	if err := os.WriteFile("db.json", []byte(strings.Replace(definition, "4194304", fmt.Sprint(size), 1)), 0o600); err != nil {
		b.Fatal(err)
	}
	for _, format := range []string{"qcow2", "qcow2 -c", "vmdk -o subformat=streamOptimized", "vhdx", "vdi"} {
		b.Run(format, func(b *testing.B) {
			hvd := func(line string) {
				words := strings.Fields(line)
				if err := Run(b.Context(), words[0], words[1:], io.Discard, io.Discard); err != nil {
					b.Fatal(err)
				}
			}
			imagetest.Run(b, ".", "qemu-img convert -O "+format+" disk.raw image")
			var ours, theirs time.Duration
			for b.Loop() {
				imagetest.Run(b, ".", "rm -f volume; truncate -s 1G volume")
				hvd("volume format --file volume")
				hvd("volume create --file volume db.json")
				begun := time.Now()
				hvd("disk import --file volume db root image")
				ours, begun = ours+time.Since(begun), time.Now()
				imagetest.Run(b, ".", "qemu-img convert -t writeback -O raw image out.raw") // it flushes, too
				theirs += time.Since(begun)
				imagetest.Run(b, ".", "rm volume out.raw")
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(b.N*size>>20)/ours.Seconds(), "MiB/s")
			b.ReportMetric(theirs.Seconds()/ours.Seconds(), "of-qemu-img")
		})
	}
}
