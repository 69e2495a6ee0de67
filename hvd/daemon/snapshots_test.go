package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

// firstDiskLBA is the first block behind the volume's metadata.
const firstDiskLBA = 17 << 20 / 512

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func refusedAs(t *testing.T, what string, err error, reason api.Reason) {
	t.Helper()
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Reason != reason || strings.Contains(e.Line, "\n") {
		t.Errorf("%s: %#v, want reason %s", what, err, reason)
	}
}

func errOf[T any](_ T, err error) error { return err }

// single is a host without a partner, whose VMs are stopped.
func single(t *testing.T, name string) *host {
	t.Helper()
	h := newHost(t, `{"name": "`+name+`", "token": "s3cret", "volume": {"portal": "192.0.2.1", "target": "iqn.2026-01.example:duet", "lun": 0}}`)
	h.opt.Command = func(c Child) (string, []string) { return os.Args[0], []string{"fake-vm", c.Name, c.RunDir, "scripted"} }
	return h
}

func (h *host) serving(t *testing.T) *api.Client {
	t.Helper()
	h.start(t)
	c := h.client(t, "s3cret")
	h.eventually(t, "the volume is there", func() bool { s, err := c.Host(deadline(t)); return err == nil && s.Volume == "ok" })
	return c
}

// used formats a volume whose free space holds former data, with VM db, which has firmware.
func (h *host) used(t *testing.T) (*volume.Volume, volume.Definition) {
	t.Helper()
	v, ctx := h.format(t), deadline(t)
	h.join(t)
	for mib := range uint64(40) {
		succeeds(t, v.Blocks().Write(ctx, firstDiskLBA+mib*2048+1024, bytes.Repeat([]byte("secret! "), 64)))
	}
	def := definition("db", 64)
	def.Boot = volume.BootFirmware
	def, err := define.Create(ctx, v, def)
	succeeds(t, err)
	store(t, v, "db", "one")
	return v, def
}

// store gives a VM's disk and firmware variables a text, and holds returns both.
func store(t *testing.T, v *volume.Volume, vm, text string) {
	t.Helper()
	ctx := deadline(t)
	def, err := v.Definition(ctx, vm)
	succeeds(t, err)
	d, err := v.OpenAnyDisk(ctx, vm, "root")
	succeeds(t, err)
	succeeds(t, errOf(volume.CopyStream(ctx, d, strings.NewReader(text), nil)))
	if def.Ready() != nil {
		succeeds(t, v.Fill(ctx, def, "root", volume.DiskNew, func(context.Context, *volume.DiskIO) error { return nil }))
	}
	x, err := v.OpenExtras(ctx, def)
	succeeds(t, err)
	succeeds(t, x.SaveVariables(ctx, []byte(text)))
}

func holds(t *testing.T, v *volume.Volume, vm, text string) volume.Definition {
	t.Helper()
	ctx := deadline(t)
	share, err := v.ShareOf(ctx, vm)
	succeeds(t, err)
	disks, x, err := share.Open(v.Blocks())
	succeeds(t, err)
	variables, err := x.Variables(ctx)
	p := make([]byte, disks[0].Sectors()*volume.SectorSize)
	succeeds(t, errors.Join(err, disks[0].Read(ctx, 0, p)))
	if p = bytes.TrimRight(p, "\x00"); string(p) != text || string(variables) != text {
		t.Errorf("VM %s has %.20q (%d bytes) and variables %q, want %q", vm, p, len(p), variables, text)
	}
	return share.Definition
}

// ended returns a function that waits for the end of a job that was just started.
func (h *host) ended(t *testing.T, c *api.Client, state string) func(api.Job, error) api.Job {
	return func(j api.Job, err error) api.Job {
		t.Helper()
		succeeds(t, err)
		h.eventually(t, "the "+j.Kind+" job ends", func() bool {
			list, _ := c.Jobs(deadline(t))
			if i := slices.IndexFunc(list, func(now api.Job) bool { return now.ID == j.ID }); i >= 0 {
				j = list[i]
			}
			return j.State != api.JobRunning
		})
		if j.State != state {
			t.Fatalf("job %+v, want it %s", j, state)
		}
		return j
	}
}

