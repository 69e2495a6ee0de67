// Package vmsock connects the daemon to a VM process, through Unix sockets in its run directory.
//
// # Place
//
// hvd/vmproc listens on the sockets. The daemon uses them to read the VM's state and events, to
// forward commands, and to connect to the guest's ports.
//
// # Sockets
//
//	api.sock      HTTP: hvd/api's /v1/vm, without a token, as the directory is private
//	vsock.sock    Firecracker's protocol (its docs/vsock.md, "Host-Initiated Connections"): the
//	              client writes "CONNECT <port>\n" and reads "OK <number>\n", and the guest's
//	              stream follows. If the guest refuses, the connection is closed instead.
//	console.sock  hvd/api/console's stream; exists while the guest runs on this host
//	screen.sock   hvd/screen's RFB; exists while a guest with a screen runs on this host
//
// The process also writes its events to standard error (EventLine), so that the last one before it
// dies isn't lost. Its api.GuestRecord outlives it in the file guest.json. proof.go has the
// messages about a volume that may have gone back in time.
package vmsock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// The file names of the sockets are described in the package comment.
	APIName     = "api.sock"
	VsockName   = "vsock.sock"
	ConsoleName = "console.sock"
	ScreenName  = "screen.sock"
	// maxAnswer is the longest line that answers CONNECT, in bytes.
	maxAnswer = 64
)

// ErrDown means that the VM process isn't listening, or not yet.
var ErrDown = errors.New("the VM's process is not up")

// Client talks to the process of one VM.
type Client struct {
	open func(ctx context.Context, name string) (net.Conn, error)
	http *http.Client
}

// New makes a client for the process whose sockets are in dir.
func New(dir string) *Client {
	return Through(func(ctx context.Context, name string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(dir, name))
	})
}

// Through returns a client that connects by calling open with a socket's file name.
func Through(open func(ctx context.Context, name string) (net.Conn, error)) *Client {
	c := &Client{open: open}
	c.http = &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return c.dial(ctx, APIName) },
		// The process may be restarted between any two requests.
		DisableKeepAlives: true,
	}}
	return c
}

func (c *Client) dial(ctx context.Context, name string) (net.Conn, error) {
	conn, err := c.open(ctx, name)
	if err != nil && ctx.Err() == nil {
		return nil, ErrDown
	}
	return conn, err
}

// Reply is what a VM's process answered.
type Reply struct {
	Status int    // of HTTP
	Type   string // Content-Type
	Body   []byte
}

// Do requests a path below /v1/vm, such as "/start", and returns the reply whatever its status.
func (c *Client) Do(ctx context.Context, method, path string) (Reply, error) {
	a, err := c.send(ctx, method, path, nil)
	if err != nil {
		return Reply{}, err
	}
	defer a.Body.Close()
	b, err := io.ReadAll(io.LimitReader(a.Body, api.MaxBody+1))
	if err != nil {
		return Reply{}, failure(ctx, err)
	}
	if len(b) > api.MaxBody {
		return Reply{}, fmt.Errorf("the VM's process answered with more than %d bytes", api.MaxBody)
	}
	return Reply{a.StatusCode, a.Header.Get("Content-Type"), b}, nil
}

// Stream sends a GET for a path below /v1/vm. The response's body can be read until ctx ends, and
// the caller must close it.
func (c *Client) Stream(ctx context.Context, path string) (*http.Response, error) {
	return c.send(ctx, http.MethodGet, path, nil)
}

func (c *Client) send(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://vm/v1/vm"+path, body)
	if err != nil {
		return nil, err
	}
	a, err := c.http.Do(r)
	if err != nil {
		return nil, failure(ctx, err)
	}
	return a, nil
}

// failure shortens an error of package http to its cause.
func failure(ctx context.Context, err error) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errors.New("the VM's process doesn't answer in time")
	}
	if errors.Is(err, ErrDown) {
		return ErrDown
	}
	return fmt.Errorf("the VM's process: %w", errors.Unwrap(err))
}

// get decodes the JSON of a resource.
func (c *Client) get(ctx context.Context, path string, out any) error {
	r, err := c.Do(ctx, http.MethodGet, path)
	if err != nil {
		return err
	}
	if r.Status != http.StatusOK {
		return fmt.Errorf("the VM's process answered with HTTP status %d", r.Status)
	}
	if err := json.Unmarshal(r.Body, out); err != nil {
		return fmt.Errorf("the VM's process: unexpected answer: %w", err)
	}
	return nil
}

// VM returns the VM's state.
func (c *Client) VM(ctx context.Context) (v api.VM, err error) { return v, c.get(ctx, "", &v) }

// Events returns what happened to the VM since its process started.
func (c *Client) Events(ctx context.Context) (list []api.Event, err error) {
	return list, c.get(ctx, "/events", &list)
}

// Vsock connects to a port of the guest. ctx bounds only the connection's setup.
func (c *Client) Vsock(ctx context.Context, port uint32) (net.Conn, error) {
	conn, err := c.dial(ctx, VsockName)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	err = connect(conn, port)
	if !stop() {
		err = fmt.Errorf("no answer from port %d of the guest in time", port)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// Console connects to the guest's console. It returns ErrDown if the guest doesn't run here.
func (c *Client) Console(ctx context.Context) (net.Conn, error) { return c.dial(ctx, ConsoleName) }

// Screen connects to the guest's screen. It returns ErrDown if this host has none for the guest.
func (c *Client) Screen(ctx context.Context) (net.Conn, error) { return c.dial(ctx, ScreenName) }

// connect performs the client's handshake. It reads no byte beyond the answer's line.
func connect(conn io.ReadWriter, port uint32) error {
	refused := fmt.Errorf("nothing listens on vsock port %d of the guest", port)
	if _, err := fmt.Fprintf(conn, "CONNECT %d\n", port); err != nil {
		return refused
	}
	var line []byte
	for b := make([]byte, 1); ; {
		if _, err := io.ReadFull(conn, b); err != nil {
			return refused
		}
		if b[0] == '\n' {
			break
		}
		if line = append(line, b[0]); len(line) > maxAnswer {
			return errors.New("the VM's process answered CONNECT with a line that is too long")
		}
	}
	if !strings.HasPrefix(string(line), "OK ") {
		return fmt.Errorf("the VM's process answered CONNECT with %q", line)
	}
	return nil
}
