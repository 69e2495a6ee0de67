package nativetest

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// says runs a command line, and expects an exit status and texts in its output or its notes.
func (c *computer) says(status int, line string, want ...string) {
	c.t.Helper()
	got, out, notes := c.run(strings.ReplaceAll(line, "GUEST", pairlab.Guest))
	for _, text := range want {
		if got != status || !strings.Contains(out+notes, text) {
			c.t.Fatalf("duet %s: exit status %d, want %d and %q:\n%s%s", line, got, status, text, out, notes)
		}
	}
}

// addSwap gives the guest a second disk, and has it run on host a again.
func (d *badDay) addSwap() {
	d.c.duet(0, "vm stop "+pairlab.Guest+" --yes")
	awaitOnBoth(d.ctx, d.t, d.Pair, pairlab.Guest, "off")
	d.c.duet(0, "disk create "+pairlab.Guest+" swap 1M")
	check(d.t, d.API("a").Start(d.ctx, pairlab.Guest))
	d.protectedOn("a")
}

// The guest runs on host a, and duet asks host b.
func TestRunningVMIsBackedUpWithoutADisk(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{FreeMiB: 64})
	d.addSwap()
	d.c.says(0, "vm backup GUEST all", ", full, ")
	d.c.says(1, "vm set GUEST no_backup=root,swap", "at least one disk")
	d.c.says(0, "vm set GUEST no_backup=swap", "is changed")
	d.c.says(0, "vm show GUEST", "left out of backups")
	check(t, d.Keep(d.ctx, "while-left-out"))
	d.c.says(0, "vm backup GUEST all", ", full, ", "; left out: disk swap\n")
	d.c.says(0, "vm backup GUEST all", ", incremental, ", "; left out: disk swap\n")
	d.c.says(0, "backup list all --json", `"left_out": [`)
	d.c.says(0, "vm restore GUEST all --name new", "disk swap was left out of the backup, and is EMPTY")
	if !bytes.Contains(onVolume(d.ctx, t, d.Pair, "new"), []byte("while-left-out")) {
		t.Error("the restored VM lacks the guest's write")
	}
	d.c.says(0, "vm snapshot GUEST", "snapshot done")
	d.c.says(0, "vm set GUEST no_backup=", "is changed")
	d.c.says(0, "vm backup GUEST all", ", full, ")
	d.c.says(0, "vm restore GUEST all --name new --replace --yes", "restore done")
	d.c.says(0, "disk export new swap -", strings.Repeat("\x00", 1<<20))
}

// The sector is bad on both disks of a mirror. The guest runs on host a, and duet asks host b.
func TestRunningVMIsBackedUpPastABadSector(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	data := modelguest.Bulk{Count: 1, Size: 64 << 10, Stride: 1 << 20, Seed: 1}
	d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror, FreeMiB: 32, Define: func(def *volume.Definition) {
		def.Disks[0].SizeBytes = data.DiskBytes()
	}})
	check(t, dial(d.ctx, t, d.Dial).expect(data.Write(), "+OK"))
	start, want := data.Request(0)
	const bad = 20 * drive.SectorSize
	var first uint64
	check(t, d.OnVolume(d.ctx, func(v *volume.Volume) error {
		list, err := v.Extents(d.ctx, pairlab.Guest, "root")
		if err == nil {
			first = list[0].FirstLBA * drive.SectorSize
		}
		return err
	}))
	d.await("the write on the volume", func() (bool, any) { return bytes.Contains(onVolume(d.ctx, t, d.Pair, pairlab.Guest), want), nil })
	for _, host := range pairlab.Names {
		d.Disks(host)[0].Spoil(daemon.MirrorDataOffset + int64(first+start+bad))
	}
	sector := stream.Gap{Disk: "root", Offset: start + bad, Bytes: drive.SectorSize}.String()
	d.c.says(1, "vm backup GUEST all", sector, "--skip-unreadable")
	gap := "UNREADABLE, and replaced by zeros: " + sector
	d.c.says(0, "vm backup GUEST all --skip-unreadable", gap)
	d.c.says(0, "vm backup GUEST all", ", incremental, ", gap)
	d.c.says(0, "backup list all", gap)
	d.c.says(0, "vm restore GUEST all --name new", gap)
	want = bytes.Clone(want)
	clear(want[bad:][:drive.SectorSize])
	if !bytes.HasPrefix(onVolume(d.ctx, t, d.Pair, "new")[start:], want) {
		t.Error("the restored disk differs elsewhere than in the bad sector")
	}
}

func TestReleasedProgramsAndALeftOutDisk(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{FreeMiB: 32})
	d.addSwap()
	d.c.says(0, "vm set GUEST no_backup=swap", "is changed")
	d.c.says(0, "vm backup GUEST new", "left out")
	d.c.program = releasedProgram(t, "duet")
	d.c.says(0, "vm backup GUEST old", "backup done")
	for _, folder := range []string{"new", "old"} {
		d.c.says(0, "vm restore GUEST "+folder+" --name "+folder, "disk swap was left out of the backup, and is EMPTY")
	}

	m := startMixed(t, 1, "a")
	for c, want := range map[*api.Client]string{m.a: "no_backup", m.b: "update that host first"} {
		from, err := backup.Open(m.ctx, backup.Folder(filepath.Join(d.c.dir, "new")), pairlab.Guest, "", nil)
		check(t, err)
		defer from.Close()
		_, err = c.WriteVM(m.ctx, "copy", false, from)
		t.Log(err)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a restore on a pair with 0.3.0: %v", err)
		}
	}
}