func freeBytes(t *testing.T, v *volume.Volume) uint64 {
	t.Helper()
	h, err := volume.Inspect(deadline(t), v.Blocks())
	succeeds(t, err)
	return h.Free
}

func TestSnapshots(t *testing.T) {
	h := single(t, "a")
	v, db := h.used(t)
	c, ctx := h.serving(t), deadline(t)
	done, room := h.ended(t, c, api.JobDone), freeBytes(t, v)
	done(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{Name: " Before "}))
	store(t, v, "db", "two")
	succeeds(t, errOf(c.Redefine(ctx, "db", []byte(`{"memory_mib": 96}`))))
	done(c.CloneVM(ctx, "db", api.CloneRequest{Name: "now"}))
	done(c.CloneVM(ctx, "db", api.CloneRequest{Name: "then", Snapshot: "before"}))
	for _, d := range []volume.Definition{holds(t, v, "now", "two"), holds(t, v, "then", "one")} {
		if b, err := define.Block(ctx, v, d); err != nil || b.Kind != pair.Free || d.UUID == db.UUID || d.MAC == db.MAC {
			t.Errorf("clone %+v with block %v: %v", d, b, err)
		}
		succeeds(t, c.Delete(ctx, d.Name))
	}

	refusedAs(t, "the same name", errOf(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{Name: "before"})), api.ReasonExists)
	refusedAs(t, "a bad name", errOf(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{Name: "a/b"})), api.ReasonInvalid)
	refusedAs(t, "a clone's name", errOf(c.CloneVM(ctx, "db", api.CloneRequest{Name: "db"})), api.ReasonExists)
	refusedAs(t, "no such snapshot", errOf(c.RollBack(ctx, "db", "after")), api.ReasonNotFound)
	setBlock(t, v, "db", func(b *pair.Block) { b.Kind, b.Owner = pair.Solo, 7 })
	refusedAs(t, "rollback of a running VM", errOf(c.RollBack(ctx, "db", "before")), api.ReasonNotStopped)
	setBlock(t, v, "db", func(b *pair.Block) { b.Kind, b.Owner = pair.Free, 0 })

	processes := func() int {
		list, _ := c.EventsSince(ctx, time.Time{}, "db")
		return len(slices.DeleteFunc(list, func(e api.Event) bool { return e.Reason != api.ReasonProcessStarted }))
	}
	h.eventually(t, "the VM has a process", func() bool { return processes() > 0 })
	before := processes()
	done(c.RollBack(ctx, "db", "before"))
	if d := holds(t, v, "db", "one"); d.MemoryMiB != 64 || d.UUID != db.UUID {
		t.Errorf("after the rollback: %+v", d)
	}
	h.eventually(t, "a new process opens the new disks", func() bool { return processes() > before })
	if list, err := c.Snapshots(ctx, "db"); err != nil || len(list) != 1 || list[0].Name != "before" || list[0].Consistency != stream.Stopped || list[0].DiskBytes != 1<<20 {
		t.Errorf("snapshots %+v: %v", list, err)
	}
	succeeds(t, c.DeleteSnapshot(ctx, "db", "before"))
	if got := freeBytes(t, v); got != room {
		t.Errorf("%d bytes are free, and %d were", got, room)
	}
}

// runs is a stream that is given in full.
type runs struct {
	head stream.Header
	list []stream.Run
}

func (s *runs) Header() *stream.Header { return &s.head }
func (s *runs) Close() error           { return nil }

func (s *runs) Next(context.Context) (r stream.Run, err error) {
	if len(s.list) == 0 {
		return r, io.EOF
	}
	r, s.list = s.list[0], s.list[1:]
	return r, nil
}

