package monitor

import (
	"context"
	"reflect"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// QualifyProtection applies status.Qualify to the VMs that t's operations return. In the daemon,
// api.VM.Protected keeps meaning that there is a secondary.
func (m *Monitor) QualifyProtection(t ops.Table) {
	types := []reflect.Type{reflect.TypeFor[api.VM](), reflect.TypeFor[[]api.VM](), reflect.TypeFor[api.Outcome]()}
	for op, f := range t {
		if op.Type.Kind() != reflect.Func || op.Type.NumOut() == 0 || !slices.Contains(types, op.Type.Out(0)) {
			continue
		}
		t[op] = reflect.MakeFunc(op.Type, func(args []reflect.Value) []reflect.Value {
			results := reflect.ValueOf(f).Call(args)
			if !m.cfg.Loaded.Config().Volume.IsMirror() || status.Tolerant(m.cfg.Mirror(args[0].Interface().(context.Context))) {
				return results
			}
			switch out := results[0].Interface().(type) {
			case api.VM:
				results[0] = reflect.ValueOf(status.Qualify(out))
			case api.Outcome:
				out.VM = status.Qualify(out.VM)
				results[0] = reflect.ValueOf(out)
			case []api.VM:
				for i, v := range out {
					out[i] = status.Qualify(v)
				}
			}
			return results
		}).Interface()
	}
}
