package daemon

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
)

// TestWhileDisksChange looks at a VM, and starts it, while an image is copied onto its disk, once that was broken off, and while another
// host changes its disks.
func TestWhileDisksChange(t *testing.T) {
	h := newHost(t, goodConfig)
	h.opt.Command = func(c Child) (string, []string) { return os.Args[0], []string{"fake-vm", c.Name, c.RunDir, "standby"} }
	v := h.format(t)
	h.join(t)
	h.start(t)
	c, ctx := h.client(t, "s3cret"), deadline(t)
	h.eventually(t, "VM db is made", func() bool { _, err := c.Create(ctx, definition("db", 64)); return err == nil })
	h.ready(t, c, "db", "root")
	is := func(want api.Condition, grade api.Grade, why api.Reason, line string) {
		t.Helper()
		var now api.VMStatus
		h.eventually(t, line, func() bool {
			s, err := c.Status(ctx)
			if err != nil || len(s.VMs) != 1 {
				return false
			}
			now = s.VMs[0]
			return now.Is == want && now.Grade == grade && strings.HasPrefix(now.Line, "can't start yet: "+line)
		})
		var refused *api.Error
		if err := c.Start(ctx, "db"); !errors.As(err, &refused) || refused.Status != 409 || refused.Reason != why || !strings.HasPrefix(refused.Line, "VM db can't start yet: "+line) {
			t.Errorf("start: %v, want %s", err, line)
		}
	}
	image, file := io.Pipe()
	done := make(chan error, 1)
	go func() { done <- c.ImportDisk(ctx, "db", "root", image, -1) }()
	if _, err := file.Write(bytes.Repeat([]byte("x\x00"), 300<<10)); err != nil {
		t.Fatal(err)
	}
	is(api.IsPreparing, api.Fine, api.ReasonDisksBusy, "an image is being copied onto its disk root")
	file.CloseWithError(errors.New("the file is gone"))
	if err := <-done; err == nil {
		t.Error("an import that was broken off: no error")
	}
	is(api.IsUnfinished, api.Missing, api.ReasonDisksUnready, "its disk root is incomplete after an interrupted import")
	if err := c.ImportDisk(ctx, "db", "root", bytes.NewReader(bytes.Repeat([]byte("x\x00"), 600)), -1); err != nil {
		t.Fatal(err)
	}
	setBlock(t, v, "db", func(b *pair.Block) { b.Kind, b.Owner = pair.Solo, define.Keeper("another").ID() })
	is(api.IsPreparing, api.Fine, api.ReasonDisksBusy, "its disks are being changed")
}

// TestOtherHostIsGone asks for a VM that ran on the other host, which doesn't answer.
func TestOtherHostIsGone(t *testing.T) {
	h := newHost(t, goodConfig)
	h.opt.Command = func(c Child) (string, []string) { return os.Args[0], []string{"fake-vm", c.Name, c.RunDir, "standby"} }
	if _, err := define.Create(deadline(t), h.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	h.start(t)
	c, ctx := h.client(t, "s3cret"), deadline(t)
	h.eventually(t, "VM db's process is up", func() bool { v, err := c.VM(ctx, "db"); return err == nil && v.Role == "standby" })
	const gone = "it may be down: it ran on host b, which hasn't answered since "
	for action, want := range map[string]string{
		"start":      "VM db can't start here: " + gone,
		"switchover": "VM db doesn't run on host a: " + gone,
	} {
		var e *api.Error
		if _, err := c.Act(ctx, "db", action); !errors.As(err, &e) || e.Reason != api.ReasonMayRunElsewhere || !strings.HasPrefix(e.Line, want) {
			t.Errorf("%s: %v, want %s...", action, err, want)
		}
	}
	if err := c.Start(ctx, "db"); err == nil || !strings.HasSuffix(err.Error(), "; once you have seen that this host is off: duet vm force-start db a") {
		t.Errorf("start names no way out: %v", err)
	}
}

// lingeringVM is a stopped VM's process. After SIGTERM, it exits in the middle of the next start.
func lingeringVM(dir string) error {
	ending, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	l, err := net.Listen("unix", filepath.Join(dir, vmsock.APIName))
	if err != nil {
		return err
	}
	var started atomic.Bool
	return http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/vm/start" {
			if ending.Err() != nil {
				os.Exit(0)
			}
			started.Store(true)
			stop() // From now on SIGTERM ends it.
		}
		switch {
		case started.Load():
			api.WriteJSON(w, runsAs(api.VMState{}))
		case ending.Err() != nil:
			api.WriteJSON(w, api.VM{Role: "stopping"})
		default:
			api.WriteJSON(w, api.VM{Role: "standby", Owner: api.OwnerNobody})
		}
	}))
}

// The fleet replaces a VM's process after a change of its disks, and a script starts the VM at once.
func TestStartOutlastsAReplacedProcess(t *testing.T) {
	const vm = "lingering"
	h := newHost(t, goodConfig)
	ctx := deadline(t)
	if _, err := define.Create(ctx, h.format(t), definition(vm, 64)); err != nil {
		t.Fatal(err)
	}
	d := h.startInstance(t)
	awaitRole := func(role string) {
		h.eventually(t, "the process is "+role, func() bool { return d.fleet.State(ctx, vm).Role == role })
	}
	awaitRole("standby")
	ended := make(chan error, 1)
	go func() { ended <- d.fleet.End(ctx, vm) }()
	awaitRole("stopping")
	o, err := d.vms.Act(ctx, vm, "start")
	if err = errors.Join(err, <-ended); err != nil || o.Line != "runs on host a now" {
		t.Errorf("%q, %v", o.Line, err)
	}
}

// TestStartAfterStop starts a VM here that was switched off on the other host a moment ago: what that one told before doesn't count.
func TestStartAfterStop(t *testing.T) {
	h := newHost(t, goodConfig)
	h.opt.Command = func(c Child) (string, []string) { return os.Args[0], []string{"fake-vm", c.Name, c.RunDir, "standby"} }
	if _, err := define.Create(deadline(t), h.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	d := h.startInstance(t)
	h.eventually(t, "VM db's process is up", func() bool {
		v, err := d.vms.VM(t.Context(), "db")
		return err == nil && v.Role == "standby" && h.linked().Name == "b"
	})
	h.connect(t)
	tell := func() {
		h.hear(t, link.Message{State: &api.Partner{VMs: []api.Copy{{Name: "db", Role: "solo", Live: true}}}})
	}
	tell()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if o, err := d.vms.Act(ctx, "db", "start"); err == nil {
		t.Errorf("%q, by what host b told before", o.Line)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if o, err := d.vms.Act(deadline(t), "db", "start"); err != nil || o.Line != "runs on host b already" {
			t.Errorf("%q, %v", o.Line, err)
		}
	}()
	h.eventually(t, "host b tells it again", func() bool {
		tell()
		select {
		case <-done:
			return true
		default:
			return false
		}
	})
}
