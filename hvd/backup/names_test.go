package backup

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/internal/backuptest"
)

func (h *history) backUpAs(dest Destination, name string) *Manifest {
	h.t.Helper()
	h.vm.VM, h.UUID = name, h.vm.UUID
	m, err := Write(h.t.Context(), dest, name, h.vm.Open, h.Options)
	if err != nil {
		h.t.Fatal(err)
	}
	return m
}

// restoresAs wants a restore of the newest backup under a name to bring the VM's last state.
func (h *history) restoresAs(vm string) {
	h.t.Helper()
	ctx := h.t.Context()
	name, id, err := Wanted{UUID: h.vm.UUID, Replaces: true}.Locate(ctx, h.dest, vm, "", "")
	if err == nil {
		err = h.vm.Last.Equal(ctx, must(Open(ctx, h.dest, name, id, nil)))
	}
	if err != nil {
		h.t.Errorf("as %s: %v", vm, err)
	}
}

func TestBackupsFollowARename(t *testing.T) {
	ctx := t.Context()
	h, dest, chain := threeBackups(t, false)
	names := func(vm string) (list []string) {
		for _, b := range must(List(ctx, dest, vm)) {
			list = append(list, b.API().VM+" in "+b.VM)
		}
		return slices.Compact(list)
	}
	// A deleted VM had the new name before, and a new one takes the old name.
	deleted, created := newHistory(t, dest, backuptest.New(2, cluster), false), newHistory(t, dest, backuptest.New(3, cluster), false)
	deleted.vm.UUID, created.vm.UUID = strings.Repeat("a", 36), strings.Repeat("b", 36)
	deleted.backUpAs(dest, "orders")

	h.restoresAs("orders")
	mixed := dest.clone()
	created.backUpAs(mixed, "db")
	if _, err := FindDeletion(ctx, mixed, "db", Unwanted{}); !errors.Is(err, ErrAmbiguous) {
		t.Errorf("deleting all under a name that two VMs had: %v", err)
	}
	if m := h.backUpAs(dest, "orders"); m.Parent() != chain[2].ID || m.API().VM != "orders" {
		t.Errorf("the next backup builds on %v", m.Chain)
	}
	h.restoresAs("orders")
	if got := names("db"); !slices.Equal(got, []string{"orders in db"}) {
		t.Errorf("the old name finds %q", got)
	}

	// Neither takes the other's running backup for a leftover.
	h.backUpAs(&memory{disk: dest.disk, after: func(op, name string) error {
		if op == "rename" && strings.HasSuffix(name, inventoryName) {
			created.backUpAs(dest, "db")
		}
		return nil
	}}, "orders")
	created.restoresAs("db")
	if db, orders := names("db"), names("orders"); !slices.Equal(db, []string{"db in db"}) || !slices.Equal(orders, []string{"orders in orders", "orders in db"}) {
		t.Errorf("the names find %q and %q", db, orders)
	}

	h.Full = true
	h.backUpAs(dest, "orders")
	if removed := must(Prune(ctx, dest, "db", "", Retention{Last: 1})); len(removed) > 0 {
		t.Errorf("the rule for the old name has pruned %v", removed)
	}
	removed := must(Prune(ctx, dest, "orders", "", Retention{Last: 1}))
	if r, err := Verify(ctx, dest, "orders", "", nil); len(removed) != 5 || err != nil || r.Backups != 2 {
		t.Errorf("%v are pruned, and %d verified: %v", removed, r.Backups, err)
	}
	if _, err := Open(ctx, dest, "web", must(List(ctx, dest, "db"))[0].ID, nil); !errors.Is(err, ErrNotFound) {
		t.Errorf("under a third name: %v", err)
	}
}

// A test restore on another pair keeps the UUID, and is backed up to the same folder.
func TestCopyOnAnotherPairIsNoRename(t *testing.T) {
	dest := newMemory()
	h := newHistory(t, dest, backuptest.New(1, cluster), false)
	h.Pair = "a b"
	h.backUpAs(dest, "db")
	h.Pair = "c d"
	if m := h.backUpAs(dest, "test"); m.VM != "test" {
		t.Errorf("it is stored in %s", m.VM)
	}
}
