package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

// threeDisks is a host with the stopped VM web, whose disks are filled with their first letters.
type threeDisks struct {
	*host
	t   *testing.T
	v   *volume.Volume
	c   *api.Client
	bad atomic.Pointer[volume.Extent] // blocks that can't be read
}

func startThreeDisks(t *testing.T) *threeDisks {
	h := &threeDisks{host: single(t, "a"), t: t}
	h.v, _ = h.used(t)
	def := definition("web", 64)
	def.Disks = append(def.Disks, volume.DiskDef{Name: "swap", SizeBytes: 2 << 20, SectorBytes: 4096}, volume.DiskDef{Name: "data", SizeBytes: 1 << 20})
	succeeds(t, errOf(define.Create(deadline(t), h.v, def)))
	h.fill("rsd")
	h.bad.Store(&volume.Extent{})
	h.fault = func(op volume.Op, lba uint64, blocks int) (f volume.Fault) {
		if bad := h.bad.Load(); op == volume.OpRead && lba < bad.FirstLBA+bad.Blocks && bad.FirstLBA < lba+uint64(blocks) {
			f.Err = iscsi.ErrMedium
		}
		return f
	}
	h.c = h.serving(t)
	return h
}

func (h *threeDisks) fill(letters string) {
	ctx := deadline(h.t)
	def, err := h.v.Definition(ctx, "web")
	succeeds(h.t, err)
	for i, k := range def.Disks {
		succeeds(h.t, h.v.Fill(ctx, def, k.Name, k.State, func(ctx context.Context, d *volume.DiskIO) error {
			return d.Persist(ctx, 0, bytes.Repeat([]byte{letters[i]}, int(k.SizeBytes)))
		}))
	}
}

// spoil makes sectors of a disk of web unreadable.
func (h *threeDisks) spoil(disk string, first, n uint64) {
	list, err := h.v.Extents(deadline(h.t), "web", disk)
	succeeds(h.t, err)
	h.bad.Store(&volume.Extent{FirstLBA: list[0].FirstLBA + first, Blocks: n})
}

// has compares a VM's disks: their names, sizes in MiB, sectors, and bytes without repetitions.
func (h *threeDisks) has(vm, want string) {
	h.t.Helper()
	share, err := h.v.ShareOf(deadline(h.t), vm)
	succeeds(h.t, err)
	disks, _, err := share.Open(h.v.Blocks())
	succeeds(h.t, err)
	var got []string
	for i, k := range share.Definition.Disks {
		p := make([]byte, k.SizeBytes)
		succeeds(h.t, disks[i].Read(deadline(h.t), 0, p))
		got = append(got, fmt.Sprintf("%s %d %d %.9s", k.Name, len(p)>>20, k.SectorBytes, bytes.ReplaceAll(slices.Compact(p), []byte{0}, []byte("_"))))
	}
	if strings.Join(got, ", ") != want {
		h.t.Errorf("VM %s has %q, want %s", vm, got, want)
	}
}

func (h *threeDisks) leaveOut(names string) error {
	return errOf(h.c.Redefine(deadline(h.t), "web", []byte(`{"no_backup": [`+names+`]}`)))
}

func (h *threeDisks) idle() {
	h.eventually(h.t, "no job runs", func() bool {
		list, err := h.c.Jobs(deadline(h.t))
		return err == nil && !slices.ContainsFunc(list, func(j api.Job) bool { return j.State == api.JobRunning })
	})
}

func says(t *testing.T, j api.Job, want string) {
	t.Helper()
	if !strings.Contains(j.Text, want) {
		t.Errorf("the %s job says %q, want %q", j.Kind, j.Text, want)
	}
}