// TestSnapshotOfRunningVM: its process has a stream only once the draft is being zeroed.
func TestSnapshotOfRunningVM(t *testing.T) {
	h := single(t, "a")
	v, db := h.used(t)
	ctx, file := deadline(t), filepath.Join(h.opt.RunDir, "db.stream")
	var sent bytes.Buffer
	succeeds(t, stream.Send(ctx, &sent, &runs{
		stream.Header{
			VM: "db", UUID: db.UUID, Disks: []stream.Disk{{Name: "root", Size: 1 << 20}}, Bytes: 1 << 20,
			Variables: []byte("live"), Consistency: stream.Crash, Note: "the guest has no agent",
		},
		[]stream.Run{
			{Offset: stream.Cluster, Length: 1<<20 - stream.Cluster, Early: true},
			{Length: stream.Cluster, Data: append([]byte("live"), make([]byte, stream.Cluster-4)...)},
		},
	}))
	var offer sync.Once
	h.fault = func(op volume.Op, lba uint64, blocks int) (f volume.Fault) {
		if op == volume.OpWrite && blocks > 1 && lba >= firstDiskLBA && lba < 3*firstDiskLBA {
			offer.Do(func() { f.Err = os.WriteFile(file, sent.Bytes(), 0o600) })
		}
		return f
	}
	c := h.serving(t)
	h.eventually(t, "the VM has a process", func() bool { vm, err := c.VM(ctx, "db"); return err == nil && vm.Role == "standby" })
	h.script(t, "db", api.VM{Role: "solo", Live: true})
	setBlock(t, v, "db", func(b *pair.Block) { b.Kind, b.Owner = pair.Solo, 7 })
	done := h.ended(t, c, api.JobDone)
	if j := done(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{Name: "s"})); !strings.HasSuffix(j.Text, "as after a power cut: the guest has no agent") {
		t.Errorf("the job says %q", j.Text)
	}
	done(c.CloneVM(ctx, "db", api.CloneRequest{Name: "copy", Snapshot: "s"}))
	holds(t, v, "copy", "live")

	succeeds(t, errOf(c.GrowDisk(ctx, "db", "root", 2<<20)))
	h.ready(t, c, "db", "root")
	room := freeBytes(t, v)
	j := h.ended(t, c, api.JobFailed)(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{Name: "short"}))
	if j.Reason != api.ReasonChangedMeanwhile || freeBytes(t, v) != room {
		t.Errorf("a stream that has missed a growth: %+v", j)
	}
	refusedAs(t, "such a stream for a backup", errOf(c.ReadVM(ctx, "db", "", 0)), api.ReasonChangedMeanwhile)
}

// TestSnapshotsOnTarget rolls a VM with a disk in two pieces back, on a real target.
func TestSnapshotsOnTarget(t *testing.T) {
	tier.In(t, "slow")
	if testing.Short() {
		t.Skip("-short: no real target")
	}
	tg, ctx := startTarget(t, "", 64<<20), deadline(t)
	s, err := iscsi.Dial(ctx, iscsi.Config{
		Portal: tg.Portal(), Target: tg.IQN(), User: targetUser, Secret: targetSecret, Initiator: nexus.Initiator("format"),
	})
	succeeds(t, err)
	succeeds(t, errors.Join(volume.Format(ctx, s), s.Close()))
	h, c := onTarget(t, tg, func(h *host) { h.opt.Command = single(t, "a").opt.Command })
	for _, name := range []string{"db", "web"} {
		succeeds(t, errOf(c.Create(ctx, definition(name, 64))))
		h.ready(t, c, name, "root")
	}
	succeeds(t, errOf(c.GrowDisk(ctx, "db", "root", 3<<20)))
	h.ready(t, c, "db", "root")
	image, done := bytes.Repeat([]byte("0123456789abcde\x00"), 1<<17), h.ended(t, c, api.JobDone)
	succeeds(t, errOf(c.Import(ctx, "db", "root", bytes.NewReader(image), -1, true)))
	done(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{Name: "s"}))
	succeeds(t, errOf(c.Import(ctx, "db", "root", strings.NewReader("other"), -1, true)))
	done(c.RollBack(ctx, "db", "s"))
	succeeds(t, c.DeleteSnapshot(ctx, "db", "s"))
	if !bytes.Equal(export(t, c, "db", "root"), append(image, make([]byte, 1<<20)...)) {
		t.Error("the disk isn't as it was")
	}
	if r, err := c.Volume(ctx); err != nil || !r.OK || r.LargestBytes != 42<<20 {
		t.Errorf("the volume: %+v, %v", r, err)
	}
}

// edited is a stream with another header, which may break off before its end.
type edited struct {
	stream.Source
	head   stream.Header
	broken bool
}

func (e *edited) Header() *stream.Header { return &e.head }

