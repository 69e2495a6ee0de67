package partner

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

// Forwarder makes operations run on the host that their declarations name.
type Forwarder struct {
	Name string // of this host
	Link *link.Link
	// Older has the operations for a partner whose release doesn't know their calls.
	Older ops.Table
	table ops.Table
}

// Wrap replaces the operations in t that may be for the partner. Such an operation travels as a
// call with its ID and its function's arguments.
func (w Forwarder) Wrap(t ops.Table) {
	w.table = t
	for op, f := range t {
		if op.Runs != ops.AtVM && op.Runs != ops.AtNamedHost || op.Relayed() {
			continue
		}
		here := reflect.ValueOf(f)
		link.Serve(w.Link, op.ID, func(ctx context.Context, in []json.RawMessage) (any, error) {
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
		t[op] = reflect.MakeFunc(op.Type, func(args []reflect.Value) []reflect.Value {
			out, err := w.runHere(op, here, args)
			if errors.Is(err, ops.ErrElsewhere) {
				out, err = w.runThere(op, args)
				if link.UnknownCall(err) && w.Older[op] != nil {
					out, err = invoke(reflect.ValueOf(w.Older[op]), args)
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
func (w Forwarder) runHere(op *ops.Op, f reflect.Value, args []reflect.Value) (reflect.Value, error) {
	host, err := "", ops.ErrElsewhere
	if op.Runs == ops.AtNamedHost {
		host = strings.TrimSpace(args[1+slices.Index(append(op.Wildcards(), strings.Fields(op.Query)...), "host")].String())
	}
	switch {
	case host == "" || strings.EqualFold(host, w.Name):
		return invoke(f, args)
	case !strings.EqualFold(host, w.Link.Partner()):
		err = api.Errorf(http.StatusNotFound, "host %.63q is neither this host, %s, nor its partner", host, w.Name)
	case op == ops.ConfirmSettings.Op:
		err = cmp.Or(w.reach(args[0].Interface().(context.Context)), err)
	}
	return reflect.Zero(op.Type.Out(0)), err
}

func (w Forwarder) runThere(op *ops.Op, args []reflect.Value) (reflect.Value, error) {
	var in []any
	for _, arg := range args {
		in = append(in, arg.Interface())
	}
	out := reflect.New(op.Type.Out(0))
	result, err := link.Call[json.RawMessage](in[0].(context.Context), w.Link, op.ID, in[1:])
	if err == nil {
		err = json.Unmarshal(result, out.Interface())
	} else if e, ok := errors.AsType[*api.Error](err); ok && op.Runs == ops.AtVM {
		// The answer is the same whichever host was asked.
		var answered bool
		e.Line, answered = strings.CutPrefix(e.Line, "host "+w.Link.Partner()+": ")
		if !answered && e.Reason == api.ReasonUndecided {
			err = w.Link.AnswerLost(args[1].String())
		} else if !answered && e.Reason == api.ReasonPartnerDown {
			e.Line = fmt.Sprintf("VM %s runs on host %s, which this host isn't in session with: ask host %[2]s itself", args[1], w.Link.Partner())
		}
	}
	return out.Elem(), err
}

// reach tries the partner's API over the management network. Without this check, the direct cable
// would carry a confirmation also to a host that its new settings have cut off.
func (w Forwarder) reach(ctx context.Context) error {
	theirs, err := ops.GetSettings.From(w.table)(ctx, w.Link.Partner())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, link.SlowCall)
	defer cancel()
	for _, address := range theirs.Addresses {
		c := api.Dial(api.Config{Address: address, Fingerprint: w.Link.Fingerprint()})
		_, err := c.Host(ctx)
		c.Close()
		if _, answered := errors.AsType[*api.Error](err); err == nil || answered {
			return nil
		}
	}
	return api.Refusef(http.StatusConflict, api.ReasonBusy,
		"host %s doesn't reach host %s over the network (at %s): confirm the change at that host, if you reach it",
		w.Name, theirs.Host, cmp.Or(strings.Join(theirs.Addresses, ", "), "no address"))
}
