package fleet

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/volume"
)

// told is the last value that a VM's process has acknowledged.
type told struct {
	pid  int // 0 before the first value
	what string
}

// Collect sends the VMs' processes any changes of their definitions, and fetches their events.
func (f *Fleet) Collect(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, AskLimit)
	defer cancel()
	f.Each(func(v *VM) {
		v.TellProtection(ctx)
		v.TellHardware(ctx)
		list, err := v.Socket.Events(ctx)
		if err != nil {
			return // The process isn't up, or the VM's state reports the fault.
		}
		list = list[max(0, len(list)-journal.Capacity):]
		for i := range list {
			list[i].VM = v.Name
		}
		f.cfg.Report.Keep(list...)
	})
}

// TellProtection sends a VM's process whether the VM is to be protected, if that has changed.
// Calls take turns, since an outdated value could otherwise reach the process last and stay there.
func (v *VM) TellProtection(ctx context.Context) {
	v.protecting.Lock()
	defer v.protecting.Unlock()
	action := "/protect"
	if def, _ := v.Definition(); def.Unprotected {
		action = "/unprotect"
	}
	v.tell(ctx, action, action, &v.protection)
}

// TellHardware makes a VM's process reread the definition if the virtual hardware, the disks or the
// frame filter have changed. A process with outdated hardware and no replica is then replaced.
func (v *VM) TellHardware(ctx context.Context) {
	def, _ := v.Definition()
	v.mu.Lock()
	cds := v.cds
	v.mu.Unlock()
	v.tell(ctx, "/renew", cds+fmt.Sprint(def.Hardware(), def.Router, def.RouterUndecided, def.Addresses, def.LinksDown(), def.Disks), &v.hardware)
}

// noteCDs keeps what TellHardware must know of a VM's CDs and the definition doesn't show: where
// the present one lies, and whether a former one is still reserved.
func (v *VM) noteCDs(def volume.Definition, c volume.Contents) {
	cds := fmt.Sprint(slices.ContainsFunc(c.Drafts, func(d volume.Draft) bool { return d.HoldsCDOf(def) }))
	if i, _ := def.Drive(); def.CD != "" && i < len(c.Places[def.Name]) {
		cds += fmt.Sprint(c.Places[def.Name][i])
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.cds = cds
}

// tell posts an action to a VM's process, unless that process has already acknowledged what.
func (v *VM) tell(ctx context.Context, action, what string, knows *told) {
	v.tellBy(ctx, what, knows, func(ctx context.Context) bool {
		reply, err := v.Socket.Do(ctx, http.MethodPost, action)
		return err == nil && reply.Status == http.StatusOK
	})
}

// tellBy is tell with the caller's function, which sends the value and reports success.
func (v *VM) tellBy(ctx context.Context, what string, knows *told, say func(context.Context) bool) {
	v.mu.Lock()
	now, running := told{v.state.PID, what}, v.state.Running
	known := now == *knows
	v.mu.Unlock()
	if known || !running {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, AskLimit)
	defer cancel()
	if !say(ctx) {
		return // The next call retries.
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.state.PID == now.pid {
		*knows = now
	}
}

// Introduce notifies the VMs' processes of a new partner.
func (f *Fleet) Introduce(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, AskLimit)
	defer cancel()
	f.Each(func(v *VM) { f.introduce(ctx, v) })
}

// introduce notifies a process whose guest runs of the new partner, and replaces any other. One
// that doesn't answer is left to IntroduceLate, since it may have the VM's only replica.
func (f *Fleet) introduce(ctx context.Context, v *VM) {
	state := v.State(ctx)
	v.mu.Lock()
	v.late = state.Silent
	v.mu.Unlock()
	switch {
	case state.Silent:
		return
	case !state.Live:
		f.replace(v)
		return
	}
	if reply, err := v.Socket.Do(ctx, http.MethodPost, "/peer"); err != nil || reply.Status/100 != 2 {
		f.cfg.Report.Emit(api.EventPartner, api.ReasonPartnerAwaits, v.Name)
	}
}

// IntroduceLate retries Introduce for the processes that didn't answer.
func (f *Fleet) IntroduceLate(ctx context.Context) {
	for _, v := range f.List() {
		v.mu.Lock()
		late := v.late
		v.mu.Unlock()
		if late {
			ctx, cancel := context.WithTimeout(ctx, 2*AskLimit)
			f.introduce(ctx, v)
			cancel()
		}
	}
}

const (
	// deafFor is how long the status shows that a guest ignores its power button.
	deafFor = time.Hour
	// youngGuest is how long a booting guest may take to start listening to the button.
	youngGuest = 2 * time.Minute
	pressEvery = 5 * time.Second
)

// KeepPressing repeats the press of the power button while the guest may still be booting.
func (v *VM) KeepPressing() {
	for range time.Tick(pressEvery) {
		ctx, cancel := context.WithTimeout(context.Background(), AskLimit)
		now, err := v.Socket.VM(ctx)
		again := err == nil && now.Live && v.pressed(now) != nil && time.Duration(now.ClockNS) < youngGuest
		if again {
			_, _ = v.Socket.Do(ctx, http.MethodPost, "/shutdown") // The next tick retries.
		}
		cancel()
		if !again {
			return
		}
	}
}

// Pressed records when the VM's power button was pressed. nil means that it wasn't.
func (v *VM) Pressed(at *time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.power = time.Time{}
	if at != nil {
		v.power = *at
	}
}

// pressed returns when the VM's power button was pressed, if the guest still runs, or else nil.
func (v *VM) pressed(now api.VM) *time.Time {
	v.mu.Lock()
	defer v.mu.Unlock()
	if now.Role == "standby" || time.Since(v.power) > deafFor {
		v.power = time.Time{}
	}
	if at := v.power; now.Live && !at.IsZero() {
		return &at
	}
	return nil
}