func (e *edited) Next(ctx context.Context) (stream.Run, error) {
	r, err := e.Source.Next(ctx)
	if err == io.EOF && e.broken {
		err = errors.New("a checksum is wrong")
	}
	return r, err
}

// TestRestore takes a VM to a host with a new volume.
func TestRestore(t *testing.T) {
	old, h := single(t, "a"), single(t, "b")
	from, db := old.used(t)
	v := h.format(t)
	h.join(t)
	source, c, ctx := old.serving(t), h.serving(t), deadline(t)
	restore := func(name string, replace bool, edit func(*edited)) error {
		t.Helper()
		s, err := source.ReadVM(ctx, "db", "", 0)
		succeeds(t, err)
		e := &edited{Source: s, head: *s.Header()}
		edit(e)
		_, err = c.WriteVM(ctx, name, replace, e)
		s.Close()
		old.eventually(t, "the source is free", func() bool {
			list, err := source.Jobs(ctx)
			return err == nil && list[len(list)-1].State != api.JobRunning
		})
		return err
	}
	with := func(was, is string) func(*edited) {
		return func(e *edited) { e.head.Definition = bytes.Replace(e.head.Definition, []byte(was), []byte(is), 1) }
	}
	succeeds(t, restore("db", false, with(`"cid"`, `"start":{"after":["dns"]},"cid"`)))
	if d := holds(t, v, "db", "one"); d.UUID != db.UUID || d.MAC != db.MAC || len(d.After()) != 1 {
		t.Errorf("restored: %+v", d)
	}
	room := freeBytes(t, v)
	store(t, from, "db", "two")
	refusedAs(t, "its name is taken", restore("db", false, with("", "")), api.ReasonExists)
	refusedAs(t, "too much memory", restore("big", false, with(`"memory_mib":64`, `"memory_mib":4096`)), api.ReasonNoMemory)
	refusedAs(t, "a bad definition", restore("bad", false, with(`"verified"`, `"never"`)), api.ReasonInvalid)
	if err := restore("db", true, func(e *edited) { e.broken = true }); err == nil || !strings.Contains(err.Error(), "a checksum is wrong") {
		t.Errorf("a stream that fails at its end: %v", err)
	}
	if holds(t, v, "db", "one"); freeBytes(t, v) != room {
		t.Error("a restore that has failed keeps space")
	}
	succeeds(t, restore("db", true, with(`"size_bytes":1048576`, `"size_bytes":8388608`)))
	if d := holds(t, v, "db", "two"); d.Disks[0].SizeBytes != 1<<20 || freeBytes(t, v) != room {
		t.Errorf("replaced: %+v", d)
	}
}

// TestHostDiesInAJob freezes host a in a write to a draft. Host b fences it and frees the space.
// The write is refused when it arrives at last, and the VM that has the space by then is intact.
func TestHostDiesInAJob(t *testing.T) {
	for kind, start := range map[string]func(context.Context, *api.Client) error{
		api.JobClone: func(ctx context.Context, c *api.Client) error {
			return errOf(c.CloneVM(ctx, "db", api.CloneRequest{Name: "new"}))
		},
		api.JobRollback: func(ctx context.Context, c *api.Client) error { return errOf(c.RollBack(ctx, "db", "s")) },
		api.JobGrow:     func(ctx context.Context, c *api.Client) error { return errOf(c.GrowDisk(ctx, "db", "root", 5<<20)) },
	} {
		t.Run(kind, func(t *testing.T) {
			a, b := single(t, "a"), single(t, "b")
			b.mem, b.opt.StaleAfter = a.mem, 100*time.Millisecond
			v, db := a.used(t)
			var armed, frozen atomic.Bool
			thaw := make(chan struct{})
			a.fault = func(op volume.Op, lba uint64, blocks int) volume.Fault {
				if armed.Load() && op == volume.OpWrite && blocks > 1 && lba >= firstDiskLBA && lba < 3*firstDiskLBA || frozen.Load() {
					frozen.Store(true)
					<-thaw
				}
				return volume.Fault{}
			}
			ca, ctx := a.serving(t), deadline(t)
			wake := sync.OnceFunc(func() { close(thaw) })
			defer wake()
			a.ended(t, ca, api.JobDone)(ca.TakeSnapshot(ctx, "db", api.SnapshotRequest{Name: "s"}))
			store(t, v, "db", "two")
			room := freeBytes(t, v)
			armed.Store(true)
			go start(ctx, ca) // its answer may wait for the host
			a.eventually(t, "host a is frozen", frozen.Load)
			cb := b.serving(t)
			b.eventually(t, "host b has cleaned up", func() bool {
				block, err := define.Block(ctx, v, db)
				return err == nil && block.Kind == pair.Free && b.count("VM db: its "+kind+" job was interrupted") > 0
			})
			if d := holds(t, v, "db", "two"); freeBytes(t, v) != room || d.Disks[0].SizeBytes != 1<<20 {
				t.Errorf("%d bytes are free, and %d were; %+v", freeBytes(t, v), room, d)
			}
			b.ended(t, cb, api.JobDone)(cb.CloneVM(ctx, "db", api.CloneRequest{Name: "next"}))
			was := make([]byte, 16<<20)
			succeeds(t, v.Blocks().Read(ctx, firstDiskLBA, was))
			wake()
			a.eventually(t, "host a's job fails", func() bool { return a.count(kind+" has failed") == 1 })
			now := make([]byte, len(was))
			if succeeds(t, v.Blocks().Read(ctx, firstDiskLBA, now)); !bytes.Equal(now, was) {
				t.Error("the dead host's write has landed")
			}
			if n := b.count("job was interrupted") + b.count("when the host that did so died"); n != 1 {
				t.Errorf("%d events", n)
			}
		})
	}
}

