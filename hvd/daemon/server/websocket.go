package server

import (
	"context"
	"net"
	"net/http"

	"github.com/coder/websocket"
)

// socket carries a VM's stream over a WebSocket (RFC 6455), as browsers have no other: its bytes are those of the
// binary messages, cut anywhere. Pages of other sites are refused by their Origin.
func socket(w http.ResponseWriter, r *http.Request, connect func(ctx context.Context, vm string) (net.Conn, error)) {
	ctx, cancel := context.WithTimeout(r.Context(), streamLimit)
	defer cancel()
	guest, err := connect(ctx, r.PathValue("name"))
	if err != nil {
		answer(w, nil, err)
		return
	}
	defer guest.Close()
	c, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // the client has its answer
	}
	defer c.CloseNow()
	splice(websocket.NetConn(context.Background(), c, websocket.MessageBinary), guest, nil)
}
