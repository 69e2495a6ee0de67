package vms

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest/storagetest"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/disks"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// site is a pair with the stopped VMs db and web. Its hosts have no KVM, so that they start no
// processes, and a start fails with the name of the host that has tried it.
type site struct {
	*testing.T
	a, b *host
}

type host struct {
	*storagetest.Host
	vms  *Actions
	jobs *PairJobs
}

func onSite(t *testing.T, test func(s site)) {
	synctest.Test(t, func(t *testing.T) {
		p := daemontest.NewPair(t, admit.NoKVM, admit.Drained, admit.PartnerDrained, admit.PartnerDown)
		units := storagetest.New(t, p)
		s := site{t, newHost(t, units.A), newHost(t, units.B)}
		units.Create("db")
		units.Create("web")
		p.Start()
		time.Sleep(4 * daemontest.Poll) // The new disks are zeroed meanwhile.
		synctest.Wait()
		test(s)
	})
}

func newHost(t *testing.T, base *storagetest.Host) *host {
	h, yes := &host{Host: base}, func() bool { return true }
	h.set()
	processes := fleet.New(fleet.Config{RunDir: h.Dir, Report: h.Report, Gate: h.Gate})
	t.Cleanup(processes.Close)
	table := NewJobs(h.Name, h.Gate, h.Report)
	work := disks.New(disks.Config{
		Jobs: table, Volume: h.Session, Partner: h.Link, Report: h.Report, Extents: yes, Keeper: define.Keeper(h.Name), StaleAfter: time.Hour,
		Publish:            func(ctx context.Context, vm string) { h.vms.PublishDisks(ctx, vm) },
		StopPartnerReading: func(ctx context.Context, vm string) { h.vms.StopPartnerReading(ctx, vm) },
		Halted:             func(context.Context, string) bool { return true },
	})
	t.Cleanup(func() { work.Cancel(true) })
	var tender disks.Tender
	h.Defined = func(v *volume.Volume, c volume.Contents) {
		processes.Follow(c, 4096)
		tender.Tend(t.Context(), work, v, c)
	}
	_, h.vms = New(Config{
		Host: h.Name, Settings: h.Settings, Memory: func() int { return 4096 }, CPUs: func() int { return 4 },
		Drained:   func() bool { return h.Gate.Check(t.Context(), admit.StartVMHere) != nil },
		LacksOfV3: func() string { return "" },
		Partner:   func() hostcfg.Abilities { return hostcfg.Abilities{CPUs: 4, Definitions: volume.NewestVersion} },
		Gate:      h.Gate, Report: h.Report, Fleet: processes, Volume: h.Session, Disks: work, Link: h.Link,
	})
	work.Register(h.Ops)
	h.vms.Register(h.Ops)
	h.vms.RegisterSnapshots(h.Ops)
	h.jobs = h.vms.RegisterJobs(h.Ops, table)
	// The operations aren't admitted as in the daemon, so each job has to ask the gate by itself.
	partner.Forwarder{Name: h.Name, Link: h.Link}.Wrap(h.Ops)
	return h
}

func (h *host) set(conditions ...admit.Condition) {
	f := admit.Facts{admit.NoKVM: "host " + h.Name + " has no KVM"}
	for _, c := range conditions {
		f.Set(c, true)
	}
	h.Set(f)
}

// restartWaits returns what a restart of the host would wait for.
func (h *host) restartWaits(ctx context.Context) string {
	synctest.Wait()
	return h.Gate.Ask(ctx, admit.Request{Action: admit.Reboot}).Waits()
}

func hasReason(err error, reason api.Reason) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Reason == reason
}

func TestStartOnADrainedHostGoesToThePartner(t *testing.T) {
	type conditions = []admit.Condition
	drained := conditions{admit.Drained}
	onSite(t, func(s site) {
		for _, c := range []struct {
			action string
			a, b   conditions
			reason api.Reason
			text   string
		}{
			{"start", nil, nil, api.ReasonNoKVM, "host a has no KVM"},
			{"start", drained, nil, api.ReasonNoKVM, "host b has no KVM"},
			{"start", conditions{admit.Drained, admit.PartnerDown}, nil, pair.ReasonHostDrained, "undrain a"},
			{"start", conditions{admit.Drained, admit.PartnerDrained}, drained, pair.ReasonHostDrained, "and so is host b"},
			{"start", drained, drained, pair.ReasonHostDrained, "undrain b"}, // Host a doesn't know that yet.
			{"force-start", drained, nil, pair.ReasonHostDrained, "undrain a"},
		} {
			s.a.set(c.a...)
			s.b.set(c.b...)
			_, err := ops.Actions[c.action].From(s.a.Ops)(s.Context(), "db")
			if !hasReason(err, c.reason) || !strings.Contains(err.Error(), c.text) {
				s.Errorf("%+v: %v", c, err)
			}
		}
	})
}

