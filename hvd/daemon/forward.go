package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/server"
)

// forwardOperations makes the registered operations run where they are declared to. One goes to the
// partner as a call with its ID and its function's arguments. older is for a partner without that call.
func (d *instance) forwardOperations(older ops.Table) {
	for op, f := range d.ops {
		if op.Runs != ops.AtVM && op.Runs != ops.AtNamedHost || op.Relayed() {
			continue
		}
		here := reflect.ValueOf(f)
		link.Serve(d.link, op.ID, func(ctx context.Context, in []json.RawMessage) (any, error) {
			args := []reflect.Value{reflect.ValueOf(server.FromPartner(ctx))}
			for i := range op.Type.NumIn() - 1 {
				arg := reflect.New(op.Type.In(i + 1))
				if len(in) != op.Type.NumIn()-1 || json.Unmarshal(in[i], arg.Interface()) != nil {
					return nil, api.Errorf(http.StatusBadRequest, "%s takes other arguments in this release", op.ID)
				}
				args = append(args, arg.Elem())
			}
			out, err := invoke(here, args)
			return out.Interface(), err
		})
		d.ops[op] = reflect.MakeFunc(op.Type, func(args []reflect.Value) []reflect.Value {
			out, err := d.runHere(op, here, args)
			if errors.Is(err, ops.ErrElsewhere) {
				if out, err = d.runThere(op, args); unknownCall(err) && older[op] != nil {
					out, err = invoke(reflect.ValueOf(older[op]), args)
				}
			}
			return []reflect.Value{out, reflect.ValueOf(&err).Elem()}
		}).Interface()
	}
}

func invoke(f reflect.Value, args []reflect.Value) (reflect.Value, error) {
	results := f.Call(args)
	err, _ := results[1].Interface().(error)
	return results[0], err
}

// runHere fails with ops.ErrElsewhere if the operation is for the partner.
func (d *instance) runHere(op *ops.Op, f reflect.Value, args []reflect.Value) (reflect.Value, error) {
	host, err := "", ops.ErrElsewhere
	if op.Runs == ops.AtNamedHost {
		host = strings.TrimSpace(args[1+slices.Index(append(op.Wildcards(), strings.Fields(op.Query)...), "host")].String())
	}
	switch {
	case host == "" || strings.EqualFold(host, d.name):
		return invoke(f, args)
	case !strings.EqualFold(host, d.link.Partner()):
		err = api.Errorf(http.StatusNotFound, "host %.63q is neither this host, %s, nor its partner", host, d.name)
	case op == ops.ConfirmSettings.Op:
		err = cmp.Or(d.configurer.reachPartner(args[0].Interface().(context.Context)), err)
	}
	return reflect.Zero(op.Type.Out(0)), err
}

func (d *core) runThere(op *ops.Op, args []reflect.Value) (reflect.Value, error) {
	var in []any
	for _, arg := range args {
		in = append(in, arg.Interface())
	}
	out := reflect.New(op.Type.Out(0))
	result, err := link.Call[json.RawMessage](in[0].(context.Context), d.link, op.ID, in[1:])
	if err == nil {
		err = json.Unmarshal(result, out.Interface())
	} else if e, ok := errors.AsType[*api.Error](err); ok && op.Runs == ops.AtVM {
		// The answer is the same whichever host was asked.
		var answered bool
		if e.Line, answered = strings.CutPrefix(e.Line, "host "+d.link.Partner()+": "); !answered && e.Reason == api.ReasonUndecided {
			err = d.answerLost(args[1].String())
		} else if !answered && e.Reason == api.ReasonPartnerDown {
			e.Line = fmt.Sprintf("VM %s runs on host %s, which this host isn't in session with: ask host %[2]s itself", args[1], d.link.Partner())
		}
	}
	return out.Elem(), err
}

func (d *core) answerLost(vm string) error {
	return api.Errorf(http.StatusGatewayTimeout,
		"VM %s: host %s was asked, and its answer was lost: it may have happened; duet status says how the VM is", vm, d.link.Partner())
}
