package server

import (
	"context"
	"net"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
)

// screen turns the connection into a stream to a guest's screen. A request for no stream learns why there would be none, if
// that is so: a browser isn't told why its WebSocket was refused.
func (h *handler) screen(w http.ResponseWriter, r *http.Request) {
	connect := func(ctx context.Context) (net.Conn, error) { return h.b.Screen(ctx, r.PathValue("name")) }
	switch r.Header.Get("Upgrade") {
	case "websocket":
		socket(w, r, h.b.Screen)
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
