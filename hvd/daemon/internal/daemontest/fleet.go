package daemontest

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/volume"
)

// Fleet takes the place of fleet.Fleet, without processes. The zero value has no VMs.
type Fleet struct {
	// OnCommand, if it is set before use, plays the VM's process: it may call Set, block, or fail.
	// End calls it with the action "end".
	OnCommand func(ctx context.Context, vm, action string) error

	mu       sync.Mutex
	defs     map[string]volume.Definition
	states   map[string]api.VM
	commands []string
}

// Define replaces all definitions. A new VM is stopped, and the others keep their states.
func (f *Fleet) Define(defs ...volume.Definition) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.defs = map[string]volume.Definition{}
	for _, def := range defs {
		f.defs[def.Name] = def
	}
}

// Set sets the states of VMs, and defines those that are new.
func (f *Fleet) Set(states ...api.VM) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.states == nil {
		f.states = map[string]api.VM{}
	}
	if f.defs == nil {
		f.defs = map[string]volume.Definition{}
	}
	for _, v := range states {
		f.states[v.Name] = v
		if _, ok := f.defs[v.Name]; !ok {
			f.defs[v.Name] = volume.Definition{Name: v.Name}
		}
	}
}

// Commands returns the commands since the last call, each in the form "db /drain" or "db end".
func (f *Fleet) Commands() (list []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	list, f.commands = f.commands, nil
	return list
}

// Definitions returns those of all VMs, sorted by name.
func (f *Fleet) Definitions() (list []volume.Definition) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(f.defs)) {
		list = append(list, f.defs[name])
	}
	return list
}

// UUID returns a VM's UUID in lower case, or "".
func (f *Fleet) UUID(vm string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.ToLower(f.defs[vm].UUID)
}

// State returns what Set has set, or the state of a stopped VM.
func (f *Fleet) State(_ context.Context, vm string) api.VM {
	f.mu.Lock()
	defer f.mu.Unlock()
	if v, ok := f.states[vm]; ok {
		return v
	}
	return api.VM{Name: vm, Role: "standby", Owner: api.OwnerNobody}
}

// States returns those of all VMs, sorted by name.
func (f *Fleet) States(ctx context.Context) (list []api.VM) {
	for _, def := range f.Definitions() {
		list = append(list, f.State(ctx, def.Name))
	}
	return list
}

// VMs is States with the signature of vms.Actions.VMs.
func (f *Fleet) VMs(ctx context.Context) ([]api.VM, error) { return f.States(ctx), nil }

// Command records an action, and passes it to OnCommand.
func (f *Fleet) Command(ctx context.Context, vm, action string) error {
	f.mu.Lock()
	f.commands = append(f.commands, vm+" "+action)
	f.mu.Unlock()
	if f.OnCommand == nil {
		return nil
	}
	return f.OnCommand(ctx, vm, action)
}

// End records the command "end", and stops the VM.
func (f *Fleet) End(ctx context.Context, vm string) error {
	if err := f.Command(ctx, vm, "end"); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.states, vm)
	return nil
}

// Proof answers like a process that is down.
func (f *Fleet) Proof(context.Context, string) (stamp.Proof, error) {
	return stamp.Proof{}, vmsock.ErrDown
}

// Introduce records the command "* introduce".
func (f *Fleet) Introduce(ctx context.Context) { _ = f.Command(ctx, "*", "introduce") }

// Pressed sets the time at which a VM's power button was pressed.
func (f *Fleet) Pressed(vm string, at *time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if v, ok := f.states[vm]; ok {
		v.PowerButton = at
		f.states[vm] = v
	}
}

// Collect does nothing, since there are no processes with events.
func (f *Fleet) Collect(context.Context) {}
