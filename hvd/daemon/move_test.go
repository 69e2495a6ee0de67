package daemon

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

var movedData = bytes.Repeat([]byte("the guest's data"), 256)

// moving is a pair with a stopped VM on a LUN, and a blank mirror. Both are in memory.
type moving struct {
	t           *testing.T
	a, b        *host
	endA, endB  func()
	lun, mirror *volume.Memory
	// fault decides about host a's accesses to the mirror.
	fault atomic.Pointer[func(op volume.Op, lba uint64) error]
}

func newMoving(t *testing.T, prepare ...func(*testing.T, *host)) *moving {
	m := &moving{t: t, mirror: volume.NewMemory(1<<17, 512)}
	m.a, m.b = configurable(t)
	m.lun = m.a.mem
	ctx, v := t.Context(), m.a.format(t)
	def := definition("db", 64)
	def, err := define.Create(ctx, v, def)
	m.must(err)
	m.must(v.Fill(ctx, def, "root", volume.DiskPartial, func(ctx context.Context, d *volume.DiskIO) error { return d.Write(ctx, 0, movedData) }))
	for _, h := range []*host{m.a, m.b} {
		h.write(t, strings.Replace(string(h.config(t)), `"token"`, `"mirror": {"id": "`+strings.Repeat("1", 32)+`"}, "token"`, 1))
		for _, f := range prepare {
			f(t, h)
		}
		h.opt.MirrorCommand = func() (string, []string) { return "/bin/sleep", []string{"3600"} }
		open := h.opt.Open
		h.opt.Open = func(ctx context.Context, l storage.Login) (storage.Store, error) {
			if !l.Volume.IsMirror() {
				return open(ctx, l)
			}
			s := m.mirror.Session(l.Host)
			s.Fault = func(op volume.Op, lba uint64, _ int) volume.Fault {
				if f := m.fault.Load(); f != nil && h == m.a {
					return volume.Fault{Err: (*f)(op, lba)}
				}
				return volume.Fault{}
			}
			join := func(ctx context.Context) (string, error) { return "", s.Join(ctx) }
			return storage.Store{Blocks: s, Join: join, Err: h.err, Close: func() error { return nil }}, nil
		}
	}
	m.endA, m.endB = m.a.start(t), m.b.start(t)
	m.await(false)
	return m
}

func (m *moving) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *moving) api(h *host) *api.Client { return h.awaitSettings(m.t, "s3cret", "the API", has("")) }

// await waits until both hosts use the mirror or the LUN, and checks that only that is usable.
func (m *moving) await(onMirror bool) {
	m.t.Helper()
	ctx := m.t.Context()
	for _, h := range []*host{m.a, m.b} {
		c := m.api(h)
		h.eventually(m.t, "the volume, and a process for the VM", func() bool {
			now, err := c.Host(ctx)
			vm, failed := c.VM(ctx, "db")
			_, pending := os.Stat(h.dir + "-secrets/move.json")
			return err == nil && failed == nil && now.Session == "ok" && now.Volume == "ok" && now.OnMirror == onMirror && vm.Error == "" && pending != nil
		})
	}
	used, other := m.lun, m.mirror
	if onMirror {
		used, other = other, used
	}
	v, err := volume.Open(ctx, used.Session("test"))
	m.must(err)
	def, err := v.Definition(ctx, "db")
	m.must(err)
	disk, err := v.OpenDisk(ctx, "db", def.Disks[0].Name)
	m.must(err)
	got := make([]byte, len(movedData))
	m.must(disk.Read(ctx, 0, got))
	if _, err := volume.Open(ctx, other.Session("test")); err == nil || !bytes.Equal(got, movedData) {
		m.t.Fatalf("the other unit: %v; the disk has %.20q", err, got)
	}
}

func (m *moving) start(h *host, r api.VolumeMove) api.Job {
	m.t.Helper()
	j, err := m.api(h).MoveVolume(m.t.Context(), r)
	m.must(err)
	return h.listed(m.t, m.api(h), ops.MoveVolume.Job, func(o api.Job) bool { return o.ID == j.ID })
}

func (m *moving) ended(j api.Job) api.Job {
	c := m.api(m.a)
	m.a.eventually(m.t, "the job's end", func() bool {
		list, _ := c.Jobs(m.t.Context())
		for _, now := range list {
			if now.ID == j.ID {
				j = now
			}
		}
		return j.State != api.JobRunning
	})
	return j
}

func (m *moving) refused(what string, err error, reason api.Reason) {
	m.t.Helper()
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Reason != reason {
		m.t.Errorf("%s: %v, want reason %s", what, err, reason)
	}
}

