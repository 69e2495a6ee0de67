package volume

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
)

// changeCD commits a disc with a text, of which the upload has only so many bytes.
func changeCD(t *testing.T, v *Volume, def Definition, text string, arrive int) error {
	ctx, goal := t.Context(), CDChange{VM: def, Bytes: uint64(len(text))}
	d, err := v.Reserve(ctx, NewDraft("a", "import", def.Name), goal)
	if err != nil {
		return err
	}
	if must(t, d.Zero(ctx, v.b, nil)); text != "" {
		err = d.FillCD(ctx, v.b, strings.NewReader(text[:arrive]), int64(len(text)), nil)
	}
	if err != nil {
		must(t, dropDraft(ctx, v, d))
		return err
	}
	return v.Commit(ctx, d, goal)
}

func TestCDChanges(t *testing.T) {
	b, shares := shared(t)
	v, ctx, def := extended(t, b), t.Context(), shares[0].Definition
	room := free(t, v)
	has := func(cd, former string) Share {
		t.Helper()
		s, err := v.ShareOf(ctx, "db")
		must(t, err)
		for want, area := range map[*string][]Extent{&cd: s.CD, &former: s.FormerCD} {
			got := make([]byte, SectorSize)
			if d, err := OpenExtents(b, area); err == nil {
				must(t, d.Read(ctx, 0, got))
			}
			if got := string(bytes.TrimRight(got, "\x00")); got != *want {
				t.Errorf("a disc has %q, want %q", got, *want)
			}
		}
		if i, name := s.Definition.Drive(); i != 1 || name != "cd" {
			t.Errorf("the drive is disk %d, %s", i, name)
		}
		return s
	}
	freeFormer := func() {
		c, err := v.Contents(ctx)
		must(t, err)
		if len(c.Drafts) != 1 || c.Drafts[0].FormerCDOf() != def.UUID {
			t.Fatalf("drafts: %+v", c.Drafts)
		}
		must(t, dropDraft(ctx, v, c.Drafts[0]))
	}

	must(t, changeCD(t, v, def, "first", 5))
	if err := changeCD(t, v, def, "broken", 3); !errors.Is(err, ErrImage) {
		t.Errorf("half an image: %v", err)
	}
	has("first", "")
	must(t, changeCD(t, v, def, "second", 6))
	if s := has("second", "first"); !s.Extends(shares[0]) {
		t.Error("a process can't follow the change")
	}
	if err := changeCD(t, v, def, "third", 5); !errors.Is(err, ErrDrafted) {
		t.Errorf("a change before the former disc is freed: %v", err)
	}
	freeFormer()
	must(t, changeCD(t, v, def, "", 0))
	has("", "second")
	freeFormer()
	if s := has("", ""); !slices.Equal(s.Definition.Disks, def.Disks) || free(t, v) != room {
		t.Errorf("after the eject: %+v, and %d of %d are free", s.Definition.Disks, free(t, v), room)
	}

	// The disk behind the drive has to keep its index.
	must(t, changeCD(t, v, def, "fourth", 6))
	must(t, v.AddDisk(ctx, def, DiskDef{Name: "data", SizeBytes: 1 << 20}))
	must(t, v.setState(ctx, def, "data", ""))
	must(t, changeCD(t, v, def, "", 0))
	if d := has("", "fourth").Definition; d.Disc() != "" || d.find("data") != 2 || d.Version() != NewestVersion {
		t.Errorf("after the eject: %+v", d)
	}
	freeFormer()
	must(t, changeCD(t, v, def, "fifth", 5))
	if d := has("fifth", "").Definition; d.Disc() != "cd" {
		t.Errorf("after the insert: %+v", d)
	}
}

func TestCDChangeRespectsTheLockAndPendingDeletions(t *testing.T) {
	b, shares := shared(t)
	v, ctx, def := extended(t, b), t.Context(), shares[0].Definition
	set := func(change func(d *Definition)) {
		t.Helper()
		_, err := v.changePending(ctx, def, func(d *Definition, _ []Definition) error {
			change(d)
			return nil
		})
		must(t, err)
	}
	must(t, v.AddDisk(ctx, def, DiskDef{Name: "data", SizeBytes: 1 << 20}))
	must(t, v.setState(ctx, def, "data", ""))
	set(func(d *Definition) { d.CD, d.Locked = "data", true })
	if err := changeCD(t, v, def, "", 0); !errors.Is(err, ErrLocked) {
		t.Fatalf("the ejection of a locked VM's data: %v", err)
	}

	set(func(d *Definition) { d.Locked, d.Pending = false, &Pending{Delete: []string{"data"}} })
	doomed, err := v.Definition(ctx, def.Name)
	must(t, err)
	err = v.FillWithImage(ctx, doomed, "data", 0, func(context.Context, *DiskIO) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "withdraw db disks.data") {
		t.Errorf("an import onto a disk that the next start deletes: %v", err)
	}
	must(t, changeCD(t, v, def, "new", 3))
	if now, err := v.Definition(ctx, def.Name); err != nil || now.Pending != nil {
		t.Errorf("the next start deletes the new disc: %+v, %v", now.Pending, err)
	}
}