// TestOwnDraftAfterRestart: a host needn't wait to drop what its last run has left.
func TestOwnDraftAfterRestart(t *testing.T) {
	h := single(t, "a")
	h.opt.StaleAfter = time.Hour
	v, db := h.used(t)
	v.AllowExtents(func() bool { return true })
	room, ctx := freeBytes(t, v), deadline(t)
	_, err := v.Reserve(ctx, volume.NewDraft("iqn.2026-01.org.duet-ft:a", api.JobSnapshot, "db"), &volume.Copy{Definition: db, Snapshot: &volume.Snapshot{Name: "s"}})
	succeeds(t, err)
	other, err := v.Reserve(ctx, volume.NewDraft("iqn.2026-01.org.duet-ft:b", api.JobGrow, "db"), volume.Growth{VM: db, Disk: "root", Bytes: 3 << 20})
	succeeds(t, errors.Join(err, v.Beat(ctx, other, 40)))
	c := h.serving(t)
	h.eventually(t, "its draft is dropped", func() bool { return h.count("its snapshot job was interrupted") == 1 })
	if list, err := c.Disks(ctx); err != nil || list[0].Doing != "growing" || list[0].Percent != 40 || freeBytes(t, v) != room-2<<20 {
		t.Errorf("the other host's growth: %+v, %v", list, err)
	}
}

// TestReadingGivesWay starts a VM, on either host, that host a reads for a backup.
func TestReadingGivesWay(t *testing.T) {
	var slow atomic.Bool
	goOn := make(chan struct{})
	defer close(goOn)
	a, _, ca, cb := scripted(t, func(_ *testing.T, h *host) {
		h.fault = func(op volume.Op, lba uint64, _ int) volume.Fault {
			if slow.Load() && op == volume.OpRead && lba >= firstDiskLBA && lba < 3*firstDiskLBA {
				<-goOn
			}
			return volume.Fault{}
		}
	})
	ctx := deadline(t)
	a.ready(t, ca, "db", "root")
	a.ready(t, ca, "web", "root")
	succeeds(t, errOf(ca.GrowDisk(ctx, "db", "root", 2<<20))) // the hosts have told each other that they can
	if d := a.ready(t, ca, "db", "root"); d.SizeBytes != 2<<20 {
		t.Errorf("a disk with another behind it: %+v", d)
	}
	slow.Store(true)
	for vm, c := range map[string]*api.Client{"db": ca, "web": cb} {
		var from stream.Source
		a.eventually(t, "the stream begins", func() bool { // the VM may still be held for its zeroing
			from, _ = ca.ReadVM(ctx, vm, "", 0)
			return from != nil
		})
		defer from.Close()
		succeeds(t, c.Start(ctx, vm))
		var err error
		for err == nil {
			_, err = from.Next(ctx)
		}
		if !strings.HasPrefix(err.Error(), "a user has started VM "+vm) {
			t.Errorf("the stream ends with: %v", err)
		}
	}
}

