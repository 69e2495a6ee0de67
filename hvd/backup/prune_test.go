package backup

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

func TestKeep(t *testing.T) {
	for _, c := range []struct {
		r     Retention
		times string // a star marks those that stay
	}{
		{Retention{}, "*2026-01-01T02 *2026-01-01T03"},
		{Retention{Last: 2}, "2026-01-01T02 *2026-01-01T03 *2026-01-01T04"},
		{Retention{Daily: 2}, "2025-03-01T02 2025-06-01T02 *2025-06-01T14 2026-01-01T02 *2026-01-01T14"},
		{Retention{Daily: 2}, "*2025-01-01T02 *2026-01-01T02"},
		{Retention{Daily: 2, Location: time.FixedZone("", -5*3600)}, "2026-01-01T12 *2026-01-02T02 *2026-01-02T12"},
		{Retention{Weekly: 2}, "2025-12-21T02 *2025-12-28T02 2025-12-29T02 *2026-01-04T02"},
		{Retention{Daily: 1, Monthly: 3}, "2025-10-31T02 *2025-11-30T02 2025-12-01T02 *2025-12-31T02 *2026-01-01T02"},
		// The clock was a year ahead, then far behind.
		{Retention{Daily: 2}, "*2027-01-01T02 *2026-01-02T02 *1970-01-01T00"},
		// Wrong dates displace no right ones, and go when the right ones alone fill the rule.
		{Retention{Daily: 2}, "2026-01-01T02 *2026-01-02T02 *2000-01-01T02 *2000-01-02T02 *2026-01-05T02"},
		{Retention{Daily: 2}, "*2026-01-01T02 *2026-01-02T20 *2026-01-02T02"},
		{Retention{Daily: 2}, "2026-01-01T02 *2026-01-02T02 *2026-01-03T02 *2099-01-01T02"},
		{Retention{Daily: 2}, "2099-01-01T02 2026-01-02T02 *2026-01-03T02 *2026-01-04T02"},
		{Retention{Daily: 1, After: must(time.Parse(time.DateOnly, "2026-01-02"))}, "2026-01-01T02 *2026-01-02T02 *2000-01-01T02 *2000-01-02T02"},
	} {
		var times []time.Time
		var want []bool
		for word := range strings.FieldsSeq(c.times) {
			word, keep := strings.CutPrefix(word, "*")
			times, want = append(times, must(time.Parse("2006-01-02T15", word))), append(want, keep)
		}
		if got := c.r.Keep(times); !slices.Equal(got, want) {
			t.Errorf("%+v keeps %v of %s", c.r, got, c.times)
		}
	}
}

// TestPruneKeepsWhatIsNeeded prunes after each of 70 daily backups, with a full one every 5 days.
func TestPruneKeepsWhatIsNeeded(t *testing.T) {
	h := newHistory(t, newMemory(), backuptest.New(1, 2*cluster), false)
	rules := Retention{Daily: 3, Weekly: 2, Monthly: 3}
	var all []*Manifest
	var times []time.Time
	for day := range 70 {
		h.vm.Scribble(1)
		h.Full = day%5 == 0
		all = append(all, h.backUp())
		times = append(times, h.vm.Time)
		must(Prune(t.Context(), h.dest, "db", "", rules))
	}
	var want []string
	for i, keep := range rules.Keep(times) {
		if keep {
			want = append(append(want, all[i].Sources()...), all[i].ID)
		}
	}
	slices.Sort(want)
	got := h.restoreAll()
	for _, b := range must(ListAll(t.Context(), h.dest, "db")).Parents {
		got = append(got, b.ID)
	}
	slices.Sort(got)
	if !slices.Equal(got, slices.Compact(want)) || len(got) > 15 {
		t.Errorf("%v are left, not %v", got, want)
	}
	h.noLeftovers()
}

