package server

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
)

// redirecting is a listener whose connections are polite.
type redirecting struct{ net.Listener }

// Accept implements net.Listener.
func (l redirecting) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &polite{Conn: conn}, nil
}

// polite is a connection on which a browser that speaks plain HTTP is sent to the address with https, as people leave that out.
// TLS begins with a byte that no request begins with (RFC 8446, section 5.1: 22, a handshake).
type polite struct {
	net.Conn
	begun bool
}

// Read implements net.Conn, for one reader at a time.
func (p *polite) Read(b []byte) (n int, err error) {
	if p.begun || len(b) == 0 {
		return p.Conn.Read(b)
	}
	p.begun = true
	n, err = p.Conn.Read(b[:1])
	if n == 1 && b[0] >= 'A' && b[0] <= 'Z' {
		p.redirect(b[0])
		return 0, io.EOF
	}
	return n, err
}

// redirect answers a request whose first byte has been read. What isn't one gets no answer.
func (p *polite) redirect(first byte) {
	r, err := http.ReadRequest(bufio.NewReader(io.MultiReader(bytes.NewReader([]byte{first}), io.LimitReader(p.Conn, maxHeader))))
	if err != nil || r.Host == "" {
		return
	}
	// A client that is gone misses nothing.
	fmt.Fprintf(p.Conn, "HTTP/1.1 307 Temporary Redirect\r\nLocation: https://%s/\r\nContent-Length: 0\r\nConnection: close\r\n\r\n", r.Host)
}
