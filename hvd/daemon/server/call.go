package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/settings"
)

// call serves an operation by its function, whose parameters it takes from the request.
func call(op *ops.Op, function any) http.HandlerFunc {
	f, wildcards, query := reflect.ValueOf(function), op.Wildcards(), strings.Fields(op.Query)
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), op.Limit)
		defer cancel()
		args := []reflect.Value{reflect.ValueOf(ctx)}
		for _, name := range wildcards {
			args = append(args, reflect.ValueOf(r.PathValue(name)))
		}
		for i := 0; len(args) < f.Type().NumIn(); i++ {
			var err error
			arg := reflect.New(f.Type().In(len(args)))
			if i < len(query) {
				err = parameter(r, query[i], arg.Interface())
			} else {
				err = body(r, op, arg.Interface())
			}
			if err != nil {
				answer(w, nil, err)
				return
			}
			args = append(args, arg.Elem())
		}
		var out any = struct{}{}
		var err error
		for _, v := range f.Call(args) {
			if v.Type() == reflect.TypeFor[error]() {
				err, _ = v.Interface().(error)
			} else if out = v.Interface(); v.Kind() == reflect.Slice && v.IsNil() {
				out = []any{} // none is [], not null
			}
		}
		if err == nil {
			auditResult(auditEntry(ctx), op, out)
		}
		answer(w, shown(ctx, out), err)
	}
}

// parameter reads one of the query.
func parameter(r *http.Request, name string, to any) (err error) {
	text, expected := r.URL.Query().Get(name), "a number"
	var n uint64
	switch to := to.(type) {
	case *string:
		*to = text
	case *bool:
		*to = queryFlag(r, name)
	case *time.Time:
		*to, err = time.Parse(time.RFC3339Nano, text)
		expected = "a time such as 2026-01-02T15:04:05Z"
	default:
		n, err = strconv.ParseUint(text, 10, 62)
		reflect.ValueOf(to).Elem().SetInt(int64(n))
	}
	if err != nil && (text != "" || ops.Parameters[name].Required) {
		return api.Errorf(http.StatusBadRequest, "%s=%.60q: expected %s", name, text, expected)
	}
	return nil
}

// queryFlag is true for all but an explicit no, so that a dry run never changes anything.
func queryFlag(r *http.Request, name string) bool {
	q := r.URL.Query()
	return q.Has(name) && !slices.Contains([]string{"false", "0"}, strings.ToLower(q.Get(name)))
}

// body reads the request's: as it is, as JSON in UTF-8, or decoded. A person may have written it.
func body(r *http.Request, op *ops.Op, to any) error {
	b, err := io.ReadAll(r.Body)
	raw, isRaw := to.(*[]byte)
	switch text, isText := to.(*json.RawMessage); {
	case err != nil:
	case isRaw:
		*raw = b
	case isText:
		*text, err = settings.Clean(b)
	case op.Lenient && json.NewDecoder(bytes.NewReader(b)).Decode(to) == nil:
	case op.Lenient || len(bytes.TrimSpace(b)) > 0:
		reflect.ValueOf(to).Elem().SetZero()
		err = settings.Decode(b, to)
	}
	if err != nil {
		return api.Errorf(http.StatusBadRequest, "request: %v", err)
	}
	return nil
}

// answer writes v, or the error if there is one.
func answer(w http.ResponseWriter, v any, err error) {
	if err != nil {
		api.WriteError(w, asError(err))
		return
	}
	api.WriteJSON(w, v)
}

func asError(err error) *api.Error {
	var e *api.Error
	switch {
	case errors.As(err, &e):
		return e
	case errors.Is(err, vmsock.ErrDown):
		return api.Errorf(http.StatusServiceUnavailable, "%v", err)
	case errors.Is(err, context.DeadlineExceeded):
		return api.Errorf(http.StatusGatewayTimeout, "it takes too long; it may yet happen")
	}
	return api.Errorf(http.StatusInternalServerError, "%v", err)
}
