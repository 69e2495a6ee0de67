package volume

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/nocloud"
)

const pendingMAC = "02:00:00:00:00:77"

func editing(edit func(*Definition)) func(Definition) (Definition, error) {
	return func(d Definition) (Definition, error) {
		d.MoreNICs = slices.Clone(d.MoreNICs)
		edit(&d)
		return d, nil
	}
}

func errorOf[T any](_ T, err error) error { return err }

// withPending returns a volume whose VM db is to get more memory, a card and a disk, and to lose
// the disk data.
func withPending(t *testing.T) (*Memory, *Volume, Definition) {
	m, db := restored(t)
	v, ctx := extended(t, m.Session("x")), t.Context()
	must(t, errorOf(v.Stage(ctx, db, editing(func(d *Definition) {
		d.MemoryMiB, d.MoreNICs, d.Disks[0].Bus = 1024, []NICDef{{MAC: pendingMAC}}, BusSATA
	}))))
	must(t, build(ctx, v, PendingDisk{db, DiskDef{Name: "logs", SizeBytes: 1 << 20}}, nil))
	must(t, errorOf(v.StageDeletion(ctx, db, "data")))
	db, err := v.Definition(ctx, "db")
	must(t, err)
	return m, v, db
}

func TestPendingChangesApplyWholeOrNotAtAll(t *testing.T) {
	m, v, db := withPending(t)
	ctx, next := t.Context(), db.Next()
	if db.MemoryMiB != 512 || db.find("data") < 0 || db.find("logs") >= 0 || db.ReservedMiB() != 1024 || slotVersion(t, v) != NewestVersion {
		t.Fatalf("before the start: %+v", db)
	}
	if next.MemoryMiB != 1024 || !next.hasMAC(pendingMAC) || next.Bus("root") != BusSATA || next.find("data") >= 0 || next.find("logs") != 1 {
		t.Fatalf("after it: %+v", next)
	}
	before := describe(t, v)
	deaths(t, m, func(v *Volume) error { return errorOf(v.ApplyPending(ctx, db, NewDraft("a", "apply", "db"))) }, func(n int, done bool, v *Volume) {
		now, err := v.Definition(ctx, "db")
		must(t, err)
		if reflect.DeepEqual(now, db) && !done && reflect.DeepEqual(describe(t, v), before) {
			must(t, errorOf(v.ApplyPending(ctx, db, NewDraft("b", "apply", "db"))))
			now, err = v.Definition(ctx, "db")
		}
		c, _ := v.Contents(ctx)
		if err != nil || !reflect.DeepEqual(now, next) || len(c.Drafts) != 1 || c.Drafts[0].Extents["data"] == nil {
			t.Fatalf("after a death at write %d: %+v, drafts %+v, %v", n, now, c.Drafts, err)
		}
		logs, err := v.OpenAnyDisk(ctx, "db", "logs")
		must(t, err)
		p := bytes.Repeat([]byte{1}, 1<<20)
		if must(t, logs.Read(ctx, 0, p)); !isZero(p) {
			t.Fatal("the new disk has former data")
		}
	})
}

func TestNothingInvalidatesPendingChanges(t *testing.T) {
	_, v, db := withPending(t)
	ctx := t.Context()
	atOnce := func(edit func(*Definition)) error { return errorOf(v.Redefine(ctx, "db", "", editing(edit))) }
	must(t, errorOf(v.Stage(ctx, db, editing(func(d *Definition) { d.Boot, d.CPUs = "", 2 }))))
	must(t, errorOf(v.StageDeletion(ctx, db, "logs")))
	web := vm("web", 1)
	web.MAC = pendingMAC
	before, err := v.Definition(ctx, "db")
	must(t, err)
	for what, c := range map[string][2]error{
		"a new VM's MAC":        {errorOf(v.Create(ctx, web, nil)), ErrExists},
		"a CD without a drive":  {atOnce(func(d *Definition) { d.CD = "root" }), ErrInvalid},
		"output for lockstep":   {atOnce(func(d *Definition) { d.Output = OutputReceived }), ErrInvalid},
		"the lock":              {atOnce(func(d *Definition) { d.Locked = true }), ErrInvalid},
		"the last disk":         {v.RemoveDisk(ctx, db, "root"), ErrInvalid},
		"the last disk, later":  {errorOf(v.StageDeletion(ctx, db, "root")), ErrInvalid},
		"a growth":              {build(ctx, v, Growth{db, "data", 4 << 20}, nil), ErrInvalid},
		"a name in use":         {build(ctx, v, PendingDisk{db, DiskDef{Name: "data", SizeBytes: 1 << 20}}, nil), ErrExists},
		"too large a disk":      {build(ctx, v, PendingDisk{db, DiskDef{Name: "big", SizeBytes: 1 << 40}}, nil), ErrFull},
		"too little memory":     {errorOf(v.Stage(ctx, db, editing(func(d *Definition) { d.MemoryMiB = 1 }))), ErrInvalid},
		"an unknown withdrawal": {errorOf(v.Withdraw(ctx, db, "memory_mib", "mtu")), ErrNotFound},
	} {
		if !errors.Is(c[0], c[1]) {
			t.Errorf("%s: %v, want %v", what, c[0], c[1])
		}
	}
	if now, err := v.Definition(ctx, "db"); err != nil || !reflect.DeepEqual(now, before) {
		t.Errorf("after the refusals: %+v, %v", now, err)
	}
}

func TestPendingChangesFollowOtherChanges(t *testing.T) {
	v, ctx := extended(t, newMemory(t, 512).Session("a")), t.Context()
	db := vm("db", 1)
	db.MoreNICs = []NICDef{{MAC: pendingMAC}}
	db, err := v.Create(ctx, db, func(Definition) ([]byte, error) { return make([]byte, 512), nil })
	must(t, err)
	room := free(t, v)
	db, err = v.Stage(ctx, db, editing(func(d *Definition) {
		d.MemoryMiB, d.MTU, d.Notes, d.CloudInit = 1024, 9000, "at once", &nocloud.Config{Hostname: "db"}
		d.MoreNICs = append(d.MoreNICs, NICDef{VLAN: 30})
	}))
	if err != nil || db.Notes != "at once" || db.CloudInit != nil || free(t, v) != room-extrasSize {
		t.Fatalf("%+v, %v", db, err)
	}
	must(t, build(ctx, v, PendingDisk{db, DiskDef{Name: "logs", SizeBytes: 1 << 20}}, nil))
	if err := v.AddDisk(ctx, db, DiskDef{Name: "logs", SizeBytes: 1 << 20}); !errors.Is(err, ErrInvalid) {
		t.Errorf("a disk with a pending one's name: %v", err)
	}
	must(t, errorOf(v.Redefine(ctx, "db", "", editing(func(d *Definition) { d.MemoryMiB, d.MoreNICs[0].Disconnected = 768, true }))))
	db, err = v.Withdraw(ctx, db, "mtu")
	next := db.Next()
	if err != nil || next.MemoryMiB != 768 || next.MTU != 0 || len(next.MoreNICs) != 2 || !next.MoreNICs[0].Disconnected || next.CloudInit.Hostname != "db" {
		t.Errorf("%+v, %v", next, err)
	}
	if db, err = v.Withdraw(ctx, db); err != nil || db.Pending != nil || free(t, v) != room {
		t.Errorf("after withdrawing all: %+v, %v", db, err)
	}
}
