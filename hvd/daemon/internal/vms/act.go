package vms

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
)

// An action returns its outcome. It waits for conditions that pass by themselves, such as the start
// of a VM's process, and fails at once on those that a user has to resolve.

const (
	// startLimit bounds a start. It is shorter than the server's limit for the request.
	startLimit = 60 * time.Second
	// settleLimit is how long a VM's process may take to accept a command while it starts.
	settleLimit = 20 * time.Second
	// firstReadLimit is how long a forced start waits for that process to read the volume.
	firstReadLimit = 5 * time.Second
	// takeOverLimit is how long the partner may take to run a VM after a test of failover.
	takeOverLimit = 15 * time.Second
	// decidedAfter is how long a host takes to release a VM that can't boot.
	decidedAfter = 500 * time.Millisecond
	// actEvery is how often an action polls its VM.
	actEvery = 100 * time.Millisecond
	// relayLimit bounds a connection to the partner's API.
	relayLimit = 5 * time.Second
)

// Actions start, stop and move VMs on either host. They may be used concurrently.
type Actions struct{ *Definitions }

// Act carries out an action. It fails with ops.ErrElsewhere if the partner has to do that.
// It is for the hosts' own decisions, so a start applies no pending changes.
func (s *Actions) Act(ctx context.Context, name, action string) (api.Outcome, error) {
	return s.act(ctx, name, action, false)
}

func (s *Actions) act(ctx context.Context, name, action string, byUser bool) (o api.Outcome, err error) {
	switch action {
	case "start", "force-start":
		o, err = s.startVM(ctx, name, action, &applying{wanted: byUser && action == "start"}) // A forced start is a recovery.
	case "shutdown":
		o, err = s.shutDown(ctx, name)
	default:
		o, err = s.command(ctx, name, action)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = api.Errorf(http.StatusGatewayTimeout, "VM %s: it takes longer than usual, and may yet happen; duet status says how it is", name)
	}
	return o, err
}

// looked is a VM with what both hosts know of it.
type looked struct {
	v     *fleet.VM
	own   api.VM
	other api.Copy  // the partner's replica; empty if it has reported none
	seen  time.Time // the time of the partner's report; zero without one
}

func (s *Actions) lookBoth(ctx context.Context, name string) (l looked, err error) {
	if l.v, err = s.find(name); err != nil {
		return l, err
	}
	l.own = s.look(ctx, l.v)
	if server.ByPartner(ctx) {
		return l, nil
	}
	c, p := s.cfg.Link.Copy(name)
	if c != nil {
		l.other = *c
	}
	if p != nil {
		l.seen = p.At
	}
	return l, nil
}

// here and elsewhere report on which host the guest runs.
func (l looked) here() bool { return l.own.Live && !l.own.Booting && l.own.Role != "stopping" }

func (l looked) elsewhere() bool {
	return !l.own.Live && (follows(l.own.Role) || l.other.Live && !l.other.Booting && l.other.Role != "stopping")
}

// off reports whether neither host runs the VM or is about to.
func (l looked) off() bool {
	return l.own.Role == "standby" && l.own.Owner == api.OwnerNobody && !l.own.Booting && !l.other.Booting && !l.other.Live
}

// startVM starts a VM and waits until it runs, or can't.
func (s *Actions) startVM(ctx context.Context, name, action string, pending *applying) (api.Outcome, error) {
	limit, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	if s.cfg.Refresh != nil {
		s.cfg.Refresh(limit)
	}
	var sent time.Time
	begun := time.Now()
	for {
		l, err := s.lookBoth(limit, name)
		if err != nil {
			return api.Outcome{}, err
		}
		switch {
		case l.here():
			return result(l.own, runs(s.cfg.Host, !sent.IsZero())+pending.note, s.cfg.Host), nil
		case l.elsewhere():
			// An earlier report may show a VM that has been stopped since.
			if l.seen.IsZero() || l.seen.After(begun) {
				peer := s.cfg.Link.Partner()
				return result(l.own, runs(peer, !sent.IsZero())+pending.note, peer), nil
			}
		case sent.IsZero() && l.other.Waits != nil && !l.own.Live: // It is queued to start there.
			return api.Outcome{}, ops.ErrElsewhere
		case sent.IsZero():
			if s.cfg.Drained() && l.own.Waits == nil {
				return api.Outcome{}, s.startThere(limit, name, action)
			}
			took, err := s.sendStart(limit, l, action, time.Since(begun), pending)
			if err != nil {
				return api.Outcome{}, err
			}
			if took {
				sent = time.Now()
			}
		case l.own.ErrorReason == pair.ReasonGuestUnbootable:
			return api.Outcome{}, s.cantStart(limit, l.v, strings.TrimPrefix(l.own.Error, api.CantStart))
		case l.off() && time.Since(sent) > settleLimit:
			return api.Outcome{}, api.Refusef(http.StatusConflict, pair.ReasonOff, "VM %s was switched off again before it ran", name)
		}
		if !supervise.Sleep(limit, actEvery) {
			return api.Outcome{}, s.notStarted(ctx, name)
		}
	}
}

