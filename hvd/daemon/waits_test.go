package daemon

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/image/tier"
)

// These tests check on whole daemons that a stop waits for long work. The parts test the details.

// paused is a stream whose runs come after resume is closed.
type paused struct {
	stream.Source
	resume <-chan struct{}
}

func (p paused) Next(ctx context.Context) (stream.Run, error) {
	select {
	case <-p.resume:
		return p.Source.Next(ctx)
	case <-ctx.Done():
		return stream.Run{}, ctx.Err()
	}
}

const stagedChange = `{"stall_limit_ms": 800}`

// awaitStagedChange waits for the daemon's restart, which writes the change to host.json.
func (h *host) awaitStagedChange(t *testing.T) {
	t.Helper()
	h.eventually(t, "the restart", func() bool { return strings.Contains(string(h.config(t)), "stall_limit_ms") })
	h.awaitSettings(t, "s3cret", "the wait's end", func(s api.Settings) bool { return len(s.Restart) == 0 && s.Waits == "" })
}

func TestNewSettingsWaitForARestore(t *testing.T) {
	tier.In(t, "slow")
	a, b := configurable(t)
	canPowerOff(t, a)
	a.format(t)
	a.opt.Command = func(c Child) (string, []string) { return self(), []string{"fake-vm", c.Name, c.RunDir, "scripted"} }
	b.opt.Command = a.opt.Command
	a.start(t)
	b.start(t)
	c, ctx := a.awaitReady(t, "s3cret"), deadline(t)
	if _, err := c.Create(ctx, definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	a.ready(t, c, "db", "root")
	var from stream.Source
	a.eventually(t, "the stream begins", func() bool {
		from, _ = c.ReadVM(ctx, "db", "", 0)
		return from != nil
	})
	defer from.Close()
	resume, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		_, err := c.WriteVM(ctx, "copy", false, paused{from, resume})
		ended <- err
	}()
	a.eventually(t, "the restore runs", func() bool {
		jobs, _ := c.Jobs(ctx)
		return slices.ContainsFunc(jobs, func(j api.Job) bool { return j.Kind == api.JobRestore && j.State == api.JobRunning })
	})
	_, err := c.ShutdownHost(ctx, "", false)
	wantRefusedShutdown(t, err, api.ReasonBusy, "force the shutdown")

	if s := change(t, c, "", stagedChange); s.Waits == "" {
		t.Fatalf("the change doesn't wait: %+v", s)
	}
	// The partner has no job, so its restart shows that this host's would have been due.
	b.awaitStagedChange(t)
	close(resume)
	if err := <-ended; err != nil {
		t.Fatalf("the restore: %v", err)
	}
	a.awaitStagedChange(t)
	a.ready(t, a.awaitReady(t, "s3cret"), "copy", "root")
}

func TestNewSettingsWaitForAMove(t *testing.T) {
	tier.In(t, "slow")
	m := newMoving(t)
	_, resume := m.pause()
	change(t, m.api(m.a), "", stagedChange)
	for _, h := range []*host{m.a, m.b} {
		h.awaitSettings(t, "s3cret", "the wait", func(s api.Settings) bool { return s.Waits == "the volume is being moved" })
	}
	c := m.api(m.a)
	m.a.eventually(t, "the advice to wait", func() bool {
		s, err := c.Status(t.Context())
		text, _ := json.Marshal(s)
		return err == nil && strings.Contains(string(text), "Wait for the end of that work")
	})
	resume()
	m.await(true)
	m.a.awaitStagedChange(t)
	m.b.awaitStagedChange(t)
}

// A move needs both hosts, also the one that doesn't copy.
func TestPartnersShutdownWaitsForAMove(t *testing.T) {
	tier.In(t, "slow")
	m := newMoving(t, canPowerOff)
	_, resume := m.pause()
	_, err := m.api(m.a).ShutdownHost(t.Context(), "", false)
	wantRefusedShutdown(t, err, api.ReasonBusy, "move job under way")
	_, err = m.api(m.b).ShutdownHost(t.Context(), "", false)
	m.must(err)
	c := m.api(m.a)
	m.a.eventually(t, "the partner's wait", func() bool {
		s, err := c.Status(t.Context())
		return err == nil && s.Partner != nil && strings.HasSuffix(s.Partner.ShuttingDown, "it waits while the volume is being moved")
	})
	if m.b.count(poweredOff) > 0 {
		t.Fatal("host b has powered off during the move")
	}
	resume()
	m.b.eventually(t, "the power is off", func() bool { return m.b.count(poweredOff) > 0 })
	m.endB()
	m.must(os.RemoveAll(m.b.opt.RunDir)) // A boot forgets the shutdown.
	m.b.start(t)
	m.await(true)
}

func TestRestartWaitsForThePartnersSnapshot(t *testing.T) {
	tier.In(t, "slow")
	a, b, ca, cb := scripted(t)
	ctx := deadline(t)
	b.ready(t, cb, "db", "root")
	succeeds(t, unix.Mkfifo(filepath.Join(a.opt.RunDir, "db.stream"), 0o600)) // The stream never begins.
	runOn(t, a)
	b.script(t, "db", api.VM{Role: "secondary"})
	awaitAnswer := func(waits string) {
		t.Helper()
		a.eventually(t, "a restart waits for: "+waits, func() bool {
			answer, err := ca.Admit(ctx, api.ActionLeaveHost)
			return err == nil && answer.Waits() == waits
		})
	}
	j, err := cb.TakeSnapshot(ctx, "db", api.SnapshotRequest{Name: "s"})
	succeeds(t, err)
	awaitAnswer("host b copies VM db")
	succeeds(t, errOf(cb.CancelJob(ctx, j.ID)))
	awaitAnswer("")
}