// enlarged is a volume that shows a new size only when it is asked, as Linux's target does.
type enlarged struct {
	volume.Blocks
	size  *atomic.Uint64
	known atomic.Uint64
}

func (e *enlarged) Capacity() (uint64, int) { return e.known.Load(), 512 }

func (e *enlarged) Measure(context.Context) error {
	e.known.Store(e.size.Load())
	return nil
}

// TestGrowsWhileRunning grows a running VM's disk that has another behind it, into space that the
// volume has just gained. The VM's process is told, and stays.
func TestGrowsWhileRunning(t *testing.T) {
	h := newHost(t, `{"name": "a", "token": "s3cret", "volume": {"portal": "192.0.2.1", "target": "iqn.2026-01.example:duet", "lun": 0}}`)
	h.mem = volume.NewMemory(1<<18, 512)
	var size atomic.Uint64
	size.Store(1 << 17)
	ctx, open, tool := deadline(t), h.opt.Open, &enlarged{Blocks: h.mem.Session("tool"), size: &size}
	h.opt.Open = func(ctx context.Context, l storage.Login) (storage.Store, error) {
		s, err := open(ctx, l)
		s.Blocks = &enlarged{Blocks: s.Blocks, size: &size}
		return s, err
	}
	succeeds(t, errors.Join(tool.Measure(ctx), volume.Format(ctx, tool)))
	v, err := volume.Open(ctx, tool)
	succeeds(t, err)
	h.join(t)
	def := definition("db", 64)
	def.Disks = append(def.Disks, volume.DiskDef{Name: "data", SizeBytes: 44 << 20})
	def, err = define.Create(ctx, v, def)
	succeeds(t, err)
	for _, k := range def.Disks {
		succeeds(t, v.Fill(ctx, def, k.Name, volume.DiskNew, func(context.Context, *volume.DiskIO) error { return nil }))
	}
	setBlock(t, v, "db", func(b *pair.Block) { b.Kind, b.Owner = pair.Solo, 7 })
	c := h.serving(t)
	var was api.VM
	h.eventually(t, "the VM runs", func() bool {
		was, err = c.VM(ctx, "db")
		return err == nil && was.Live && h.count("told to renew") > 0
	})
	refusedAs(t, "no room", errOf(c.GrowDisk(ctx, "db", "root", 8<<20)), api.ReasonVolumeFull)

	size.Store(1 << 18)
	told := h.count("told to renew")
	succeeds(t, errOf(c.GrowDisk(ctx, "db", "root", 8<<20)))
	h.eventually(t, "the process is told", func() bool { return h.count("told to renew") > told && h.count("grow is done") == 1 })
	now, err := c.VM(ctx, "db")
	if err != nil || now.Epoch != was.Epoch || (*now.Disks)[0].SizeBytes != 8<<20 { // a fake VM's epoch is its PID
		t.Errorf("the VM is %+v, and was %+v: %v", now, was, err)
	}
	if r, err := c.Volume(ctx); err != nil || r.SizeBytes != 128<<20 || r.LargestBytes != 58<<20 || h.count("repaired") > 0 {
		t.Errorf("the volume: %+v, %v", r, err)
	}
}

// TestOlderPartnerKeepsTheFormat: host b has never said that it reads version 6.
func TestOlderPartnerKeepsTheFormat(t *testing.T) {
	h := newHost(t, goodConfig)
	v, _ := h.used(t)
	c, ctx := h.serving(t), deadline(t)
	succeeds(t, errOf(c.AddDisk(ctx, "db", "data", 1<<20)))
	h.ready(t, c, "db", "data")
	refusedAs(t, "snapshot", errOf(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{})), api.ReasonOlderPartner)
	refusedAs(t, "clone", errOf(c.CloneVM(ctx, "db", api.CloneRequest{Name: "new"})), api.ReasonOlderPartner)
	h.eventually(t, "a second extent is refused", func() bool { // unless the answer comes before the outcome
		e, ok := errors.AsType[*api.Error](errOf(c.GrowDisk(ctx, "db", "root", 2<<20)))
		return ok && e.Reason == api.ReasonOlderPartner
	})
	succeeds(t, errOf(c.GrowDisk(ctx, "db", "data", 2<<20)))
	if d := h.ready(t, c, "db", "data"); d.SizeBytes != 2<<20 {
		t.Errorf("growth in place: %+v", d)
	}
	setBlock(t, v, "db", func(b *pair.Block) { b.Kind, b.Owner = pair.Solo, 7 })
	refusedAs(t, "growth while it runs", errOf(c.GrowDisk(ctx, "db", "data", 3<<20)), api.ReasonOlderPartner)
}

