package backup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
	"github.com/duet-ft/duet/hvd/internal/cbt"
	"github.com/duet-ft/duet/hvd/internal/cbw"
	"github.com/duet-ft/duet/image/tier"
)

// spaceOfAYear keeps the manual's 7 daily and 12 monthly backups of a disk of which 5 % change a
// day, always within the same fifth. It returns the most that they take after any day, in disks.
func spaceOfAYear(t testing.TB, days int) (most float64) {
	const clusters = 100
	dest, random := newMemory(), rand.New(rand.NewPCG(1, 1))
	h := newHistory(t, dest, backuptest.New(1, clusters*cluster), false)
	h.vm.Write(0, 0, clusters)
	for day := range days {
		for _, n := range random.Perm(clusters / 5)[:clusters/20] {
			h.vm.Write(0, uint64(n), 1)
		}
		h.backUp()
		must(Prune(t.Context(), dest, "db", "", Retention{Daily: 7, Monthly: 12}))
		all, stored := must(ListAll(t.Context(), dest, "")), int64(0)
		list := slices.Concat(all.Backups, all.Parents)
		for _, b := range list {
			stored += b.file("root.index").Bytes / recordSize // qcow2's tables don't count at size
		}
		if most = max(most, float64(stored)/clusters); day%200 == 0 { // as the schedule verifies
			dest.files[list[0].dir()+"/checked."+h.vm.Time.Format(checkedTime)] = nil
		}
	}
	h.restoreAll()
	return most
}

func TestSpaceOfAYear(t *testing.T) {
	tier.In(t, "slow")
	if disks := spaceOfAYear(t, 400); disks > 6 {
		t.Errorf("the backups take up to %.1f times the disk", disks)
	}
}

func TestWhatABackupBuildsOn(t *testing.T) {
	h := newHistory(t, newMemory(), backuptest.New(1, 40*cluster), false)
	h.Keep = Retention{Weekly: 4}
	h.vm.Write(0, 0, 40)
	dates := map[string]string{"": "nothing"}
	for _, c := range []struct{ date, next, parent string }{
		{"2026-01-27", "2026-01-28", "nothing"},
		{"2026-01-30", "2026-01-31", "2026-01-27"},
		{"2026-01-31", "2026-02-01", "2026-01-27"},
		{"2026-02-06", "2026-02-07", "2026-01-31"},
		{"2026-02-07", "2026-02-09", "2026-01-31"}, // the last of its week
		{"2026-02-09", "2026-02-10", "2026-02-07"},
		{"2026-02-14", "2026-02-16", "2026-02-07"},
		{"2026-02-28", "2026-03-01", "2026-01-31"},
		{"2026-03-31", "2026-04-01", "2026-02-28"},
		{"2026-04-30", "2026-05-01", "2026-01-27"}, // the fourth in a row
		{"2027-02-10", "2027-02-11", "2026-04-30"},
		{"2027-02-28", "2027-03-01", "nothing"}, // nobody has verified the full one for a year
	} {
		h.Now, h.Next = must(time.Parse(time.DateOnly, c.date)), must(time.Parse(time.DateOnly, c.next))
		h.vm.Time = h.Now.AddDate(0, 0, -1)
		h.vm.Scribble(1)
		m := h.backUp()
		if dates[m.ID] = c.date; dates[m.Parent()] != c.parent {
			t.Errorf("the backup of %s builds on %s, not on %s", c.date, dates[m.Parent()], c.parent)
		}
	}
	h.restoreAll()
}

// rows is a disk with a table.
type rows []byte

func newRows(n int) (b rows) {
	for random := rand.New(rand.NewPCG(1, 1)); len(b) < n; {
		b = fmt.Appendf(b, "%09d|2026-%02d-%02d|ward %d|pulse|%d|confirmed\n", len(b), 1+random.IntN(12), 1+random.IntN(28), random.IntN(9), 50+random.IntN(70))
	}
	return b[:n]
}

func (r rows) Read(_ context.Context, sector uint64, p []byte) error {
	copy(p, r[sector*512:])
	return nil
}