func TestClockGoesBack(t *testing.T) {
	h, dest, chain := threeBackups(t, false)
	h.vm.Time = h.vm.Time.AddDate(-1, 0, 0)
	if m := h.backUp(); m.Parent() != chain[2].ID {
		t.Errorf("it builds on %v", m.Chain)
	}
	h.Full = true
	newest := h.backUp()
	if s := must(Open(t.Context(), dest, "db", "", nil)); h.vm.Last.Equal(t.Context(), s) != nil {
		t.Error("another backup is restored than the last")
	}
	must(Prune(t.Context(), dest, "db", "", Retention{Daily: 1}))
	if ids := h.restoreAll(); !slices.Equal(ids, []string{newest.ID}) {
		t.Errorf("%v are left", ids)
	}
}

func TestPruneWithDamage(t *testing.T) {
	for _, file := range []string{"root.qcow2", manifestName} {
		h := newHistory(t, newMemory(), backuptest.New(1, cluster), false)
		h.Full = true
		sound, bad := h.backUp(), h.backUp()
		h.dest.(*memory).flip(bad.dir()+"/"+file, 99)
		_, _ = Verify(t.Context(), h.dest, "", "", nil)
		if removed := must(Prune(t.Context(), h.dest, "db", "", Retention{Last: 1})); len(removed) > 0 {
			t.Errorf("%s: %v are removed", file, removed)
		}
		h.backUp()
		removed := must(Prune(t.Context(), h.dest, "db", "", Retention{Last: 1}))
		if slices.Sort(removed); !slices.Equal(removed, []string{sound.ID, bad.ID}) {
			t.Errorf("%s: %v are removed", file, removed)
		}
		h.noLeftovers()
	}
}

// TestLostManifest: the files that later backups need aren't taken for leftovers.
func TestLostManifest(t *testing.T) {
	h, dest, chain := threeBackups(t, false)
	delete(dest.files, chain[0].dir()+"/"+manifestName)
	h.backUp()
	must(Prune(t.Context(), dest, "db", "", Retention{Last: 2}))
	if len(h.list()) != 1 || dest.files[chain[0].dir()+"/root.qcow2"] == nil {
		t.Errorf("%d backups are listed, with %v", len(h.list()), slices.Sorted(maps.Keys(dest.files)))
	}
}

func TestOthersBackupsStay(t *testing.T) {
	h, dest, _ := threeBackups(t, false)
	h.vm.UUID = strings.Repeat("a", 36)
	h.backUp()
	h.Origin = "old pair"
	h.backUp()
	unfinished, _ := dying(dest, 6)
	_, _ = h.try(unfinished)
	before := slices.Collect(maps.Keys(dest.files))
	h.Origin, h.vm.UUID = "", strings.Repeat("b", 36)
	h.backUp()
	must(Prune(t.Context(), dest, "db", "", Retention{Last: 1}))
	must(Prune(t.Context(), dest, "db", "new pair", Retention{Last: 1}))
	for _, name := range before {
		if _, ok := dest.files[name]; !ok {
			t.Errorf("%s is gone", name)
		}
	}
}

func TestNewerFormat(t *testing.T) {
	h, dest, chain := threeBackups(t, false)
	chain[2].Format++
	dest.files[chain[2].dir()+"/"+manifestName] = must(chain[2].encode())
	h.Full = true
	h.backUp()
	_, err := Open(t.Context(), dest, "db", chain[2].ID, nil)
	if removed, failed := Prune(t.Context(), dest, "db", "", Retention{Last: 1}); !errors.Is(err, errNewer) || failed == nil || removed != nil {
		t.Errorf("%v; %v, %v", err, removed, failed)
	}
}

func TestUsersFilesStay(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "folder")
	h := newHistory(t, Folder(dir), backuptest.New(1, cluster), true)
	h.Full = true
	old, older := h.backUp(), h.backUp()
	own := []string{
		"notes.txt", "photos/a.jpg", "db/root.qcow2", "db/old/manifest.json",
		"db/20200101-000000-" + originTag("") + "000000/root.qcow2", old.dir() + "/root.qcow2",
	}
	for _, name := range own {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		h.backUp()
		must(Prune(t.Context(), h.dest, "db", "", Retention{Last: 1}))
	}
	for _, name := range own {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
	_, err := os.Stat(filepath.Join(dir, older.dir()))
	if left := must(os.ReadDir(filepath.Join(dir, old.dir()))); len(left) != 1 || err == nil || len(h.restoreAll()) != 1 {
		t.Errorf("%v are left; %v", left, err)
	}
}
