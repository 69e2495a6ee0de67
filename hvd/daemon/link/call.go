package link

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
)

// MaxCall bounds a call's argument and its result, in bytes of JSON. Escaping doubles them at
// most, and a control frame has 64 KiB.
const MaxCall = 30 << 10

// served handles one kind of call, from JSON to JSON.
type served func(ctx context.Context, body string) (string, error)

// Serve handles the partner's calls of that name. It must be called before Run. do gets a minute,
// and should not fail with status 404, by which Call recognizes an older release.
func Serve[In, Out any](l *Link, name string, do func(context.Context, In) (Out, error)) {
	l.calls[name] = func(ctx context.Context, body string) (string, error) {
		var in In
		if err := json.Unmarshal([]byte(body), &in); err != nil {
			return "", api.Errorf(http.StatusBadRequest, "%s: %v", name, err)
		}
		out, err := do(ctx, in)
		if err != nil {
			return "", err
		}
		return encode(out)
	}
}

// Call runs what the partner serves under that name. If the partner's release doesn't know it, the
// error has status 501; if there is no session, api.ReasonPartnerDown.
func Call[Out any](ctx context.Context, l *Link, name string, in any) (out Out, err error) {
	body, err := encode(in)
	if err != nil {
		return out, err
	}
	body, err = l.exchange(ctx, wire.Order{Action: name, Body: body})
	if e := (*api.Error)(nil); errors.As(err, &e) && e.Status == http.StatusNotFound {
		return out, api.Errorf(http.StatusNotImplemented, "host %s has an older release: update it first", l.Partner())
	}
	if err != nil {
		return out, err
	}
	return out, json.Unmarshal([]byte(body), &out)
}

func encode(v any) (string, error) {
	b, err := json.Marshal(v)
	if err == nil && len(b) > MaxCall {
		err = api.Errorf(http.StatusRequestEntityTooLarge, "%d bytes are too many for the link between the hosts: the limit is %d", len(b), MaxCall)
	}
	return string(b), err
}

// answer runs a call of the partner's, within the bounds of an order.
func (l *Link) answer(serve served, body string) (string, error) {
	if !l.orders.take() {
		return "", api.Errorf(http.StatusServiceUnavailable, "too much is under way; try again")
	}
	defer l.orders.finish()
	ctx, cancel := context.WithTimeout(context.Background(), orderLimit)
	defer cancel()
	return serve(ctx, body)
}
