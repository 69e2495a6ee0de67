package server

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/console"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// vsock turns the connection into a stream to a port of the guest.
func (h *handler) vsock(w http.ResponseWriter, r *http.Request) {
	port, err := strconv.ParseUint(r.PathValue("port"), 10, 32)
	if err != nil {
		api.WriteError(w, api.Errorf(http.StatusBadRequest, "vsock port %.40q: expected 0 to 4294967295", r.PathValue("port")))
		return
	}
	stream(w, r, api.Protocol, func(ctx context.Context) (net.Conn, error) {
		return ops.OpenVsock.From(h.Table)(ctx, r.PathValue("name"), uint32(port))
	})
}

// console answers with the last output, or with a stream where one is asked for.
func (h *handler) console(w http.ResponseWriter, r *http.Request) {
	switch c, vm := ops.OpenConsole.From(h.Table), r.PathValue("name"); r.Header.Get("Upgrade") {
	case "websocket":
		socket(w, r, c.Console)
	case "":
		ctx, cancel := context.WithTimeout(r.Context(), ops.OpenConsole.Limit)
		defer cancel()
		text, err := c.ConsoleText(ctx, vm)
		if err != nil {
			answer(w, nil, err)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		_, _ = w.Write(text) // a client that is gone misses nothing
	default:
		stream(w, r, console.Protocol, func(ctx context.Context) (net.Conn, error) { return c.Console(ctx, vm) })
	}
}

// stream turns the connection into one to the guest.
func stream(w http.ResponseWriter, r *http.Request, protocol string, connect func(ctx context.Context) (net.Conn, error)) {
	if !strings.EqualFold(r.Header.Get("Upgrade"), protocol) || !strings.EqualFold(r.Header.Get("Connection"), "upgrade") {
		w.Header().Set("Upgrade", protocol)
		api.WriteError(w, api.Errorf(http.StatusUpgradeRequired, "this is a stream: ask with Connection: Upgrade and Upgrade: %s", protocol))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), streamLimit)
	defer cancel()
	guest, err := connect(ctx)
	if err != nil {
		answer(w, nil, err)
		return
	}
	defer guest.Close()
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		answer(w, nil, err)
		return
	}
	defer conn.Close()
	head := "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + protocol + "\r\n\r\n"
	conn.SetWriteDeadline(time.Now().Add(headerTimeout))
	if _, err := io.WriteString(conn, head); err != nil {
		return
	}
	conn.SetDeadline(time.Time{})
	var first []byte
	if n := buffered.Reader.Buffered(); n > 0 {
		first, _ = buffered.Reader.Peek(n)
	}
	splice(conn, guest, first)
}

// splice copies both ways until both have ended; first goes to the guest before anything else. An end of one way is
// passed on as such, an error ends both.
func splice(client, guest net.Conn, first []byte) {
	var both sync.WaitGroup
	copyOne := func(to, from net.Conn, first []byte) {
		var err error
		if len(first) > 0 { // even an empty write fails once the guest has hung up, and its last bytes would be lost
			_, err = to.Write(first)
		}
		if err == nil {
			var w io.Writer = to
			if to == client {
				w = impatient{client}
			}
			_, err = io.Copy(w, from)
		}
		half, ok := to.(interface{ CloseWrite() error })
		if err != nil || !ok || half.CloseWrite() != nil {
			client.Close()
			guest.Close()
		}
	}
	both.Go(func() { copyOne(guest, client, first) })
	both.Go(func() { copyOne(client, guest, nil) })
	both.Wait()
}

// unreadLimit is for how long a client may take nothing of what waits for it. Each stream holds a connection, and a guest has few.
const unreadLimit = 10 * time.Minute

// impatient is a client whose writes fail after unreadLimit.
type impatient struct{ client net.Conn }

// Write implements io.Writer.
func (w impatient) Write(p []byte) (int, error) {
	if err := w.client.SetWriteDeadline(time.Now().Add(unreadLimit)); err != nil {
		return 0, err
	}
	n, err := w.client.Write(p)
	return n, cmp.Or(err, w.client.SetWriteDeadline(time.Time{}))
}
