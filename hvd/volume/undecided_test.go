package volume

import (
	"strings"
	"testing"
)

func TestOldDefinitionsStayUndecidedUntilTheOwnerDecides(t *testing.T) {
	ctx := t.Context()
	v := open(t, newMemory(t, 512).Session("a"))
	create := func(name string) {
		_, err := v.create(ctx, vm(name, 1))
		must(t, err)
	}
	change := func(name string, f func(*Definition)) {
		_, err := v.Redefine(ctx, name, "", func(d Definition) (Definition, error) { f(&d); return d, nil })
		must(t, err)
	}
	asReleased := func() { // both releases leave the header empty from byte 32 on
		for _, at := range slotAt {
			head := make([]byte, recordLen)
			must(t, v.b.Read(ctx, v.lba(at), head))
			clear(head[32:])
			seal(head)
			must(t, v.b.Write(ctx, v.lba(at), head))
		}
	}
	undecided := func(want string, version uint32) {
		t.Helper()
		all, err := v.Definitions(ctx)
		must(t, err)
		var names []string
		for _, d := range all {
			if d.RouterUndecided {
				names = append(names, d.Name)
			}
		}
		if got := strings.Join(names, " "); got != want || slotVersion(t, v) != version {
			t.Errorf("undecided: %q in version %d, want %q in %d", got, slotVersion(t, v), want, version)
		}
	}
	create("bridge")
	create("db")
	undecided("", 1)
	asReleased()
	undecided("bridge db", 1)
	create("new")
	change("db", func(d *Definition) { d.RouterUndecided = false })
	undecided("bridge", 1)
	change("bridge", func(d *Definition) { d.UpPort = 22 })
	undecided("bridge", 2)
	asReleased()
	undecided("", 2)
}
