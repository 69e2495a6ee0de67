package daemon

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/volume"
)

// TestSilentVM has a VM whose process doesn't answer: it may be in lockstep with the partner, which no other host can replace then.
func TestSilentVM(t *testing.T) {
	h := newHost(t, goodConfig)
	if _, err := define.Create(deadline(t), h.format(t), definition("silent", 64)); err != nil {
		t.Fatal(err)
	}
	d := h.startInstance(t)
	h.eventually(t, "VM silent is silent", func() bool { v, err := d.vms.VM(t.Context(), "silent"); return err == nil && v.Silent })
	if err := d.gate.Check(t.Context(), admit.Pair); err == nil || !strings.Contains(err.Error(), "VM silent may be in lockstep") {
		t.Errorf("its host may get another partner: %v", err)
	}
}

// TestStartWaits starts a VM whose process isn't up yet, as after a stop or an import.
func TestStartWaits(t *testing.T) {
	h := newHost(t, goodConfig)
	h.opt.Command = func(Child) (string, []string) { return "sleep", []string{"600"} } // the test serves its sockets
	if _, err := define.Create(deadline(t), h.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	d := h.startInstance(t)
	h.eventually(t, "VM db's process is started", func() bool { return h.count("VM db: process ") == 1 })
	h.ready(t, h.client(t, "s3cret"), "db", "root")
	done := make(chan error, 1)
	go func() {
		r, err := d.vms.Act(t.Context(), "db", "start")
		body, _ := json.Marshal(r)
		if want := `{"line":"runs on host a now","runs_on":"a","name":"db"`; err == nil && !strings.HasPrefix(string(body), want) {
			err = fmt.Errorf("%s, want %s", body, want)
		}
		done <- err
	}()
	select {
	case err := <-done:
		t.Fatalf("without a process: %v", err)
	case <-time.After(300 * time.Millisecond):
	}
	l, err := net.Listen("unix", filepath.Join(h.opt.RunDir, "db", vmsock.APIName))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var asked atomic.Int32
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // one request at a time
		state := api.VM{Role: "standby", Owner: api.OwnerNobody}
		if asked.Load() > 2 {
			state = api.VM{Role: "solo", Live: true}
			state.Booting = asked.Load() < 5
		}
		switch {
		case r.Method == http.MethodGet:
			json.NewEncoder(w).Encode(state)
		case asked.Load() == 0:
			api.WriteError(w, api.Errorf(http.StatusServiceUnavailable, "the process starts anew"))
		}
		if r.Method == http.MethodPost || asked.Load() > 1 {
			asked.Add(1)
		}
	}))
	if err := <-done; err != nil {
		t.Error(err)
	}
	if asked.Load() < 5 {
		t.Errorf("the answer came while the guest was loaded, after %d steps", asked.Load())
	}
}

// TestNextProcess replaces a VM's process while the volume is slow to tell the definitions: the VM is there all the while.
func TestNextProcess(t *testing.T) {
	h := newHost(t, goodConfig)
	h.opt.Command = func(c Child) (string, []string) { return os.Args[0], []string{"fake-vm", c.Name, c.RunDir, "standby"} }
	v := h.format(t)
	def, err := define.Create(deadline(t), v, definition("db", 64))
	if err != nil {
		t.Fatal(err)
	}
	var slow, stuck atomic.Bool
	thaw := make(chan struct{})
	h.fault = func(op volume.Op, lba uint64, _ int) volume.Fault {
		if op == volume.OpRead && lba == v.ArbiterLBA(def.Slot) && slow.Load() { // the last read of a look at the definitions
			stuck.Store(true)
			<-thaw
		}
		return volume.Fault{}
	}
	release := sync.OnceFunc(func() { close(thaw) })
	d := h.startInstance(t)
	t.Cleanup(release) // or it couldn't end
	up := func() bool {
		v, err := d.vms.VM(t.Context(), "db")
		return err == nil && v.Role == "standby" && v.DiskWork == nil
	}
	h.eventually(t, "VM db's process is up", up)
	old := d.fleet.Find("db")
	slow.Store(true)
	h.eventually(t, "the daemon waits for the volume", stuck.Load)
	d.fleet.Introduce(t.Context()) // there is a new partner
	h.eventually(t, "the process has ended", func() bool {
		v := d.fleet.Find("db")
		if v == nil {
			t.Fatal("there is no VM db")
		}
		return v != old
	})
	if v, err := d.vms.VM(t.Context(), "db"); err != nil || v.Role != fleet.RoleWaiting {
		t.Errorf("%+v, %v", v, err)
	}
	release()
	h.eventually(t, "the next process is up", up)
}
