package fleet

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// AskLimit bounds a request to a VM's process.
	AskLimit = 2 * time.Second
	// A process that keeps failing with the same fault causes no more events once the pause before
	// its restart exceeds quietFrom. They would push all others out of the journal.
	quietFrom = 8 * time.Second
)

// A VM has one of these roles when its process can't report one.
const (
	RoleWaiting = "waiting" // for its process
	RoleFailed  = "failed"
)

// VM is a VM that is defined, or whose process is still ending. It may be used concurrently.
type VM struct {
	Name   string
	Socket *vmsock.Client // to its process
	dir    string         // of its sockets
	report *journal.Reporter

	leaving    atomic.Bool // set under the fleet's lock
	protecting sync.Mutex  // held by TellProtection

	mu         sync.Mutex
	def        volume.Definition
	blocked    *api.Error       // why no process is run, or nil
	state      supervise.Change // the process' last change
	protection told             // what the process has acknowledged from TellProtection,
	hardware   told             // from TellHardware,
	briefed    told             // and from Brief
	cds        string           // see noteCDs
	fault      string           // why it ended last time
	quiet      bool             // it keeps failing with the same fault
	late       bool             // it didn't answer Introduce, and must be notified later
	power      time.Time        // when its power button was pressed; zero once obeyed or expired
}

func newVM(name, dir string, report *journal.Reporter) *VM {
	return &VM{Name: name, dir: dir, Socket: vmsock.New(dir), report: report}
}

// Definition returns the VM's definition and, if the VM may not have a process, the reason.
func (v *VM) Definition() (def volume.Definition, blocked *api.Error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.def, v.blocked
}

func (v *VM) define(def volume.Definition, blocked *api.Error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.def, v.blocked = def, blocked
}

// changed records a start or an exit of the VM's process, and reports it as an event.
func (v *VM) changed(c supervise.Change) {
	_, c.Last = vmsock.ParseLine(c.Last)
	v.mu.Lock()
	v.state = c
	if !c.Running {
		v.power = time.Time{}
	}
	if c.Final || c.Done && c.Again == 0 {
		v.fault, v.quiet = "", false
	} else if !c.Running {
		fault := c.Reason
		if c.Last != "" {
			fault = c.Last
		}
		v.quiet = fault == v.fault && c.Again > quietFrom
		v.fault = fault
	}
	quiet := v.quiet
	v.mu.Unlock()
	switch {
	case quiet:
	case c.Running:
		v.report.Emit(api.EventProcess, api.ReasonProcessStarted, v.Name, "pid", c.PID)
	case c.Final:
		v.report.Emit(api.EventProcess, api.ReasonProcessEnded, v.Name, "status", c.Reason)
	default:
		when := "at once"
		if c.Again > 0 {
			when = "in " + c.Again.Round(time.Second).String()
		}
		e := api.Event{At: time.Now(), VM: v.Name, Kind: api.EventProcess, Reason: api.ReasonProcessFailed}
		// The log already has the process's last line of output.
		e.Values = api.ValuesOf("status", c.Reason, "when", when, "output", "")
		v.report.Log("VM " + v.Name + ": " + eventtext.Render(e).What)
		e.Values = e.Values.With("output", c.Last)
		v.report.Keep(eventtext.Render(e))
	}
}

// Coming reports whether the VM's process is running or about to start. One that exited cleanly, as
// after a stop or a change of the definition, counts even if it has to pause first.
func (v *VM) Coming() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.state.Running || v.fault == "" || v.state.Again == 0 || v.state.Done
}

// Leaving reports whether the fleet is ending the VM's process, or has ended it. If another process
// takes its place, Fleet.Find returns a new VM for that one.
func (v *VM) Leaving() bool { return v.leaving.Load() }

// process reports whether the VM's process is running, and its last fault.
func (v *VM) process() (running bool, fault string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.state.Running, v.fault
}

// State asks the VM's process for its state. Without an answer, it returns what the fleet knows.
func (v *VM) State(ctx context.Context) api.VM {
	def, blocked := v.Definition()
	state := api.VM{Name: v.Name, Output: def.Output, Role: RoleFailed}
	if blocked != nil {
		state.Error, state.ErrorReason = blocked.Line, blocked.Reason
		return state
	}
	ctx, cancel := context.WithTimeout(ctx, AskLimit)
	defer cancel()
	got, err := v.Socket.VM(ctx)
	if err == nil {
		got.Name, got.PowerButton = v.Name, v.pressed(got)
		return got
	}
	// The partner may have to boot the guest before the next process has started here.
	state.Record = vmsock.LoadRecord(v.dir)
	running, fault := v.process()
	switch state.Error = fault; {
	case !errors.Is(err, vmsock.ErrDown):
		state.Error, state.Silent = err.Error(), true
	case running || fault == "":
		state.Role = RoleWaiting
	}
	if state.Error != "" {
		state.ErrorReason = api.ReasonNoProcess
	}
	return state
}

// Unanswered converts the error of a request to the VM's process to an *api.Error. If the process
// is down, the result has its last fault. nil stays nil.
func (v *VM) Unanswered(status int, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, vmsock.ErrDown) {
		status = http.StatusServiceUnavailable
		if running, fault := v.process(); fault != "" && !running {
			return api.Refusef(status, api.ReasonNoProcess, "VM %s: %s", v.Name, fault)
		}
	}
	return api.Refusef(status, api.ReasonNoProcess, "VM %s: %v", v.Name, err)
}

// NoConsole is Unanswered for the console and the screen, which exist only while the guest runs.
func (v *VM) NoConsole(err error) error {
	if running, _ := v.process(); running && errors.Is(err, vmsock.ErrDown) {
		return api.Refusef(http.StatusConflict, pair.ReasonRunsElsewhere, "VM %s doesn't run on this host", v.Name)
	}
	return v.Unanswered(http.StatusServiceUnavailable, err)
}