func TestLeftOutDiskIsRestoredEmptyOrKept(t *testing.T) {
	t.Parallel()
	h, ctx, folder := startThreeDisks(t), deadline(t), backup.Folder(t.TempDir())
	succeeds(t, h.leaveOut(`" Swap", "swap"`))
	h.spoil("swap", 0, 4096)
	m, err := backup.Write(ctx, folder, "web", func(ctx context.Context, mark string) (stream.Source, error) {
		return h.c.ReadVM(ctx, "web", mark, 0)
	}, backup.Options{})
	succeeds(t, err)
	if text, _ := json.Marshal(m.API()); m.ReadBytes != 2<<20 || !bytes.Contains(text, []byte(`"left_out":["swap"]`)) {
		t.Errorf("%d bytes were read for %s", m.ReadBytes, text)
	}
	h.bad.Store(&volume.Extent{})
	h.idle()
	restore := func(name string, replace bool) api.Job {
		from, err := backup.Open(ctx, folder, "web", m.ID, nil)
		succeeds(t, err)
		defer from.Close()
		j, err := h.c.WriteVM(ctx, name, replace, from)
		succeeds(t, err)
		return j
	}
	says(t, restore("new", false), "disk swap was left out of the backup, and is EMPTY")
	h.has("new", "root 1 0 r, swap 2 4096 _, data 1 0 d")
	says(t, restore("db", true), "disk swap was left out of the backup, and is EMPTY")
	h.has("db", "root 1 0 r, swap 2 4096 _, data 1 0 d")

	succeeds(t, errOf(h.c.GrowDisk(ctx, "web", "swap", 3<<20)))
	h.ready(t, h.c, "web", "swap")
	h.idle()
	h.fill("RSD")
	room := freeBytes(t, h.v)
	says(t, restore("web", true), "disk swap was left out of the backup, and keeps its present content")
	h.has("web", "root 1 0 r, swap 3 4096 S, data 1 0 d")
	if got := freeBytes(t, h.v); got != room {
		t.Errorf("%d bytes are free, and %d were", got, room)
	}

	done := h.ended(t, h.c, api.JobDone)
	done(h.c.TakeSnapshot(ctx, "web", api.SnapshotRequest{Name: "s"}))
	h.fill("xxx")
	done(h.c.RollBack(ctx, "web", "s"))
	h.has("web", "root 1 0 r, swap 3 4096 S, data 1 0 d")
}

func TestReplaceSparesALeftOutDiskThatTheBackupDoesNotKnow(t *testing.T) {
	t.Parallel()
	h, ctx := startThreeDisks(t), deadline(t)
	succeeds(t, h.leaveOut(`"data"`))
	from, err := h.c.ReadVM(ctx, "db", "", 0)
	succeeds(t, err)
	defer from.Close()
	j, err := h.c.WriteVM(ctx, "web", true, from)
	succeeds(t, err)
	says(t, j, "disk data isn't in the saved state, and is kept as it is")
	h.has("web", "root 1 0 one_, swap 2 4096 s, data 1 0 d")
	if def, err := h.v.Definition(ctx, "web"); err != nil || !slices.Equal(def.NoBackup, []string{"data"}) {
		t.Errorf("backups leave out %q, %v", def.NoBackup, err)
	}
}

func TestBackupsKeepOneDisk(t *testing.T) {
	t.Parallel()
	h, ctx := startThreeDisks(t), deadline(t)
	refusedAs(t, "all disks", h.leaveOut(`"root", "swap", "data"`), api.ReasonInvalid)
	refusedAs(t, "no such disk", h.leaveOut(`"tmp"`), api.ReasonInvalid)
	succeeds(t, h.leaveOut(`"swap", "data"`))
	refusedAs(t, "deleting the last one", h.c.DeleteDisk(ctx, "web", "root"), api.ReasonInvalid)
	succeeds(t, h.c.DeleteDisk(ctx, "web", "swap"))
	if vm, err := h.c.VM(ctx, "web"); err != nil || vm.NoBackup == nil || !slices.Equal(*vm.NoBackup, []string{"data"}) {
		t.Errorf("after a left-out disk is deleted: %+v, %v", vm, err)
	}
}

func TestSnapshotKeepsItsGap(t *testing.T) {
	tier.In(t, "slow")
	t.Parallel()
	h, ctx := startThreeDisks(t), deadline(t)
	h.spoil("data", 1000, 1)
	says(t, h.ended(t, h.c, api.JobFailed)(h.c.TakeSnapshot(ctx, "web", api.SnapshotRequest{})), "sector 1000 of disk data")
	const gap = "UNREADABLE, and replaced by zeros: sector 1000 of disk data"
	done := h.ended(t, h.c, api.JobDone)
	says(t, done(h.c.TakeSnapshot(ctx, "web", api.SnapshotRequest{Name: "s", SkipUnreadable: true})), gap)
	if list, err := h.c.Snapshots(ctx, "web"); err != nil || len(list) != 1 || list[0].Lacks() != "; "+gap {
		t.Errorf("snapshots %+v: %v", list, err)
	}
	says(t, done(h.c.RollBack(ctx, "web", "s")), gap)
	h.has("web", "root 1 0 r, swap 2 4096 s, data 1 0 d_d")
}

func TestCloneNamesItsGap(t *testing.T) {
	tier.In(t, "slow")
	t.Parallel()
	h := startThreeDisks(t)
	h.spoil("root", 7, 2)
	j := h.ended(t, h.c, api.JobDone)(h.c.CloneVM(deadline(t), "web", api.CloneRequest{Name: "copy", SkipUnreadable: true}))
	says(t, j, "replaced by zeros: sectors 7 to 8 of disk root")
	h.has("copy", "root 1 0 r_r, swap 2 4096 s, data 1 0 d")
}
