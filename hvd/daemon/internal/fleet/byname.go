package fleet

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/volume"
)

// These methods take a VM's name, so that other parts of the daemon can depend on a small interface
// and be tested without processes.

// Definitions returns the definitions of all VMs, sorted by name.
func (f *Fleet) Definitions() (list []volume.Definition) {
	for _, v := range f.List() {
		def, _ := v.Definition()
		def.Name = v.Name
		list = append(list, def)
	}
	return list
}

// UUID returns a VM's UUID in lower case, or "" if there is no such VM.
func (f *Fleet) UUID(name string) string {
	v := f.Find(name)
	if v == nil {
		return ""
	}
	def, _ := v.Definition()
	return strings.ToLower(def.UUID)
}

// State asks a VM's process for its state. A VM that doesn't exist has nothing on this host.
func (f *Fleet) State(ctx context.Context, name string) api.VM {
	if v := f.Find(name); v != nil {
		return v.State(ctx)
	}
	return api.VM{Name: name, Role: RoleWaiting}
}

// States asks all processes at the same time, and returns their states sorted by name.
func (f *Fleet) States(ctx context.Context) []api.VM {
	all := f.states(ctx, func(*VM) bool { return true })
	return slices.SortedFunc(maps.Values(all), func(a, b api.VM) int { return strings.Compare(a.Name, b.Name) })
}

// Command sends an action such as "/drain" to a VM's process. Without a process, the error is
// vmsock.ErrDown.
func (f *Fleet) Command(ctx context.Context, name, action string) error {
	v := f.Find(name)
	if v == nil {
		return vmsock.ErrDown
	}
	reply, err := v.Socket.Do(ctx, http.MethodPost, action)
	if err == nil && reply.Status != http.StatusOK {
		return fmt.Errorf("status %d", reply.Status)
	}
	return err
}

// Proof asks a VM's process which writes the volume must have.
func (f *Fleet) Proof(ctx context.Context, name string) (stamp.Proof, error) {
	v := f.Find(name)
	if v == nil {
		return stamp.Proof{}, vmsock.ErrDown
	}
	ctx, cancel := context.WithTimeout(ctx, AskLimit)
	defer cancel()
	return v.Socket.Proof(ctx)
}

// Pressed records when the partner pressed a VM's power button, in case the VM fails over.
func (f *Fleet) Pressed(name string, at *time.Time) {
	if v := f.Find(name); v != nil {
		v.Pressed(at)
	}
}
