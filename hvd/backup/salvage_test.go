package backup

import (
	"archive/zip"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

// TestSalvage wants exactly the bad clusters to be zeros, and to be named.
func TestSalvage(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		for name, c := range map[string]struct {
			damage func(dest *memory, file string, m *Manifest)
			lost   []uint64
		}{
			"a bit": {func(dest *memory, file string, m *Manifest) {
				dest.flip(file, 8*int(m.file(m.imageName(0)).HeadBytes+3*cluster+1000))
			}, []uint64{3}},
			"a short file": {func(dest *memory, file string, m *Manifest) {
				dest.files[file] = dest.files[file][:m.file(m.imageName(0)).HeadBytes+6*cluster+1000]
			}, []uint64{6, 7}},
			"no file": {func(dest *memory, file string, _ *Manifest) { delete(dest.files, file) }, []uint64{0, 2, 3, 4, 5, 6, 7}},
		} {
			dest := newMemory()
			h := newHistory(t, dest, backuptest.New(1, 8*cluster), encrypted)
			h.vm.Write(0, 0, 8)
			full := h.backUp()
			h.vm.Write(0, 1, 1)
			last := h.backUp()
			c.damage(dest, full.dir()+"/"+full.imageName(0), full)
			if err := h.restore(last); !errors.Is(err, ErrDamaged) {
				t.Errorf("%s: the restore ends with %v", name, err)
			}
			for _, n := range c.lost {
				h.vm.Last.Discard(0, n, 1)
			}
			from, losses, err := Salvage(t.Context(), dest, "db", last.ID, h.keys)
			if err != nil {
				t.Fatal(err)
			}
			err = h.vm.Last.Equal(t.Context(), from)
			var named []uint64
			for _, l := range losses.Ranges {
				for at := l.Offset; at < l.Offset+l.Bytes; at += cluster {
					named = append(named, uint64(at/cluster))
				}
			}
			if err != nil || !slices.Equal(named, c.lost) || !strings.Contains(losses.Summary(), fmt.Sprint("disk root, bytes ", c.lost[0]*cluster)) {
				t.Errorf("%s: %v; %s", name, err, losses.Summary())
			}
		}
	}
}

func TestSalvageWithoutSmallFiles(t *testing.T) {
	h, dest, chain := threeBackups(t, true)
	dest.flip(chain[2].dir()+"/index.key.age", 99)
	dest.flip(chain[2].dir()+"/definition.json.age", 99)
	delete(dest.files, chain[1].dir()+"/root.index")
	h.vm.Last.Discard(0, 2, 1) // which is what the older backup has there
	from, losses, err := Salvage(t.Context(), dest, "db", chain[2].ID, h.keys)
	if err != nil {
		t.Fatal(err)
	}
	if err := h.vm.Last.Equal(t.Context(), from); err != nil || len(losses.Doubts) != 3 {
		t.Errorf("%v; %s", err, losses.Summary())
	}
}

func TestKeyRefusesPlainText(t *testing.T) {
	h, dest, _ := threeBackups(t, true)
	h.Recipients = nil
	h.backUp()
	if _, err := Open(t.Context(), dest, "db", "", h.keys); !errors.Is(err, ErrPlain) {
		t.Error(err)
	}
}

// TestDamageStaysWithItsBackup has two chains, of which the first has lost its full backup.
func TestDamageStaysWithItsBackup(t *testing.T) {
	for want, lose := range map[string]func(dest *memory, dir string){
		"which is missing": func(dest *memory, dir string) {
			for name := range dest.files {
				if strings.HasPrefix(name, dir) {
					delete(dest.files, name)
				}
			}
		},
		"can't be read": func(dest *memory, dir string) {
			dest.files["photos/a.jpg"] = nil
			dest.before = func(op, name string) error {
				if strings.HasPrefix(name, dir) || name == "photos" {
					return fs.ErrPermission
				}
				return nil
			}
		},
	} {
		h, dest, old := threeBackups(t, false)
		h.Full = true
		h.backUp()
		h.Full = false
		lose(dest, old[0].dir())
		if m := h.backUp(); m.Parent() == "" || len(h.restoreAll()) != 2 {
			t.Errorf("%s: the next backup builds on %v", want, m.Chain)
		}
		all := must(ListAll(t.Context(), dest, ""))
		for _, m := range old[1:] {
			if !slices.ContainsFunc(all.Unusable, func(b Backup) bool {
				return b.ID == m.ID && strings.Contains(b.API().Problem, old[0].ID) && strings.Contains(b.Damage, want)
			}) {
				t.Errorf("%s: %s isn't listed so: %+v", want, m.ID, all.Unusable)
			}
		}
		if r, err := Verify(t.Context(), dest, "", "", nil); len(r.Damage) != 1 || r.Damage[0].ID != old[0].ID || r.Backups != 5 {
			t.Errorf("%s: %+v, %v", want, r, err)
		}
		if removed := must(Prune(t.Context(), dest, "db", "", Retention{Last: 2})); len(removed) != 2 {
			t.Errorf("%s: %v are pruned", want, removed)
		}
	}
}

