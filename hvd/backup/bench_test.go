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

// holes is a folder that stores the indexes, and none of the disks' data.
type holes struct{ Destination }

type hole struct{ *localFile }

func (d holes) Create(ctx context.Context, name string, head int) (File, error) {
	f, err := d.Destination.Create(ctx, name, head)
	if err == nil && head > 0 {
		f = hole{f.(*localFile)}
	}
	return f, err
}

func (h hole) Write(p []byte) error {
	h.end += int64(len(p))
	return h.file.Truncate(h.end)
}

// BenchmarkMemory reports the process's peak size with a disk of 4 TiB, so run one at a time.
func BenchmarkMemory(b *testing.B) {
	// 18 GiB come early, which is more than maxEarly.
	b.Run("early", func(b *testing.B) {
		for b.Loop() {
			disk := backuptest.Large{Size: 37 << 10 * 113 << 20, Every: 113, Early: true}
			must(Write(b.Context(), holes{Folder(b.TempDir())}, "db", opener(disk), Options{}))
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
