package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// fake is a backend with one VM, "db".
type fake struct {
	mu    sync.Mutex
	asked []string
	guest func() (net.Conn, error)

	stream io.ReadCloser

	disks    []api.Disk
	content  []byte     // of disk root
	imported chan error // how images ended
	cut      bool       // exports break off

	services string // where the programs beside the daemon listen
}

func (f *fake) note(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = append(f.asked, fmt.Sprintf(format, args...))
}

func (f *fake) Status(context.Context) api.Status { return api.Status{Sentence: "All is well"} }

func (f *fake) Host(context.Context) api.Host { return api.Host{Name: "a"} }

func (f *fake) Drain(_ context.Context, on, _ bool) (api.Host, error) {
	f.note("drain %t", on)
	if !on {
		return api.Host{}, api.Errorf(http.StatusInternalServerError, "the file stays")
	}
	return api.Host{Name: "a", Drained: true}, nil
}

func (f *fake) Definition(_ context.Context, name string) (json.RawMessage, error) {
	f.note("definition %s", name)
	return json.RawMessage(`{"name":"db"}`), nil
}

func (f *fake) ChangeDefinition(_ context.Context, name string, patch []byte) (json.RawMessage, error) {
	f.note("redefine %s %s", name, patch)
	return json.RawMessage(`{"name":"db","memory_mib":4096}`), nil
}

func (f *fake) Protect(_ context.Context, name string, on bool) (api.VM, error) {
	f.note("protect %s %t", name, on)
	if on {
		return api.VM{}, api.Errorf(http.StatusServiceUnavailable, "no volume")
	}
	return api.VM{Name: name, Unprotected: true}, nil
}

func (f *fake) Pair(_ context.Context, code string) (api.Host, error) {
	f.note("pair %s", code)
	return api.Host{Name: "a", Peer: "b"}, nil
}

func (f *fake) Unpair(context.Context) (api.Host, error) {
	f.note("unpair")
	return api.Host{}, api.Errorf(http.StatusConflict, "host a has no partner")
}

func (f *fake) Check(context.Context) []api.Finding {
	return []api.Finding{{What: "KVM", Grade: api.Fine, Line: "there"}}
}

func (f *fake) VMs(context.Context) ([]api.VM, error) { return []api.VM{{Name: "db"}}, nil }

func (f *fake) VM(_ context.Context, name string) (api.VM, error) {
	if name != "db" {
		return api.VM{}, api.Errorf(http.StatusNotFound, "there is no VM %q", name)
	}
	return api.VM{Name: name, Role: "primary"}, nil
}

func (f *fake) Create(_ context.Context, definition []byte) (api.VM, error) {
	f.note("create %s", definition)
	return api.VM{Name: "new"}, nil
}

func (f *fake) Delete(_ context.Context, name string) error {
	f.note("delete %s", name)
	return errors.New("the disk\nis on fire")
}

func (f *fake) Act(_ context.Context, name, action string) (api.Outcome, error) {
	f.note("POST %s /%s", name, action)
	if action == "stop" {
		return api.Outcome{}, api.Errorf(http.StatusConflict, "it is off already")
	}
	return api.Outcome{}, nil
}

func (f *fake) ConsoleText(_ context.Context, name string) ([]byte, error) {
	f.note("GET %s /console", name)
	return []byte("login: "), nil
}

func (f *fake) Record(_ context.Context, name, path string) (*http.Response, error) {
	f.note("stream %s %s", name, path)
	if name != "db" {
		return nil, api.Errorf(http.StatusNotFound, "there is no VM %q", name)
	}
	if f.stream == nil {
		return &http.Response{StatusCode: http.StatusConflict, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(`{"error":"not now"}`))}, nil
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/octet-stream"}}, Body: f.stream}, nil
}

func (f *fake) Order(_ context.Context, name, action string) error {
	f.note("order %s %s", action, name)
	return nil
}

func (f *fake) Vsock(_ context.Context, name string, port uint32) (net.Conn, error) {
	f.note("vsock %s %d", name, port)
	return f.guest()
}

func (f *fake) Console(_ context.Context, name string) (net.Conn, error) {
	f.note("console %s", name)
	return f.guest()
}

func (f *fake) Screen(_ context.Context, name string) (net.Conn, error) {
	f.note("screen %s", name)
	return f.guest()
}

func (f *fake) Events(context.Context, time.Time, string, bool) []api.Event { return nil }

func (f *fake) Outages(context.Context) []api.Outage { return nil }

const token = "s3cret"