// cantStart returns the error for a guest that can't boot, and adds whether the host retries.
func (s *Actions) cantStart(ctx context.Context, v *fleet.VM, why string) error {
	supervise.Sleep(ctx, decidedAfter)
	if now := s.look(ctx, v); now.Owner == api.OwnerThis {
		why += fmt.Sprintf("; host %s tries again by itself, until duet vm stop %s", s.cfg.Host, v.Name)
	}
	return api.Refusef(http.StatusConflict, pair.ReasonGuestUnbootable, "VM %s can't start: %s", v.Name, why)
}

// runs returns the outcome of a start. since is false if the VM was running before.
func runs(host string, since bool) string {
	if since {
		return fmt.Sprintf("runs on host %s now", host)
	}
	return fmt.Sprintf("runs on host %s already", host)
}

func result(v api.VM, line, on string) api.Outcome {
	return api.Outcome{Line: line, RunsOn: on, VM: v}
}

// startThere passes a start on to the partner, as this host is drained.
func (s *Actions) startThere(ctx context.Context, name, action string) error {
	r := admit.Request{Action: admit.StartVM, Subject: name}
	if server.ByPartner(ctx) || action != "start" {
		r.Action = admit.StartVMHere
	}
	return cmp.Or(s.cfg.Gate.Ask(ctx, r).Err(), ops.ErrElsewhere)
}

// sendStart sends the start to the VM's process. If it returns false and no error, the caller tries
// again. after is how long it has been trying.
func (s *Actions) sendStart(ctx context.Context, l looked, action string, after time.Duration, pending *applying) (sent bool, err error) {
	if patience, err := s.cfg.Disks.Startable(ctx, l.v.Name); err != nil {
		if after < patience {
			return false, nil
		}
		return false, err
	}
	if pending.wanted {
		applied, note := s.applyPending(ctx, l.v.Name)
		if pending.note = cmp.Or(note, pending.note); applied {
			pending.wanted = false
			return false, nil // The VM has a new process.
		}
	}
	def, blocked := l.v.Definition()
	if blocked != nil && def.Ready() != nil { // The fleet may not know that the disks are ready.
		s.cfg.Volume.Wake()
		return false, nil
	}
	partner := s.cfg.Partner().CPUs
	if action == "force-start" { // The partner is gone, so its CPUs don't count.
		if blocked != nil && blocked.Reason == api.ReasonSettingsUnconfirmed {
			return false, s.cfg.EndTrial(ctx)
		}
		if blocked == nil && l.own.Owner == "" && after < firstReadLimit {
			return false, nil // A new process refuses until it has read the arbiter block.
		}
		partner = 0
	}
	if err := s.hasCPUs(def, partner, false); err != nil {
		return false, err
	}
	reply, err := s.send(ctx, l.v, action, after)
	if err != nil || reply.Status == 0 {
		return false, err
	}
	if reply.Status/100 != 2 {
		return false, s.unstartable(ctx, l, refusal(reply))
	}
	return true, nil
}

// status returns the verdict on a VM, and the same as a clause for an error message.
func (s *Actions) status(ctx context.Context, name string) (v api.VMStatus, it string) {
	for _, v := range s.cfg.Status(ctx).VMs {
		if v.Name == name {
			return v, "it " + strings.TrimSuffix(api.Sentence(v.Line, v.Since, time.Now()), ".")
		}
	}
	return v, "duet status says how it is"
}

// unstartable explains a refused start by the VM's verdict, where that is more helpful than err.
func (s *Actions) unstartable(ctx context.Context, l looked, err *api.Error) error {
	v, it := s.status(ctx, l.v.Name)
	switch v.Is {
	case "", api.IsOff, api.IsUnbootable, api.IsBootLoop, api.IsCrashed:
		return err
	case api.IsUnseen:
		return api.Refusef(http.StatusConflict, api.ReasonMayRunElsewhere,
			"VM %s can't start here: %s; once you have seen that this host is off: duet vm force-start %s %s", v.Name, it, v.Name, s.cfg.Host)
	}
	return api.Refusef(http.StatusConflict, err.Reason, "VM %s can't start here: %s", v.Name, it)
}

// notStarted returns the error for a start that has taken too long.
func (s *Actions) notStarted(ctx context.Context, name string) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	_, it := s.status(ctx, name)
	return api.Errorf(http.StatusGatewayTimeout, "VM %s hasn't started within %v, and may yet: %s", name, startLimit, it)
}

