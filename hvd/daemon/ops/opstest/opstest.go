// Package opstest serves operations by a test's fakes.
package opstest

import (
	"context"
	"net/http"
	"reflect"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// Table has each operation for which a fake has a method of the right type, whose name is a part of
// the operation's ID. The longest name counts, and then the last fake.
func Table(fakes ...any) ops.Table {
	t, found := ops.Table{}, map[*ops.Op]int{}
	for _, fake := range fakes {
		v := reflect.ValueOf(fake)
		for _, op := range ops.All {
			if v.Type().AssignableTo(op.Type) {
				t[op] = fake
			}
			for i := range v.NumMethod() {
				if v.Method(i).Type() != op.Type {
					continue
				}
				if name := strings.ToLower(v.Type().Method(i).Name); strings.Contains(strings.ToLower(op.ID), name) && len(name) >= found[op] {
					t[op], found[op] = v.Method(i).Interface(), len(name)
				}
			}
		}
		registerFamilies(t, v)
	}
	return t
}

// registerFamilies adds the methods that serve several operations.
func registerFamilies(t ops.Table, fake reflect.Value) {
	type ctx = context.Context
	for i := range fake.NumMethod() {
		switch f := fake.Method(i).Interface().(type) {
		case func(ctx, string, string) (api.Outcome, error):
			ops.RegisterActions(t, f)
		case func(ctx, ops.SettingsRequest) (api.Settings, error):
			ops.RegisterSettings(t, f)
		case func(_ ctx, on, force bool) (api.Host, error):
			ops.DrainHost.Register(t, func(ctx ctx, _ string, force bool) (api.Host, error) { return f(ctx, true, force) })
			ops.UndrainHost.Register(t, func(ctx ctx, _ string) (api.Host, error) { return f(ctx, false, false) })
		case func(_ ctx, vm string, on bool) (api.VM, error):
			ops.ProtectVM.Register(t, func(ctx ctx, vm string) (api.VM, error) { return f(ctx, vm, true) })
			ops.UnprotectVM.Register(t, func(ctx ctx, vm string) (api.VM, error) { return f(ctx, vm, false) })
		case func(http.ResponseWriter, *http.Request):
			ops.GetMetrics.Register(t, f)
		}
	}
}
