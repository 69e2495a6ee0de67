// Package ops declares each operation of a host's API once. Routing, access control, admission, the
// audit log, forwarding to the partner, OpenAPI, the manual and the web UI's types follow from it.
//
// A declaration names the type of the function that carries the operation out. Its parameters are
// a context, the wildcards of the route, the parameters in Op.Query, and the body if there is one.
// It returns a response, an error, or both. The part of the daemon that has such a function puts it
// into a Table, which hvd/daemon/server serves. For streams, that package has code of its own.
package ops

import (
	"cmp"
	"errors"
	"net/http"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
)

// Op describes an operation.
type Op struct {
	ID    string // OpenAPI's operationId
	Route string // a pattern of http.ServeMux
	Text  string // for the manual, in Markdown
	Query string // names of Parameters

	Role    string // the least that a caller needs
	Partner bool   // the partner may ask the API for it, although it isn't Relayed
	Audit   string // for the audit log, with the route's wildcards; what viewers may read has none

	// Action is what the admission policy is asked about before the function runs. An operation that
	// only reads needs none.
	Action admit.Action
	// AsksItself leaves that question to the function, because it takes a claim, or because its
	// arguments matter. Programs beside the daemon always ask by themselves.
	AsksItself bool

	Runs  Place
	Limit time.Duration // default: readLimit for GET, else changeLimit; streams limit each piece instead
	Job   string        // the kind of job that it starts, if any

	// In and Out describe the bodies where the function's types don't: by a value of their type.
	In, Out any
	Lenient bool   // unknown fields of the body are ignored
	Upgrade string // the protocols of its stream

	Section string // of the manual's page
	Type    reflect.Type
}

// Place is where an operation runs. One that can be forwarded returns a response and an error.
type Place int

// The places.
const (
	Here        Place = iota // on the host that is asked, which may call its partner
	InService                // there, in a program beside the daemon: see hvd/api/service
	AtVM                     // on the host where the VM runs
	AtNamedHost              // on the host that ?host= names
)

// ErrElsewhere is how the function of an operation AtVM has it forwarded, before it has done anything.
var ErrElsewhere = errors.New("the VM is on the other host")

// Viewing reports whether the operation only reads what viewers may see. All others are audited,
// and need the web UI's header with a session.
func (op *Op) Viewing() bool { return op.Role == viewer && strings.HasPrefix(op.Route, "GET ") }

// Relayed reports whether the operation is a stream that a host opens at its partner's API. There
// it has a connection of its own, and can't hold up the hosts' session.
func (op *Op) Relayed() bool { return op.Runs == AtVM && (op.Upgrade != "" || op.Out == Binary) }

const (
	// Anybody is the role for logging in and out.
	Anybody          = "anybody"
	viewer, operator = api.RoleViewer, api.RoleOperator

	// Unrecorded is Op.Audit of a step of another operation, or of one that reveals little. It is
	// recorded only when it is denied.
	Unrecorded = "-"

	readLimit, changeLimit = 10 * time.Second, 90 * time.Second
)

// Typed is an operation that an F carries out.
type Typed[F any] struct{ *Op }

var (
	// All are the operations.
	All []*Op
	// Actions are what a VM can be told to do, by the last word of their routes.
	Actions = map[string]Typed[Action]{}
)

func declare[F any](section string, op Op) Typed[F] {
	if !slices.Contains([]string{Anybody, viewer, operator}, op.Role) || (op.Audit == "") != op.Viewing() {
		panic(op.Route + " needs a role, and an audit text unless viewers may read it")
	}
	if strings.HasPrefix(op.Route, "GET ") {
		op.Limit, op.Action = cmp.Or(op.Limit, readLimit), cmp.Or(op.Action, admit.Always)
	}
	if op.Action == "" {
		panic(op.Route + " needs an action")
	}
	op.Section, op.Type, op.Limit = section, reflect.TypeFor[F](), cmp.Or(op.Limit, changeLimit)
	All = append(All, &op)
	return Typed[F]{&op}
}

func service(section string, op Op) *Op {
	op.Runs = InService
	return declare[http.HandlerFunc](section, op).Op
}

func action(section string, op Op) *Op {
	typed := declare[Action](section, op)
	Actions[path.Base(op.Route)] = typed
	return typed.Op
}

// Wildcards are the names in its route.
func (op *Op) Wildcards() (names []string) {
	for part := range strings.SplitSeq(op.Route, "/") {
		if strings.HasPrefix(part, "{") {
			names = append(names, strings.Trim(part, "{}"))
		}
	}
	return names
}

// Table has what carries out a host's operations. Only those in All are served.
type Table map[*Op]any

// Register has f carry the operation out.
func (op Typed[F]) Register(t Table, f F) { t[op.Op] = f }

// From returns what is registered for the operation, or nil.
func (op Typed[F]) From(t Table) F {
	f, _ := t[op.Op].(F)
	return f
}

// Admit has the operations in t ask the gate about their actions first, unless they ask by
// themselves. Their functions return an error last.
func (t Table) Admit(gate *admit.Gate) {
	for op, f := range t {
		if op.Action == admit.Always || op.AsksItself {
			continue
		}
		t[op] = reflect.MakeFunc(op.Type, func(args []reflect.Value) (results []reflect.Value) {
			err := gate.Check(args[0].Interface().(ctx), op.Action)
			if err == nil {
				return reflect.ValueOf(f).Call(args)
			}
			for i := range op.Type.NumOut() - 1 {
				results = append(results, reflect.Zero(op.Type.Out(i)))
			}
			return append(results, reflect.ValueOf(&err).Elem())
		}).Interface()
	}
}

// RegisterActions has act carry out all Actions.
func RegisterActions(t Table, act func(_ ctx, vm, action string) (api.Outcome, error)) {
	for action, op := range Actions {
		op.Register(t, func(ctx ctx, vm string) (api.Outcome, error) { return act(ctx, vm, action) })
	}
}