// send passes a command to a VM's process. The reply's status is 0 if that isn't ready yet.
func (s *Actions) send(ctx context.Context, v *fleet.VM, action string, after time.Duration) (vmsock.Reply, error) {
	if _, err := s.unblocked(v.Name); err != nil {
		return vmsock.Reply{}, err
	}
	reply, err := v.Socket.Do(ctx, http.MethodPost, "/"+action)
	switch {
	case v.Leaving() && after < settleLimit: // Whatever it has answered, it won't carry that out.
		return vmsock.Reply{}, nil
	case errors.Is(err, vmsock.ErrDown) && v.Coming() && after < settleLimit:
		return vmsock.Reply{}, nil
	case err != nil:
		return reply, v.Unanswered(http.StatusServiceUnavailable, err)
	case reply.Status == http.StatusServiceUnavailable && after < settleLimit:
		return vmsock.Reply{}, nil
	}
	return reply, nil
}

// refusal returns the error in a reply of a VM's process.
func refusal(r vmsock.Reply) *api.Error {
	return api.ReadError(&http.Response{StatusCode: r.Status, Body: io.NopCloser(bytes.NewReader(r.Body))})
}

// leaves are the actions that move a VM off the host that is asked. They aren't forwarded, because
// scripts send them to the host that must end up without the VM, wherever that runs.
var leaves = map[string]bool{"switchover": true, "test-failover": true}

// command stops a running VM, or moves it off this host.
func (s *Actions) command(ctx context.Context, name, action string) (api.Outcome, error) {
	for begun := time.Now(); ; {
		l, err := s.lookBoth(ctx, name)
		if err != nil {
			return api.Outcome{}, err
		}
		if (l.elsewhere() || !l.own.Live && l.other.Live) && !server.ByPartner(ctx) {
			if leaves[action] {
				_, p := s.cfg.Link.Copy(name)
				return api.Outcome{}, api.Refusef(http.StatusConflict, pair.ReasonRunsElsewhere, "VM %s runs on host %s: ask that host%s", name, s.cfg.Link.Partner(), at(p))
			}
			return api.Outcome{}, ops.ErrElsewhere
		}
		if leaves[action] && l.own.Live {
			if err := s.cfg.Gate.Ask(ctx, admit.Request{Action: admit.SwitchOver, Subject: name}).Err(); err != nil {
				return api.Outcome{}, err
			}
		}
		reply, err := s.send(ctx, l.v, action, time.Since(begun))
		switch {
		case err != nil:
			return api.Outcome{}, err
		case reply.Status/100 == 2:
			return s.done(ctx, l, action, reply), nil
		case reply.Status != 0:
			return api.Outcome{}, s.notHere(ctx, l, refusal(reply))
		}
		if !supervise.Sleep(ctx, actEvery) {
			return api.Outcome{}, ctx.Err()
		}
	}
}

// shutDown presses a VM's power button. If the VM is starting, it waits for the guest.
func (s *Actions) shutDown(ctx context.Context, name string) (api.Outcome, error) {
	for begun, waited := time.Now(), false; ; waited = true {
		l, err := s.lookBoth(ctx, name)
		switch {
		case err != nil:
			return api.Outcome{}, err
		case l.own.Waits != nil: // It is queued to start, and has no guest yet.
			return s.command(ctx, name, "stop")
		case (l.elsewhere() || l.other.Waits != nil) && !server.ByPartner(ctx):
			return api.Outcome{}, ops.ErrElsewhere
		case l.off() && waited:
			return result(l.own, "is switched off", ""), nil
		case l.off():
			return api.Outcome{}, api.Refusef(http.StatusConflict, pair.ReasonOff, "VM %s doesn't run: it is switched off", name)
		case l.own.Booting || l.own.Role == fleet.RoleWaiting || l.other.Booting:
		default:
			reply, err := s.send(ctx, l.v, "shutdown", time.Since(begun))
			switch {
			case err != nil:
				return api.Outcome{}, err
			case reply.Status/100 == 2:
				now, before := time.Now().UTC(), l.own.PowerButton
				if l.v.Pressed(&now); before == nil {
					go l.v.KeepPressing()
				}
				return result(l.own, "was told to shut down", s.cfg.Host), nil
			case reply.Status != 0:
				return api.Outcome{}, s.notHere(ctx, l, refusal(reply))
			}
		}
		if !supervise.Sleep(ctx, actEvery) {
			return api.Outcome{}, ctx.Err()
		}
	}
}