// pause starts a move, and returns when that is about to write data.
func (m *moving) pause() (j api.Job, resume func()) {
	reached, proceed := make(chan struct{}), make(chan struct{})
	m.fault.Store(new(func(op volume.Op, _ uint64) error {
		if op == volume.OpWrite {
			m.fault.Store(nil)
			close(reached)
			<-proceed
		}
		return nil
	}))
	j = m.start(m.a, api.VolumeMove{})
	<-reached
	return j, func() { close(proceed) }
}

func TestMoveAndBack(t *testing.T) {
	tier.In(t, "slow")
	m, ctx := newMoving(t), t.Context()
	lun := &api.LUN{Portal: "192.0.2.1", Target: "iqn.2026-01.example:duet"}
	_, err := m.api(m.a).MoveVolume(ctx, api.VolumeMove{To: lun})
	m.refused("from a LUN to a LUN", err, api.ReasonInvalid)
	refusedWith(t, api.ReasonConflict, "host b isn't off: it answers")(m.api(m.a).ForceMirror(ctx, "b"))

	_, resume := m.pause()
	for _, h := range []*host{m.a, m.b} {
		c := m.api(h)
		_, err := c.MoveVolume(ctx, api.VolumeMove{})
		m.refused("a second move", err, api.ReasonBusy)
		_, err = c.Act(ctx, "db", "start")
		m.refused("a start", err, api.ReasonBusy)
		_, err = c.CreateText(ctx, []byte(`{"name": "web", "memory_mib": 64, "disks": [{"name": "root", "size_bytes": 1048576}]}`))
		m.refused("a new VM", err, api.ReasonBusy)
		_, err = c.TakeSnapshot(ctx, "db", api.SnapshotRequest{Name: "s"})
		m.refused("a snapshot", err, api.ReasonBusy)
	}
	resume()
	m.await(true)

	c := m.api(m.b)
	_, err = c.MoveVolume(ctx, api.VolumeMove{})
	m.refused("to the mirror again", err, api.ReasonExists)
	_, err = c.MoveVolume(ctx, api.VolumeMove{To: lun})
	m.refused("over the old copy", err, api.ReasonHoldsData)
	m.start(m.b, api.VolumeMove{To: lun, Erase: true})
	m.await(false)
	for _, h := range []*host{m.a, m.b} {
		if text := h.config(t); bytes.Contains(text, []byte("mirror")) {
			t.Errorf("host.json is %s", text)
		}
	}
}

// TestMoveWithoutPartner has the partner restart during the copy, so that it could start VMs.
func TestMoveWithoutPartner(t *testing.T) {
	tier.In(t, "native", tier.Cost{Cores: 1, Minutes: 1})
	m := newMoving(t)
	j, resume := m.pause()
	m.endB()
	c := m.api(m.a)
	m.a.eventually(t, "the session's end", func() bool { h, err := c.Host(t.Context()); return err == nil && h.Session != "ok" })
	resume()
	if j = m.ended(j); j.Reason != api.ReasonPartnerDown {
		t.Errorf("%+v", j)
	}
	_, err := c.MoveVolume(t.Context(), api.VolumeMove{})
	m.refused("while the partner is off", err, api.ReasonPartnerDown)
	m.b.start(t)
	m.await(false)
	m.start(m.b, api.VolumeMove{}) // without erase
	m.await(true)
}

// TestMoveIsFinishedAfterCrash ends the moving host right after the commit. Either it returns, or the
// command is repeated at its partner first.
func TestMoveIsFinishedAfterCrash(t *testing.T) {
	tier.In(t, "native", tier.Cost{Cores: 1, Minutes: 1})
	for _, repeated := range []bool{false, true} {
		m := newMoving(t)
		m.fault.Store(new(func(op volume.Op, _ uint64) error {
			if op == volume.OpCompareAndWrite {
				return errors.New("the power is cut")
			}
			return nil
		}))
		m.ended(m.start(m.a, api.VolumeMove{}))
		m.endA()
		m.endB()
		m.fault.Store(nil)
		m.lun.Crash(nil)
		m.mirror.Crash(nil)
		m.endB = m.b.start(t)
		c := m.api(m.b)
		m.b.eventually(t, "the refusal of the source", func() bool {
			h, err := c.Host(t.Context())
			return err == nil && strings.Contains(h.Volume, "was moved")
		})
		if repeated {
			m.start(m.b, api.VolumeMove{})
			m.b.eventually(t, "the mirror", func() bool { h, err := c.Host(t.Context()); return err == nil && h.OnMirror && h.Volume == "ok" })
		}
		m.endA = m.a.start(t)
		m.await(true)
		m.endA()
		m.endB()
	}
}
