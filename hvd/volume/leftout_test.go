package volume

import (
	"testing"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// Release 0.3.0 tells its user to update when it meets version 8. In a lower one, it would take
// the unknown fields for invalid definitions.
func TestVersionEightOnlyWhileItIsNeeded(t *testing.T) {
	m, db := restored(t)
	v, ctx := extended(t, m.Session("x")), t.Context()
	expect := func(after string, want uint32) {
		t.Helper()
		if got := slotVersion(t, v); got != want {
			t.Errorf("version %d after %s, want %d", got, after, want)
		}
	}
	before := slotVersion(t, v)
	_, err := v.Redefine(ctx, "db", "", func(d Definition) (Definition, error) {
		d.NoBackup = []string{"data"}
		return d, nil
	})
	must(t, err)
	expect("no_backup", 8)
	must(t, v.RemoveDisk(ctx, db, "data"))
	expect("the deletion of that disk", before)
	for _, bus := range []struct {
		vm, disk string
		want     uint32
	}{{BusSATA, "", 8}, {BusSATA, BusVirtio, 8}, {"", BusSATA, 8}, {BusVirtio, BusVirtio, before}} {
		_, err := v.Redefine(ctx, "db", "", func(d Definition) (Definition, error) {
			d.DiskBus, d.Disks[0].Bus = bus.vm, bus.disk
			return d, nil
		})
		must(t, err)
		expect("disk_bus="+bus.vm+" bus="+bus.disk, bus.want)
	}
	db.Disks = db.Disks[:1]
	x := &Snapshot{Name: "s", Gaps: []stream.Gap{{Disk: db.Disks[0].Name, Bytes: 512}}}
	must(t, build(ctx, v, &Copy{Definition: db, Snapshot: x}, sourceOf(db, "v", sparse("r", 1<<20))))
	expect("a snapshot with a gap", 8)
}
