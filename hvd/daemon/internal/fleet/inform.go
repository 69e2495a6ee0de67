package fleet

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
)

// told is what a VM's process was told.
type told struct {
	pid  int // 0: nothing yet
	what string
}

// Collect takes over the events of the VMs' processes, and tells those that don't know what their definitions say.
func (f *Fleet) Collect(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, AskLimit)
	defer cancel()
	f.Each(func(v *VM) {
		v.TellProtection(ctx)
		v.TellHardware(ctx)
		list, err := v.Socket.Events(ctx)
		if err != nil {
			return // it isn't up, or its state says what is wrong
		}
		list = list[max(0, len(list)-journal.Capacity):]
		for i := range list {
			list[i].VM = v.Name
		}
		f.cfg.Report.Keep(list...)
	})
}

// TellProtection tells a VM's process whether a user wants the VM to have a secondary, unless it knows.
func (v *VM) TellProtection(ctx context.Context) {
	action := "/protect"
	if def, _ := v.Definition(); def.Unprotected {
		action = "/unprotect"
	}
	v.tell(ctx, action, action, &v.protection)
}

// TellHardware has a VM's process look at the definition, unless it knows what that says of the
// virtual hardware, the disks' sizes and the guest's frames. One that knows older hardware, and has
// no copy of the guest, ends; another takes its place.
func (v *VM) TellHardware(ctx context.Context) {
	def, _ := v.Definition()
	v.tell(ctx, "/renew", fmt.Sprint(def.Hardware(), def.Router, def.RouterUndecided, def.Addresses, def.Disks), &v.hardware)
}

// tell gives a VM's process a command, unless it knows what that is for.
func (v *VM) tell(ctx context.Context, action, what string, knows *told) {
	v.tellBy(ctx, what, knows, func(ctx context.Context) bool {
		reply, err := v.Socket.Do(ctx, http.MethodPost, action)
		return err == nil && reply.Status == http.StatusOK
	})
}

// tellBy calls say, which reports whether the VM's process has heard it, unless the process knows what that is for.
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
		return // it isn't up, and is told the next time
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.state.PID == now.pid {
		*knows = now
	}
}

// Introduce lets the VMs' processes know of a new partner.
func (f *Fleet) Introduce(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, AskLimit)
	defer cancel()
	f.Each(func(v *VM) { f.introduce(ctx, v) })
}

// introduce lets a VM's process know of the new partner. A process whose guest runs is told, and another one is replaced. A process that is
// slow to answer is told later: it may have the VM's only copy.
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

// IntroduceLate tells those processes of the new partner that were slow to answer.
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
	// deafFor is how long people are told that a guest doesn't obey its power button. Then nobody waits for that any more.
	deafFor = time.Hour
	// youngGuest is how long after its start a guest's system may not listen to the button yet. Until then the button is pressed again.
	youngGuest = 2 * time.Minute
	// pressEvery is the pause between two presses.
	pressEvery = 5 * time.Second
)

// KeepPressing presses the power button again while the guest is young: its system may not have listened.
func (v *VM) KeepPressing() {
	for range time.Tick(pressEvery) {
		ctx, cancel := context.WithTimeout(context.Background(), AskLimit)
		now, err := v.Socket.VM(ctx)
		again := err == nil && now.Live && v.pressed(now) != nil && time.Duration(now.ClockNS) < youngGuest
		if again {
			_, _ = v.Socket.Do(ctx, http.MethodPost, "/shutdown") // else the next time
		}
		cancel()
		if !again {
			return
		}
	}
}

// Pressed notes when the VM's power button was pressed; nil: it wasn't.
func (v *VM) Pressed(at *time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.power = (time.Time{}); at != nil {
		v.power = *at
	}
}

// pressed is when the VM's power button was pressed, if the guest runs on all the same; else nil.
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