// longWork has each way to write a VM's data. A function returns when its work has begun or ended.
var longWork = map[string]func(ctx context.Context, h *host) error{
	"import": func(ctx context.Context, h *host) error {
		_, err := h.vms.cfg.Disks.ImportAsIs(ctx, "db", "root", bytes.NewReader(bytes.Repeat([]byte{1}, 4096)), 4096, 512)
		return err
	},
	"copy": func(ctx context.Context, h *host) error {
		_, err := ops.CopyDisk.From(h.Ops)(ctx, "db", "root", api.DiskName{VM: "web", Disk: "root"})
		return err
	},
	"growth": func(ctx context.Context, h *host) error {
		_, err := ops.GrowDisk.From(h.Ops)(ctx, "db", "root", api.DiskSize{SizeBytes: 2 << 20})
		return err
	},
	"snapshot": func(ctx context.Context, h *host) error {
		_, err := ops.TakeSnapshot.From(h.Ops)(ctx, "db", api.SnapshotRequest{Name: "s"})
		return err
	},
	"clone": func(ctx context.Context, h *host) error {
		_, err := ops.CloneVM.From(h.Ops)(ctx, "db", api.CloneRequest{Name: "db2"})
		return err
	},
	"restore": func(ctx context.Context, h *host) error {
		def, err := h.Session.Definition(ctx, "db")
		text, _ := define.Text(def) // A definition that was read always encodes.
		if err == nil {
			head := &stream.Header{VM: "db", UUID: def.UUID, Definition: text, Disks: []stream.Disk{{Name: "root", Size: 1 << 20}}}
			_, err = ops.WriteVM.From(h.Ops)(ctx, "db", true, emptyStream{head})
		}
		return err
	},
}

type emptyStream struct{ head *stream.Header }

func (s emptyStream) Header() *stream.Header                 { return s.head }
func (emptyStream) Next(context.Context) (stream.Run, error) { return stream.Run{}, io.EOF }
func (emptyStream) Close() error                             { return nil }

func TestLongWorkHoldsAClaimAndIsRefusedDuringAMove(t *testing.T) {
	for name, work := range longWork {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(s site) {
				ctx := s.Context()
				_, release := s.a.Gate.Claim(ctx, admit.Request{Action: admit.MoveVolume}, admit.Claim{Condition: admit.Move})
				if err := work(ctx, s.a); !hasReason(err, api.ReasonBusy) {
					s.Errorf("during a move: %v", err)
				}
				release()

				s.a.SetFault(func(_ string, op volume.Op) error {
					if op == volume.OpWrite && s.a.Gate.Check(ctx, admit.JoinMove) == nil {
						s.Error("a move could begin during a write")
					}
					if op == volume.OpWrite && s.a.Gate.Ask(ctx, admit.Request{Action: admit.PowerOff}).Allowed() {
						s.Error("the host could power off during a write")
					}
					return nil
				})
				err := work(ctx, s.a)
				time.Sleep(time.Second)
				waits := s.a.restartWaits(ctx)
				s.a.SetFault(nil)
				list := s.b.jobs.Jobs(ctx)
				if err != nil || waits != "" || len(list) == 0 || list[len(list)-1].State != api.JobDone {
					s.Errorf("%v; a restart waits for %q; the jobs: %+v", err, waits, list)
				}
			})
		})
	}
}

func TestJobThatFailsOrIsRefusedReleasesItsClaim(t *testing.T) {
	onSite(t, func(s site) {
		ctx, ended := s.Context(), make(chan error)
		image, client := io.Pipe()
		go func() {
			_, err := s.a.vms.cfg.Disks.ImportAsIs(ctx, "db", "root", image, 1<<20, 512)
			ended <- err
		}()
		if waits := s.a.restartWaits(ctx); !strings.Contains(waits, "VM db") {
			s.Errorf("during the import, a restart waits for %q", waits)
		}
		for _, h := range []*host{s.a, s.b} {
			if err := longWork["import"](ctx, h); !hasReason(err, api.ReasonDisksBusy) {
				s.Errorf("a second import on host %s: %v", h.Name, err)
			}
		}
		client.CloseWithError(errors.New("connection reset"))
		if <-ended == nil {
			s.Error("the import hasn't failed")
		}
		if waits := s.a.restartWaits(ctx) + s.b.restartWaits(ctx); waits != "" {
			s.Errorf("after the import, a restart waits for %q", waits)
		}
	})
}

func TestBackupHoldsUpAMoveButNoRestart(t *testing.T) {
	onSite(t, func(s site) {
		ctx, ended := s.Context(), make(chan error)
		go func() {
			ended <- s.a.jobs.SendVM(ctx, "db", "", 0, false, false, func(ctx context.Context, _ stream.Source) error {
				<-ctx.Done()
				return ctx.Err()
			})
		}()
		if waits := s.a.restartWaits(ctx); waits != "" {
			s.Errorf("a restart waits for %q", waits)
		}
		if err := s.a.Gate.Check(ctx, admit.MoveVolume); !hasReason(err, api.ReasonDisksBusy) {
			s.Errorf("a move: %v", err)
		}
		list := s.b.jobs.Jobs(ctx)
		if j, err := s.b.jobs.CancelJob(ctx, list[len(list)-1].ID); err != nil || j.Kind != api.JobBackup || <-ended == nil {
			s.Errorf("cancelled on the other host: %+v, %v", j, err)
		}
		if err := s.a.Gate.Check(ctx, admit.MoveVolume); err != nil {
			s.Errorf("a move after the backup: %v", err)
		}
	})
}

func TestRecentListingAsksOnlyWhenItIsOld(t *testing.T) {
	onSite(t, func(s site) {
		const age = 2 * time.Second
		first := s.a.vms.Recent(s.Context(), age)
		time.Sleep(age)
		if again := s.a.vms.Recent(s.Context(), age); len(first.VMs) != 2 || !again.At.Equal(first.At) {
			s.Errorf("first %+v, then %+v", first, again)
		}
		time.Sleep(time.Second)
		if later := s.a.vms.Recent(s.Context(), age); !later.At.Equal(time.Now()) {
			s.Errorf("the listing is from %v", later.At)
		}
	})
}