// notHere returns the refusal err, or a better one if the VM ran on a host that doesn't answer.
func (s *Actions) notHere(ctx context.Context, l looked, err error) error {
	if v, it := s.status(ctx, l.v.Name); !l.own.Live && v.Is == api.IsUnseen {
		return api.Refusef(http.StatusConflict, api.ReasonMayRunElsewhere, "VM %s doesn't run on host %s: %s", v.Name, s.cfg.Host, it)
	}
	return err
}

// done returns the outcome of an action that has succeeded. The reply has the VM's state.
func (s *Actions) done(ctx context.Context, l looked, action string, reply vmsock.Reply) api.Outcome {
	peer, v := s.cfg.Link.Partner(), api.VM{}
	_ = json.Unmarshal(reply.Body, &v) // The action has succeeded in any case.
	v.Name = l.v.Name
	switch action {
	case "stop":
		if l.off() {
			return result(v, "was switched off already", "")
		}
		return result(v, "is switched off", "")
	case "switchover":
		return result(v, fmt.Sprintf("runs on host %s now, and host %s has its copy", peer, s.cfg.Host), peer)
	}
	s.cfg.Report.Emit(api.EventCommand, api.ReasonFailoverTested, l.v.Name)
	limit, cancel := context.WithTimeout(ctx, takeOverLimit)
	defer cancel()
	for ended := time.Now(); supervise.Sleep(limit, actEvery); {
		if c, p := s.cfg.Link.Copy(l.v.Name); c != nil && c.Live && p.At.After(ended) {
			return result(v, fmt.Sprintf("was dropped on host %s, and goes on at host %s", s.cfg.Host, peer), peer)
		}
	}
	return result(v, fmt.Sprintf("was dropped on host %s; host %s hasn't told yet that it goes on there", s.cfg.Host, peer), "")
}

// Register adds the operations on single VMs.
func (s *Actions) Register(t ops.Table) {
	ops.ListVMs.Register(t, s.VMs)
	ops.GetVM.Register(t, s.VM)
	ops.CreateVM.Register(t, s.Create)
	ops.DeleteVM.Register(t, s.Delete)
	ops.RenameVM.Register(t, s.Rename)
	ops.GetDefinition.Register(t, s.Definition)
	ops.ChangeDefinition.Register(t, s.Redefine)
	ops.ProtectVM.Register(t, func(ctx context.Context, vm string) (api.VM, error) { return s.Protect(ctx, vm, true) })
	ops.UnprotectVM.Register(t, func(ctx context.Context, vm string) (api.VM, error) { return s.Protect(ctx, vm, false) })
	ops.OpenConsole.Register(t, s)
	ops.OpenScreen.Register(t, s.Screen)
	ops.OpenVsock.Register(t, s.Vsock)
	ops.RecordVM.Register(t, s.Stream)
	s.registerOrders(t)
	s.registerPending(t)
	ops.RegisterActions(t, func(ctx context.Context, vm, action string) (api.Outcome, error) {
		o, err := s.act(ctx, vm, action, true)
		// The VM is queued on the partner, so that host is up and must not be fenced.
		if action == "force-start" && errors.Is(err, ops.ErrElsewhere) {
			return ops.Actions["start"].From(t)(ctx, vm)
		}
		return o, err
	})
}

// registerOrders adds ops.OrderPartner, and serves the partner's calls about single VMs.
func (s *Actions) registerOrders(t ops.Table) {
	l := s.cfg.Link
	reasons := map[string]api.Reason{"shutdown": api.ReasonToldToShutdown, "stop": api.ReasonToldToStop, "switchover": api.ReasonToldToSwitchover}
	reasons["test-failover"] = "" // It has an event of its own.
	ops.OrderPartner.Register(t, func(ctx context.Context, vm, action string) error {
		if _, known := reasons[action]; !known && l.Partner() != "" {
			return api.Errorf(http.StatusNotFound, "a partner can't be told to %.40s a VM", action)
		}
		return l.Order(ctx, vm, action)
	})
	for action, reason := range reasons {
		link.Serve(l, action, func(ctx context.Context, vm link.VM) (_ any, err error) {
			if _, err = s.Act(server.FromPartner(ctx), string(vm), action); err == nil && reason != "" {
				s.cfg.Report.Emit(api.EventCommand, reason, string(vm), "peer", l.Partner())
			}
			return nil, err
		})
	}
	link.Serve(l, link.CallReread, func(ctx context.Context, vm link.VM) (any, error) { return nil, s.Reread(ctx, string(vm)) })
	link.Serve(l, link.CallGiveWay, func(_ context.Context, vm link.VM) (any, error) {
		s.cfg.Report.Log(fmt.Sprintf("VM %s: host %s changes its disks for a user, so this host doesn't zero them meanwhile", vm, l.Partner()))
		return nil, s.cfg.Disks.GiveWay(string(vm))
	})
}
