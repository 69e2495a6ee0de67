package backup

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
	"github.com/duet-ft/duet/hvd/internal/cbt"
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

// programs is a disk with this computer's programs, and a table.
func programs(b *testing.B, n int) (disk rows) {
	for _, name := range must(filepath.Glob("/usr/bin/*")) {
		if info, err := os.Lstat(name); err == nil && info.Mode().IsRegular() && len(disk) < n/2 {
			content, _ := os.ReadFile(name) // else it is left out
			disk = append(disk, content...)
		}
	}
	return append(disk, newRows(n)...)[:n]
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkAtSizeSpace has the goals 6 disks, 1.15 of full backups, 1.1 of qemu-img's size, and 70 KiB.
func BenchmarkAtSizeSpace(b *testing.B) {
	_, ratio := againstQEMU(b, programs(b, 256<<20))
	b.ReportMetric(spaceOfAYear(b, 800), "disks/year")
	worst, where := worstAgainstFulls(800, 1, 2, 3, 5, 7, 10, 15, 20, 30, 40, 50, 60, 70, 80, 90, 95, 99, 100)
	b.Log("the most space against full backups is taken at", where)
	b.ReportMetric(worst, "space/fulls")
	b.ReportMetric(ratio, "size/qemu-img")
	b.ReportMetric(storedForAPage(b, 1024), "KiB/page")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkAtSizeAgainstRestic compares the processor time of encrypted full backups of the same
// data into a folder. The goal is 1. What restic takes for an empty file isn't counted.
func BenchmarkAtSizeAgainstRestic(b *testing.B) {
	disk, dir := programs(b, 512<<20), b.TempDir()
	restic := func(input []byte, args ...string) time.Duration {
		cmd := exec.Command("restic", append(args, "--no-cache", "-r", filepath.Join(dir, "restic"))...)
		cmd.Env, cmd.Stdin = append(os.Environ(), "RESTIC_PASSWORD=x"), bytes.NewReader(input)
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("%v: %s", err, out)
		}
		return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	restic(nil, "init")
	theirs := -restic([]byte{1}, "backup", "--stdin") + restic(disk, "backup", "--stdin")
	h, before := newHistory(b, nil, backuptest.New(1, cluster), true), cpuTime()
	must(Write(b.Context(), Folder(dir), "db", disk.open(cbt.New(cbt.Mark{Series: 1}, 0)), h.Options))
	b.ReportMetric(float64(cpuTime()-before)/float64(theirs), "cpu/restic")
	b.ReportMetric(0, "ns/op")
}
