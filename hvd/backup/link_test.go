package backup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

// export writes the files to a new folder, and returns its path.
func (m *memory) export(t testing.TB) string {
	dir := t.TempDir()
	for name, b := range m.files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, b, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// byHand reads a backup as the manual's "Without Duet" does.
func (h *history) byHand(m *Manifest) {
	t, dir := h.t.(*testing.T), h.dest.(*memory).export(h.t)
	must(0, os.WriteFile(filepath.Join(dir, "key.txt"), []byte(h.keyFile), 0o600))
	shell(t, filepath.Join(dir, m.VM), recipe(t)+checkAll)
	readByHand(t, dir, m, h.moments[m.Time.Unix()])
}

// The destination is full, and the owner has lowered the retention to make room.
func TestLowerRetentionMakesRoom(t *testing.T) {
	h := newHistory(t, newMemory(), backuptest.New(1, 8*cluster), false)
	for range 20 {
		h.vm.Write(0, 0, 8)
		h.backUp()
	}
	if removed := must(Prune(t.Context(), h.dest, "db", "", Retention{Last: 1})); len(removed) != 19 || len(h.restoreAll()) != 1 {
		t.Errorf("keep_last=1 deletes %d of 20 backups, although the newest has every cluster itself", len(removed))
	}
	h.noLeftovers()
}

// overwritten returns a chain of five. The last reads from the second and the fourth, which in
// turn read from the first and the third. All that it needs of the second is zeros.
func overwritten(t *testing.T, encrypted bool) (h *history, dest *memory, chain []*Manifest) {
	dest = newMemory()
	h = newHistory(t, dest, backuptest.New(1, 8*cluster, 2*cluster), encrypted)
	for _, change := range []func(){
		func() { h.vm.Write(0, 0, 8) },
		func() { h.vm.Discard(0, 0, 1) },
		func() { h.vm.Write(0, 1, 1); h.vm.Disks[0].Size += 2 * cluster },
		func() { h.vm.Write(0, 2, 8) },
		func() { h.vm.Write(0, 1, 2); h.vm.Early = 1 },
	} {
		change()
		chain = append(chain, h.backUp())
	}
	return h, dest, chain
}

func TestOnlyWhatIsReadStays(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		h, dest, chain := overwritten(t, encrypted)
		whole := must(Pruning{Keep: Retention{Last: 1}, WholeChains: true}.Run(t.Context(), dest, "db"))
		if list := h.list(); len(whole.Removed) > 0 || len(h.restoreAll()) != 5 || !list[3].API().ParentOnly || list[4].ParentOnly {
			t.Errorf("with whole chains, %v are pruned, and it lists %+v", whole.Removed, list)
		}
		must(Prune(t.Context(), dest, "db", "", Retention{Last: 2}))
		if h.list()[len(h.list())-2].ParentOnly {
			t.Error("a backup that is wanted again is listed as expired")
		}

		must(Prune(t.Context(), dest, "db", "", Retention{Last: 1}))
		all := must(ListAll(t.Context(), dest, "db"))
		if ids := h.restoreAll(); !slices.Equal(ids, []string{chain[4].ID}) || len(all.Unusable) > 0 ||
			len(all.Parents) != 2 || all.Parents[0].ID != chain[1].ID || all.Parents[1].ID != chain[3].ID {
			t.Fatalf("%v can be restored, of %+v", ids, all)
		}
		if err := h.restore(chain[3]); !errors.Is(err, ErrNotFound) {
			t.Errorf("the restore of a parent ends with %v", err)
		}
		if r, err := Verify(t.Context(), dest, "", "", nil); err != nil || r.Backups != 3 {
			t.Errorf("%+v, %v", r, err)
		}
		h.vm.Write(1, 0, 1)
		next := h.backUp()
		h.byHand(next)
		if next.Parent() != chain[4].ID {
			t.Errorf("the next backup builds on %v", next.Chain)
		}

		h.Full = true
		last := h.backUp()
		must(Prune(t.Context(), dest, "db", "", Retention{Last: 1}))
		for name := range dest.files {
			if !strings.HasPrefix(name, last.dir()) {
				t.Errorf("%s is left", name)
			}
		}
	}
}

// TestInterruptedPruningIsFinished ends a pruning after each of its changes, and runs the next.
func TestInterruptedPruningIsFinished(t *testing.T) {
	h, before, chain := overwritten(t, false)
	for n, err := 0, error(ErrUnreachable); err != nil; n++ {
		dest, left := before.clone(), n
		h.dest = dest
		_, err = Prune(t.Context(), &memory{disk: dest.disk, before: func(op, _ string) error {
			if op == "list" || op == "read" {
				return nil
			}
			left--
			return map[bool]error{true: ErrUnreachable}[left < 0]
		}}, "db", "", Retention{Last: 1})
		if err := h.restore(chain[4]); err != nil {
			t.Fatalf("after %d changes: %v", n, err)
		}
		must(Prune(t.Context(), dest, "db", "", Retention{Last: 1}))
		h.noLeftovers()
		if dest.files[chain[2].dir()+"/data1.qcow2"] == nil {
			t.Fatalf("after %d changes, a link is missing", n)
		}
	}
}