// TestTrialKeepsTheFormat: host b may yet return to the release before.
func TestTrialKeepsTheFormat(t *testing.T) {
	tier.In(t, "slow")
	var update atomic.Pointer[api.Update]
	update.Store(&api.Update{Phase: api.UpdateTrial})
	a, _, ca, cb := scripted(t, func(t *testing.T, h *host) {
		if !strings.Contains(string(h.config(t)), `"name": "b"`) {
			return
		}
		l, err := service.Listen(h.opt.Services, "update")
		succeeds(t, err)
		t.Cleanup(func() { l.Close() })
		go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { api.WriteJSON(w, update.Load()) }))
	})
	ctx := deadline(t)
	a.ready(t, ca, "db", "root")
	hears := func(want bool) {
		a.eventually(t, "host a hears of it", func() bool {
			s, err := ca.Status(ctx)
			return err == nil && s.Partner != nil && s.Partner.Extents == want
		})
	}
	hears(false)
	for _, c := range []*api.Client{ca, cb} {
		refusedAs(t, "snapshot", errOf(c.TakeSnapshot(ctx, "db", api.SnapshotRequest{})), api.ReasonOlderPartner)
		refusedAs(t, "no_freeze", errOf(c.Redefine(ctx, "db", []byte(`{"no_freeze": true}`))), api.ReasonOlderPartner)
		refusedAs(t, "proxy", errOf(c.ChangeSettings(ctx, []byte(`{"proxy": {"url": "gate:3128"}}`), api.SettingsChange{DryRun: true})), api.ReasonOlderPartner)
		unverified := []byte(`{"backup": {"url": "sftp://me@192.0.2.9/vms", "password": "x", "no_verify": true}}`)
		refusedAs(t, "no_verify", errOf(c.ChangeSettings(ctx, unverified, api.SettingsChange{})), api.ReasonOlderPartner)
	}
	update.Store(&api.Update{Phase: api.UpdateIdle})
	hears(true)
	succeeds(t, errOf(ca.Redefine(ctx, "db", []byte(`{"no_freeze": true}`))))
	a.ended(t, ca, api.JobDone)(ca.TakeSnapshot(ctx, "db", api.SnapshotRequest{}))
}

// TestCopyBesideALargeVM: the host has 1 GiB, and can't hold the VM twice.
func TestCopyBesideALargeVM(t *testing.T) {
	t.Parallel()
	h := single(t, "a")
	v, _ := h.used(t)
	c, ctx := h.serving(t), deadline(t)
	succeeds(t, errOf(c.Redefine(ctx, "db", []byte(`{"memory_mib": 512, "no_freeze": true}`))))
	_, err := c.CloneVM(ctx, "db", api.CloneRequest{Name: "test"})
	if refusedAs(t, "a whole clone", err, api.ReasonNoMemory); !strings.Contains(fmt.Sprint(err), "--memory") {
		t.Errorf("no way on: %v", err)
	}
	h.ended(t, c, api.JobDone)(c.CloneVM(ctx, "db", api.CloneRequest{Name: "test", MemoryMiB: 33}))
	from, err := c.ReadVM(ctx, "db", "", 0)
	succeeds(t, err)
	defer from.Close()
	succeeds(t, from.Header().SetMemory(32))
	succeeds(t, errOf(c.WriteVM(ctx, "restored", false, from)))
	if a, b := holds(t, v, "test", "one"), holds(t, v, "restored", "one"); a.MemoryMiB != 33 || b.MemoryMiB != 32 || !a.NoFreeze {
		t.Errorf("the copies have %d and %d MiB", a.MemoryMiB, b.MemoryMiB)
	}
}