// open is what hvd/vdisk does with a tracker.
func (r rows) open(changes *cbt.Tracker) Opener {
	return func(ctx context.Context, mark string) (stream.Source, error) {
		v := must(cbw.New(ctx, cbw.Config{Header: backuptest.New(1, uint64(len(r))).Header, Disks: []cbw.Disk{r}}))
		if v.Header().Mark, v.Header().Since = changes.Now().String(), mark; mark == "" {
			v.IncludeAll()
			return v, nil
		}
		for offset, n := range changes.Since(cbt.Parse(mark), 0) {
			v.Include(0, offset, n)
		}
		return v, nil
	}
}

// againstQEMU backs a disk up, and returns its size over that of qemu-img's compressed copy.
func againstQEMU(t testing.TB, disk rows) (m *Manifest, ratio float64) {
	dir := t.TempDir()
	m = must(Write(t.Context(), Folder(dir), "db", disk.open(cbt.New(cbt.Mark{Series: 1}, 0)), Options{}))
	must(0, os.WriteFile(filepath.Join(dir, "raw"), disk, 0o600))
	shell(t, dir, fmt.Sprintf(`qemu-img check %[1]s; qemu-img compare -F raw %[1]s raw
		qemu-img convert -f raw -O qcow2 -c -o compression_type=zstd raw theirs`, m.dir()+"/root.qcow2"))
	return m, float64(m.API().StoredBytes) / float64(must(os.Stat(filepath.Join(dir, "theirs"))).Size())
}

func TestCompression(t *testing.T) {
	disk := newRows(16 << 20)
	if m, ratio := againstQEMU(t, disk); m.API().StoredBytes > int64(len(disk))/2 || ratio > 1.1 {
		t.Errorf("%d bytes of a table's rows take %d, %.2f of qemu-img's", len(disk), m.API().StoredBytes, ratio)
	}
}

// storedForAPage changes pages of a VM whose disks have 4 TiB together, and returns the KiB for each.
func storedForAPage(t testing.TB, pages uint64) float64 {
	disk, dest, changes := make(rows, pages<<19), newMemory(), cbt.New(cbt.Mark{Series: 1}, 4<<40)
	_, _ = rand.NewChaCha8([32]byte{}).Read(disk)
	must(Write(t.Context(), dest, "db", disk.open(changes), Options{}))
	for n := range pages {
		disk[n<<19]++
		changes.Change(0, n<<19, 8192)
	}
	return float64(must(Write(t.Context(), dest, "db", disk.open(changes), Options{})).API().StoredBytes) / float64(pages) / 1024
}

func TestUnchangedClustersAreNotStored(t *testing.T) {
	if kib := storedForAPage(t, 80); kib > 70 {
		t.Errorf("each page of 8 KiB takes %.0f KiB", kib)
	}
}

// counting is a destination that counts what is read.
type counting struct {
	Destination
	bytes atomic.Int64
}

func (c *counting) Read(ctx context.Context, name string, offset int64, p []byte) error {
	c.bytes.Add(int64(len(p)))
	return c.Destination.Read(ctx, name, offset, p)
}

// TestRestoreOfAChain restores the 32nd backup of a disk of which 5 % change a day, anywhere.
func TestRestoreOfAChain(t *testing.T) {
	const clusters = 400
	c, random := &counting{Destination: newMemory()}, rand.New(rand.NewPCG(1, 1))
	h := newHistory(t, c, backuptest.New(1, clusters*cluster), true)
	h.Now, h.Next = h.vm.Time, h.vm.Time
	h.vm.Write(0, 0, clusters)
	var last *Manifest
	for range 32 {
		for _, n := range random.Perm(clusters)[:clusters/20] {
			h.vm.Write(0, uint64(n), 1)
		}
		last = h.backUp()
	}
	c.bytes.Store(0)
	err := h.restore(last)
	if disks := float64(c.bytes.Load()) / (clusters * cluster); err != nil || disks > 1.1 || len(last.Chain) != 31 {
		t.Errorf("it fetches %.2f times the disk from %d backups: %v", disks, len(last.Chain)+1, err)
	}
}

func TestKeepAllAfter(t *testing.T) {
	at := func(day int) time.Time { return time.Date(2026, 1, day, 0, 0, 0, 0, time.UTC) }
	forged := at(1).AddDate(9, 0, 0)
	if got := (Retention{Daily: 1, After: at(5)}).Keep([]time.Time{at(4), at(6), at(7), forged}); !slices.Equal(got, []bool{false, true, true, true}) {
		t.Error(got)
	}
}
