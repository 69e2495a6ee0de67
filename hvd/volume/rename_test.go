package volume

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// ordered is a volume on which app starts after db and web, and web after db. db and app also wait
// for VMs that were deleted.
func ordered(t *testing.T) *Memory {
	m := newMemory(t, 512)
	v := open(t, m.Session("a"))
	for _, order := range []string{"gone", "lost", "db gone", "web db", "app db web lost"} {
		names := strings.Fields(order)
		d := vm(names[0], 2)
		if d.Boot = BootFirmware; len(names) > 1 {
			d.Start = &Start{After: names[1:], Delay: "5s"}
		}
		_, err := v.create(t.Context(), d)
		must(t, err)
	}
	must(t, errors.Join(v.Delete(t.Context(), "gone", ""), v.Delete(t.Context(), "lost", "")))
	return m
}

func definitionsOf(t *testing.T, v *Volume) []Definition {
	t.Helper()
	list, err := v.Definitions(t.Context())
	must(t, err)
	slices.SortFunc(list, func(a, b Definition) int { return a.Slot - b.Slot })
	return list
}

func TestRename(t *testing.T) {
	ctx, v := t.Context(), open(t, ordered(t).Session("a"))
	want := definitionsOf(t, v)
	before, err := v.ShareOf(ctx, "db")
	must(t, err)
	for _, c := range [][3]string{
		{"db", "web", `name web is taken`},
		{"db", "", "name: expected 1 to 32"},
		{"db", "DB 2", "name: expected 1 to 32"},
		{"db", "gone", "can't start after itself"},
		{"app", "gone", "none would start first"},
		{"none", "other", `VM "none"`},
	} {
		if err := v.Rename(ctx, c[0], "", c[1]); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%q: %v", c, err)
		}
	}
	if err := v.Rename(ctx, "db", want[1].UUID, "other"); !errors.Is(err, ErrNotFound) {
		t.Errorf("another VM of that name: %v", err)
	}
	must(t, v.Rename(ctx, "db", want[0].UUID, "lost"))
	want[0].Name, want[1].Start.After, want[2].Start.After = "lost", []string{"lost"}, []string{"lost", "web"}
	if got := definitionsOf(t, v); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	before.Definition = want[0]
	if after, err := v.ShareOf(ctx, "lost"); err != nil || !reflect.DeepEqual(after, before) {
		t.Errorf("its disks and variables were at %+v, and are at %+v, %v", before, after, err)
	}
	table, err := readTable(ctx, v.b)
	must(t, err)
	if slices.ContainsFunc(table.parts[:], func(p partition) bool { return strings.HasPrefix(p.name, "duet:db:") }) {
		t.Error("a partition has the old name")
	}
}

// TestRenameCrash cuts the power at each write: all definitions are the old ones, or all the new.
func TestRenameCrash(t *testing.T) {
	base := ordered(t)
	whole := open(t, base.clone().Session("a"))
	old := definitionsOf(t, whole)
	must(t, whole.Rename(t.Context(), "db", "", "sql"))
	renamed := definitionsOf(t, whole)
	for n, err := 1, errPowerCut; err != nil; n++ {
		for _, cached := range []bool{false, true} {
			m := base.clone()
			s := m.Session("a")
			v := open(t, s)
			crashAt(s, n, true)
			if err = v.Rename(t.Context(), "db", "", "sql"); err != nil && !errors.Is(err, errPowerCut) {
				t.Fatal(err)
			}
			m.Crash(func(uint64) bool { return cached })
			v = open(t, m.Session("b"))
			got := definitionsOf(t, v)
			_, lost := v.ShareOf(t.Context(), got[0].Name)
			if lost != nil || !reflect.DeepEqual(got, renamed) && (err == nil || !reflect.DeepEqual(got, old)) {
				t.Fatalf("power cut at write %d: %v, %v, %+v", n, err, lost, got)
			}
		}
	}
}
