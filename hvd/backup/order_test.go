package backup

import (
	"archive/zip"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

// addReleased adds the backups that a release has written, but for the encrypted one of 0.2.0.
func (m *memory) addReleased(release string) {
	archive := must(zip.OpenReader("testdata/" + release + ".zip"))
	defer archive.Close()
	for _, f := range archive.File {
		if strings.HasPrefix(f.Name, "db/") && !f.FileInfo().IsDir() && !strings.Contains(f.Name, "20260108") {
			m.files[f.Name] = must(io.ReadAll(must(f.Open())))
		}
	}
}

// asOf030 takes from a backup what release 0.3.0 doesn't write.
func (m *memory) asOf030(b *Manifest) {
	old := *b
	old.Reads, old.After, old.Interim = nil, nil, false
	m.mu.Lock()
	defer m.mu.Unlock()
	m.files[b.dir()+"/"+manifestName] = must(old.encode())
	delete(m.files, b.dir()+"/"+b.label().String())
}

// updated has two backups of release 0.2.0, and those of ten more nights.
func updated(t *testing.T) (h *history, nas *memory, recent []string) {
	nas = newMemory()
	nas.addReleased("0.2.0")
	h = newHistory(t, nas, backuptest.New(1, 2*cluster+4096), false)
	h.vm.Forgot, h.vm.Time, h.Keep = true, time.Date(2026, 1, 7, 2, 0, 0, 0, time.UTC), Retention{Daily: 3}
	for range 10 {
		h.vm.Scribble(2)
		recent = append(recent, h.backUp().ID)
	}
	return h, nas, recent
}

// A host's RTC battery is dead, and it has booted with the year 2000.
func TestWrongClockKeepsTheOrder(t *testing.T) {
	for _, kind := range []string{"incremental", "full", "login that only adds"} {
		t.Run(kind, func(t *testing.T) {
			h, nas, recent := updated(t)
			h.vm.Time, h.Full = time.Date(2000, 1, 1, 2, 0, 0, 0, time.UTC), kind == "full"
			m, err := h.try(&memory{disk: nas.disk, before: func(op, _ string) error {
				return map[bool]error{true: fs.ErrPermission}[op == "remove" && kind == "login that only adds"]
			}})
			if err != nil {
				t.Errorf("the backup fails: %v", err)
			}
			if bad := must(ListAll(t.Context(), nas, "db")).Unusable; len(bad) > 0 {
				t.Errorf("%d backups are unusable: %s", len(bad), bad[0].Damage)
			}
			if id := must(Wanted{UUID: h.vm.UUID}.Newest(t.Context(), nas, "db", "")); m == nil || id != m.ID {
				t.Errorf("a restore of the newest takes %s", id)
			}
			done := must(Pruning{Keep: h.Keep}.Run(t.Context(), nas, "db"))
			if len(done.Notes) != 1 || !strings.Contains(done.Notes[0], "a clock was wrong") {
				t.Errorf("pruning notes %q", done.Notes)
			}
			if lost := slices.DeleteFunc(done.Removed, func(id string) bool { return !slices.Contains(recent[7:], id) }); len(lost) > 0 {
				t.Errorf("keep_daily=3 deletes the backups of the last three nights: %v", lost)
			}
		})
	}
}

// A writer's clock is behind, and another computer prunes after each of its small files.
func TestPruningSparesARunningBackup(t *testing.T) {
	h, dest, _ := threeBackups(t, false)
	h.vm.Time = h.vm.Time.AddDate(-1, 0, 0)
	writer := &memory{disk: dest.disk, after: func(op, name string) error {
		if (op == "put" || op == "rename") && !strings.Contains(name, finishedName) {
			must(Prune(t.Context(), dest, "db", "", Retention{Last: 1}))
		}
		return nil
	}}
	if m, err := h.try(writer); err != nil || h.restore(m) != nil {
		t.Error(err)
	}
}

// The newest backup has the oldest date, and a manifest that is damaged or refused.
func TestBackupWithoutManifestIsPlacedByItsNumber(t *testing.T) {
	for _, old := range []bool{false, true} {
		h, dest, chain := threeBackups(t, false)
		h.vm.Time = h.vm.Time.AddDate(-26, 0, 0)
		m := h.backUp()
		if old {
			dest.asOf030(m)
		}
		dest.flip(m.dir()+"/"+manifestName, 99)
		if id := must(Wanted{}.Newest(t.Context(), dest, "db", "")); id != m.ID {
			t.Errorf("a restore of the newest takes %s without a word", id)
		}
		dest.flip(m.dir()+"/"+manifestName, 99)
		dest.before = func(op, name string) error {
			return map[bool]error{true: ErrUnreadable}[op == "read" && strings.HasPrefix(name, m.dir())]
		}
		h.Full, h.vm.Time = true, chain[2].Time.AddDate(0, 0, 2)
		later, last := h.backUp(), h.backUp()
		done := must(Pruning{Keep: Retention{Last: 1}}.Run(t.Context(), dest, "db"))
		if !slices.Equal(done.Removed, []string{later.ID}) || len(done.Notes) != 1 || !strings.Contains(done.Notes[0], m.ID) {
			t.Errorf("of 0.3.0: %v; pruning: %+v", old, done)
		}
		if id := must(Wanted{}.Newest(t.Context(), dest, "db", "")); id != last.ID {
			t.Errorf("a restore of the newest takes %s", id)
		}
		dest.before = nil
		if err := h.restore(m); err != nil {
			t.Error(err)
		}
	}
}

// Only the dates place a backup that release 0.2.0 adds, so pruning keeps the last of each format.
func TestUnorderedBackupDisplacesNone(t *testing.T) {
	h, dest, chain := threeBackups(t, false)
	h.Full = true
	m := h.backUp()
	m.Format, m.Sequence = 1, 1
	dest.asOf030(m)
	if removed := must(Prune(t.Context(), dest, "db", "", Retention{Last: 1})); len(removed) > 0 {
		t.Errorf("%v are pruned, and the last of format 2 is %s", removed, chain[2].ID)
	}
	h.vm.Time = h.vm.Time.AddDate(0, -1, 0)
	last := h.backUp()
	must(Prune(t.Context(), dest, "db", "", Retention{Last: 1}))
	if ids := h.restoreAll(); !slices.Equal(ids, []string{last.ID}) {
		t.Errorf("%v are left", ids)
	}
}

// TestBackupsOf030 uses what dd07b055 has written: a chain of three, each of which has overwritten
// the whole disk. That release doesn't note what a backup reads from, so the chain stays whole.
func TestBackupsOf030(t *testing.T) {
	dest := newMemory()
	dest.addReleased("0.3.0")
	h := newHistory(t, dest, backuptest.New(3, cluster), false)
	h.vm.Time = h.vm.Time.AddDate(0, 0, 5)
	for range 3 {
		h.vm.Write(0, 0, 1)
		must(h.vm.Open(t.Context(), ""))
		h.moments[h.vm.Time.Unix()] = h.vm.Last
	}
	r, err := Verify(t.Context(), dest, "", "", nil)
	removed, failed := Prune(t.Context(), dest, "db", "", Retention{Last: 1})
	old := h.restoreAll()
	if err = errors.Join(err, failed); err != nil || r.Backups != 3 || len(removed) > 0 || len(old) != 3 {
		t.Fatalf("%v are listed and %v pruned: %+v, %v", old, removed, r, err)
	}
	must(must(FindDeletion(t.Context(), dest, "db", Unwanted{ID: old[2]})).Run(t.Context(), dest))
	m := h.backUp()
	must(Prune(t.Context(), dest, "db", "", Retention{Last: 1}))
	if left := h.restoreAll(); m.Parent() != old[1] || !slices.Equal(left, []string{m.ID}) {
		t.Errorf("the next backup builds on %v, and %v are left", m.Chain, left)
	}
	h.byHand(m)
}