// A destination takes no file, not even an empty one, until something large is removed.
func TestPruningNeedsNoFreeSpace(t *testing.T) {
	h, dest, chain := overwritten(t, false)
	full := true
	dest.before = func(op, name string) error {
		if op == "remove" && strings.HasSuffix(name, imageSuffix) {
			full = false
		}
		return map[bool]error{true: ErrFull}[op == "put" && full]
	}
	if removed := must(Prune(t.Context(), dest, "db", "", Retention{Last: 1})); len(removed) != 2 || len(must(ListAll(t.Context(), dest, "")).Unusable) > 0 {
		t.Errorf("%v are pruned", removed)
	}
	h.byHand(chain[4])
}

func TestLoginThatOnlyRemovesKeepsChainsWhole(t *testing.T) {
	h, dest, _ := overwritten(t, false)
	dest.before = func(op, _ string) error { return map[bool]error{true: fs.ErrPermission}[op == "put"] }
	if done := must(Pruning{Keep: Retention{Last: 1}}.Run(t.Context(), dest, "db")); len(done.Notes) != 1 || len(h.restoreAll()) != 5 {
		t.Errorf("%+v", done)
	}
}

// A monthly backup builds on an expired one, and comes to read what the newest doesn't, because old
// content has come back. Another computer prunes meanwhile, and is slow to remove that.
func TestWriterAndPruningDoNotCross(t *testing.T) {
	dest := newMemory()
	h := newHistory(t, dest, backuptest.New(1, 8*cluster), false)
	h.vm.Write(0, 0, 8)
	h.backUp()
	h.vm.Discard(0, 0, 1)
	h.Now, h.Next = h.vm.Time, h.vm.Time.AddDate(0, 1, 0)
	monthly := h.backUp()
	h.vm.Write(0, 0, 1)
	h.Next = h.Now
	h.backUp()

	h.vm.Discard(0, 0, 1)
	h.Next = h.Now.AddDate(0, 1, 0)
	removing, proceed, pruned := make(chan struct{}), make(chan struct{}), make(chan error)
	slow := &memory{disk: dest.disk, before: func(op, name string) error {
		if op == "remove" && name == monthly.dir()+"/"+manifestName {
			close(removing)
			<-proceed
		}
		return nil
	}}
	m, err := h.try(&memory{disk: dest.disk, after: func(op, name string) error {
		if op == "rename" && strings.HasSuffix(name, inventoryName) {
			go func() {
				_, err := Prune(t.Context(), slow, "db", "", Retention{Last: 1})
				pruned <- err
			}()
			<-removing
		}
		return nil
	}})
	close(proceed)
	if failed := <-pruned; failed != nil || !errors.Is(err, errOvertaken) {
		t.Errorf("the backup ends with %+v, %v; the pruning with %v", m, err, failed)
	}
	if err := h.restore(h.backUp()); err != nil {
		t.Error(err)
	}
}

func TestRemovalCountsWhenTheFileIsGone(t *testing.T) {
	for _, stays := range []string{manifestName, "root.qcow2"} {
		dest := newMemory()
		h := newHistory(t, dest, backuptest.New(1, cluster), false)
		h.Full = true
		file := h.backUp().dir() + "/" + stays
		h.backUp()
		content := dest.files[file]
		dest.after = func(op, name string) error {
			if op == "remove" && name == file {
				dest.files[file] = content
			}
			return nil
		}
		if removed, err := Prune(t.Context(), dest, "db", "", Retention{Last: 1}); len(removed) > 0 || !errors.Is(err, errNotRemoved) {
			t.Errorf("%s stays, and %v count as pruned: %v", stays, removed, err)
		}
	}
}

func TestDeletion(t *testing.T) {
	h, dest, chain := overwritten(t, false)
	h.Origin = "another pair"
	foreign := h.backUp()
	remove := func(id string, dependents bool) ([]string, error) {
		d, err := FindDeletion(t.Context(), dest, "db", Unwanted{ID: id, Dependents: dependents})
		if err != nil {
			return nil, err
		}
		return d.Run(t.Context(), dest)
	}
	if _, err := remove(chain[2].ID, false); !errors.Is(err, ErrNeeded) || len(h.list()) != 6 {
		t.Errorf("without its dependents: %v", err)
	}
	dest.before = func(op, _ string) error { return map[bool]error{true: fs.ErrPermission}[op == "put"] }
	if removed := must(remove(chain[2].ID, true)); !slices.Equal(removed, []string{chain[4].ID, chain[3].ID, chain[2].ID}) {
		t.Errorf("with its dependents: %v", removed)
	}
	dest.before = nil

	planned := must(FindDeletion(t.Context(), dest, "db", Unwanted{ID: chain[1].ID}))
	h.Origin, h.vm.Forgot, h.vm.Early = "", true, 0
	h.vm.Disks[0].Size += cluster
	next := h.backUp()
	if _, err := planned.Run(t.Context(), dest); !errors.Is(err, ErrNeeded) || h.restore(next) != nil {
		t.Errorf("with a new dependent: %v", err)
	}
	if removed := must(remove("", false)); len(removed) != 3 || !slices.Equal(h.restoreAll(), []string{foreign.ID}) {
		t.Errorf("all: %v", removed)
	}
	h.noLeftovers()
}