func TestUnreadableBackupKeepsItsParents(t *testing.T) {
	h, dest, chain := threeBackups(t, false)
	h.Full = true
	h.backUp()
	dest.before = func(op, name string) error {
		return map[bool]error{true: ErrUnreadable}[op == "read" && strings.HasPrefix(name, chain[2].dir())]
	}
	if removed := must(Prune(t.Context(), dest, "db", "", Retention{Last: 1})); len(removed) > 0 {
		t.Errorf("%v are pruned", removed)
	}
}

func TestDue(t *testing.T) {
	const month = 30 * 24 * time.Hour
	h, dest, chain := threeBackups(t, true)
	due := func(later time.Duration) Due {
		return must(FindDue(t.Context(), dest, "db", "", time.Now().Add(later), month))
	}
	if r, err := due(0).Verify(t.Context(), dest, nil); err != nil || r.Backups != 3 || due(0).Len() != 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	h.backUp()
	dest.flip(chain[0].dir()+"/root.qcow2.age", 8*(cluster+999))
	if r, err := due(0).Verify(t.Context(), dest, nil); err != nil || r.Backups != 1 {
		t.Errorf("the next day: %+v, %v", r, err)
	}
	if r, _ := due(month).Verify(t.Context(), dest, nil); len(r.Damage) != 1 || r.Backups != 4 || !h.list()[3].API().Damaged {
		t.Errorf("the next month: %+v", r)
	}
}

// TestReleasedBackups uses what d6d012f6 has written of the same VM: a chain of two, and an
// encrypted full backup.
func TestReleasedBackups(t *testing.T) {
	dir, archive := t.TempDir(), must(zip.OpenReader("testdata/0.2.0.zip"))
	defer archive.Close()
	must(0, os.CopyFS(dir, archive))
	h := newHistory(t, Folder(dir), backuptest.New(1, 2*cluster+4096), false)
	h.keyFile = string(must(os.ReadFile(filepath.Join(dir, "key.txt"))))
	_, public, _ := strings.Cut(h.keyFile, "public key:")
	h.keys, h.Recipients = must(ParseKeys(h.keyFile)), must(ParseRecipients(strings.Fields(public)[0]))
	for _, change := range []func(){
		func() { h.vm.Write(0, 0, 1); h.vm.Write(0, 2, 1) }, func() { h.vm.Discard(0, 0, 1); h.vm.Write(0, 2, 1) }, func() {},
	} {
		change()
		must(h.vm.Open(t.Context(), map[int]string{1: "1"}[len(h.moments)]))
		h.moments[h.vm.Time.Unix()] = h.vm.Last
	}
	old := h.restoreAll()
	if r, err := Verify(t.Context(), h.dest, "", "", nil); err != nil || r.Backups != 3 || len(old) != 3 {
		t.Fatalf("%v: %+v, %v", old, r, err)
	}
	h.vm.Write(0, 1, 1)
	m := h.backUp()
	if m.Parent() != old[2] || h.restore(m) != nil {
		t.Errorf("the next backup builds on %v", m.Chain)
	}
	shell(t, filepath.Join(dir, "db"), recipe(t)+checkAll)
	readByHand(t, dir, m, h.vm.Last)
	removed := must(Prune(t.Context(), h.dest, "db", "", Retention{Last: 1}))
	if left := must(os.ReadDir(filepath.Join(dir, "db"))); len(removed) != 2 || len(left) != 2 || len(h.restoreAll()) != 2 {
		t.Errorf("%v are pruned, and %v left", removed, left)
	}
}

// TestOlderPartnersBackupIsNewest: that release numbers its backups without those of format 2.
func TestOlderPartnersBackupIsNewest(t *testing.T) {
	h, dest, chain := threeBackups(t, false)
	h.Full = true
	m := h.backUp()
	m.Format, m.Sequence = 1, 1
	dest.files[m.dir()+"/"+manifestName] = must(m.encode())
	if list := h.list(); list[3].ID != m.ID || list[2].ID != chain[2].ID {
		t.Errorf("the newest is %s", list[3].ID)
	}
}

func TestSalvageDropsOneEntryOfAnIndex(t *testing.T) {
	dest := newMemory()
	h := newHistory(t, dest, backuptest.New(1, 20*cluster), false)
	h.vm.Write(0, 0, 20)
	dest.flip(h.backUp().dir()+"/root.index", 8*(recordSize+3)+4) // cluster 1 becomes 17
	h.vm.Last.Discard(0, 1, 1)
	from, losses, err := Salvage(t.Context(), dest, "db", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := h.vm.Last.Equal(t.Context(), from); err != nil || len(losses.Doubts) == 0 {
		t.Errorf("%v; %s", err, losses.Summary())
	}
}
