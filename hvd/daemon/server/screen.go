package server

import (
	"context"
	"net"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// screen turns the connection into a stream to a guest's screen. A request for no stream learns why there would be none, if
// that is so: a browser isn't told why its WebSocket was refused.
func (h *handler) screen(w http.ResponseWriter, r *http.Request) {
	open := ops.OpenScreen.From(h.Table)
	connect := func(ctx context.Context) (net.Conn, error) { return open(ctx, r.PathValue("name")) }
	switch r.Header.Get("Upgrade") {
	case "websocket":
		socket(w, r, open)
		return
	case "":
		ctx, cancel := context.WithTimeout(r.Context(), streamLimit)
		defer cancel()
		guest, err := connect(ctx)
		if err != nil {
			answer(w, nil, err)
			return
		}
		guest.Close()
	}
	stream(w, r, api.ScreenProtocol, connect)
}
