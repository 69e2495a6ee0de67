package volume

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

func TestLockedVMLosesNothing(t *testing.T) {
	m, db := restored(t)
	v, ctx := extended(t, m.Session("x")), t.Context()
	set := func(locked bool, notes string) Definition {
		d, err := v.Redefine(ctx, "db", "", func(d Definition) (Definition, error) {
			d.Locked, d.Notes = locked, notes
			return d, nil
		})
		must(t, err)
		return d
	}
	copyOf := func(c *Copy) error {
		return build(ctx, v, c, sourceOf(db, "v", sparse("r", int(db.Disks[0].SizeBytes)), sparse("d", int(db.Disks[1].SizeBytes))))
	}
	locked := set(true, "then")
	for what, err := range map[string]error{
		"deletion":          v.Delete(ctx, "db", ""),
		"a disk's deletion": v.RemoveDisk(ctx, locked, "data"),
		"an import":         v.FillWithImage(ctx, locked, "data", 0, func(context.Context, *DiskIO) error { return nil }),
		"replacement":       copyOf(&Copy{Definition: db, Replaces: db.UUID}),
	} {
		if !errors.Is(err, ErrLocked) {
			t.Errorf("%s: %v", what, err)
		}
	}
	now, err := v.Definition(ctx, "db")
	if err != nil || now.Ready() != nil || len(now.Disks) != 2 || slotVersion(t, v) != NewestVersion {
		t.Fatalf("%+v, %v", now, err)
	}

	twin := &Copy{Definition: locked, Arbiter: func(Definition) ([]byte, error) { return make([]byte, 512), nil }}
	twin.Definition.Name = "twin"
	must(t, copyOf(twin))
	must(t, v.Delete(ctx, "twin", ""))

	set(false, "now")
	back := &Copy{Definition: locked, Replaces: db.UUID}
	if err := copyOf(back); err != nil || back.Definition.Locked || back.Definition.Notes != "now" {
		t.Errorf("after a rollback: %+v, %v", back.Definition, err)
	}
}

func TestNotesAreTextWithALimit(t *testing.T) {
	for notes, want := range map[string]string{
		`\ufeff <b>a</b>\r\n\tЖ\r\n`:            "<b>a</b>\n\tЖ",
		strings.Repeat("ü", vmfield.MaxNotes):   "üü",
		strings.Repeat("a", vmfield.MaxNotes+1): "may have 4096",
		`a\u001b[2J`:                            "without control characters",
	} {
		d, err := ParseDefinition([]byte(`{"name": "db", "memory_mib": 64, "disks": [{"name": "r", "size_bytes": "1M"}], "notes": "` + notes + `"}`))
		must(t, err)
		got := d.Notes
		if err := d.Check(); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%.20q: %.80q", notes, got)
		}
	}
}
