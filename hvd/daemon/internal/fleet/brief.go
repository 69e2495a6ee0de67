package fleet

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// Brief sends each VM's process the host's state, the rules from the VM's current definition, and
// the partner's record of the guest. A process that waits in the start order also gets the states
// of the VMs that it waits for. partner returns the partner's replica of a VM, or nil.
func (f *Fleet) Brief(ctx context.Context, host upkeep.Brief, partner func(vm string) *api.Copy) {
	ordered := f.states(ctx, func(v *VM) bool { def, _ := v.Definition(); return len(def.After()) > 0 })
	var names []string
	for _, v := range f.List() {
		def, _ := v.Definition()
		if ordered[v.Name].Waits != nil {
			names = append(names, def.After()...)
		}
	}
	awaited := f.states(ctx, func(v *VM) bool { return slices.Contains(names, v.Name) })
	f.Each(func(v *VM) {
		def, _ := v.Definition()
		f.ends.note(v.dir, def.UUID)
		b := host
		b.Rules = upkeep.RulesOf(def)
		if c := partner(v.Name); c != nil {
			b.Record = c.Record
		}
		if ordered[v.Name].Waits == nil {
			what, _ := json.Marshal(b) // A Brief always encodes.
			v.tellBy(ctx, string(what), &v.briefed, func(ctx context.Context) bool { return v.Socket.Brief(ctx, b) == nil })
			return
		}
		b.Others = map[string]upkeep.Other{}
		for _, name := range def.After() {
			b.Others[name] = f.other(name, awaited[name], partner(name))
		}
		ctx, cancel := context.WithTimeout(ctx, AskLimit)
		defer cancel()
		_ = v.Socket.Brief(ctx, b) // The next Brief retries.
	})
}

func (f *Fleet) states(ctx context.Context, wanted func(*VM) bool) map[string]api.VM {
	var mu sync.Mutex
	var all sync.WaitGroup
	states := map[string]api.VM{}
	for _, v := range f.List() {
		if !wanted(v) {
			continue
		}
		all.Go(func() {
			s := v.State(ctx)
			mu.Lock()
			defer mu.Unlock()
			states[v.Name] = s
		})
	}
	all.Wait()
	return states
}

// other sums up a VM's replicas for the VMs that wait for it. there is the partner's, or nil.
func (f *Fleet) other(name string, here api.VM, there *api.Copy) upkeep.Other {
	v := f.Find(name)
	if v == nil {
		return upkeep.Other{NotUp: api.ReasonNotFound}
	}
	def, _ := v.Definition()
	if there == nil {
		return upkeep.OtherOf(def, here.Copy())
	}
	return upkeep.OtherOf(def, here.Copy(), *there)
}
