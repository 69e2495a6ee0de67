package backup

import (
	"context"
	"io"
	"testing"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

func opener(l backuptest.Large) Opener {
	return func(context.Context, string) (stream.Source, error) { return &l, nil }
}

// BenchmarkFull is a full backup of 256 MiB into a folder, with fsync.
func BenchmarkFull(b *testing.B) {
	for _, name := range []string{"plain", "encrypted"} {
		b.Run(name, func(b *testing.B) {
			h := newHistory(b, Folder(b.TempDir()), backuptest.New(1, cluster), name == "encrypted")
			h.Full = true
			b.SetBytes(256 << 20)
			for b.Loop() {
				must(Write(b.Context(), h.dest, "db", opener(backuptest.Large{Size: 256 << 20, Every: 1}), h.Options))
				b.StopTimer()
				must(Prune(b.Context(), h.dest, "db", "", Retention{Last: 1}))
				b.StartTimer()
			}
		})
	}
}

// scattered is early runs of zeros, which take as much memory as those of data.
type scattered struct {
	script
	left uint64
}

func (s *scattered) Next(context.Context) (stream.Run, error) {
	if s.left == 0 {
		return stream.Run{}, io.EOF
	}
	s.left--
	return stream.Run{Offset: s.left * 1_000_003 * cluster % (4 << 40), Length: cluster, Early: true}, nil
}

// BenchmarkMemory reports the process's peak size with a disk of 4 TiB, so run one at a time.
func BenchmarkMemory(b *testing.B) {
	// Two million clusters come early, scattered over the disk.
	b.Run("early", func(b *testing.B) {
		for b.Loop() {
			h := newHistory(b, Folder(b.TempDir()), backuptest.New(1, 4<<40), false)
			must(Write(b.Context(), h.dest, "db", opener(backuptest.Large{Size: 4 << 40, Every: 1 << 20}), h.Options))
			s := &scattered{script: script{header: h.vm.Header}, left: 2 << 20}
			s.header.Since, s.header.Bytes = "1", s.left*cluster
			must(Write(b.Context(), h.dest, "db", func(context.Context, string) (stream.Source, error) { return s, nil }, h.Options))
		}
		b.ReportMetric(float64(backuptest.PeakMiB()), "peak-MiB")
	})
	// The last backup of a chain is compared with all others, and restored.
	b.Run("chain", func(b *testing.B) {
		for b.Loop() {
			h := newHistory(b, Folder(b.TempDir()), backuptest.New(1, cluster), true)
			for i := range maxChain {
				disk := backuptest.Large{Size: 4 << 40, Every: 1 << 20, Since: "1"}
				if i == 0 || i == maxChain-1 {
					disk.Every, disk.Since = 1<<14, ""
				}
				must(Write(b.Context(), h.dest, "db", opener(disk), h.Options))
			}
			b.ReportMetric(float64(backuptest.PeakMiB()), "backup-peak-MiB")
			s := must(Open(b.Context(), h.dest, "db", "", h.keys))
			var err error
			for err == nil {
				_, err = s.Next(b.Context())
			}
			if s.Close(); err != io.EOF {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(backuptest.PeakMiB()), "restore-peak-MiB")
	})
}
