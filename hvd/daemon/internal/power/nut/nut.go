// Package nut reads a UPS's status from a server of Network UPS Tools (RFC 9271).
//
// # Place
//
// Package power polls a Client, and package shutdown decides what follows. The client only reads:
// it is a secondary in NUT's terms, and never switches the UPS.
//
// # Protocol
//
// Each request and each answer is one line, over TCP without TLS. The connection stays open, since
// the server counts a client as logged in only while it is connected.
package nut

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

// maxLine bounds an answer, in bytes. upsd's own limit is 512.
const maxLine = 1024

// Reading is the state of a UPS as the server reports it.
type Reading struct {
	Status string // ups.status, such as "OB LB"
	Charge int    // of the battery, in percent, or -1 if the UPS doesn't report it
	// Login is why the server refused the login. The status can be read without one.
	Login error
}

// Error is the server's code for a request that it refused.
type Error string

var explained = map[Error]string{
	"DATA-STALE":           "the server has lost contact with the UPS",
	"DRIVER-NOT-CONNECTED": "the server's driver for the UPS doesn't run",
	"UNKNOWN-UPS":          "the server has no UPS of that name",
	"ACCESS-DENIED":        "the server denies access",
}

func (e Error) Error() string {
	if text, ok := explained[e]; ok {
		return fmt.Sprintf("%s (%s)", text, string(e))
	}
	return fmt.Sprintf("the server answers %.40q", string(e))
}

// Client keeps a connection to a server. The zero value is ready. It isn't safe for concurrent use.
type Client struct {
	ups   hostcfg.UPS
	conn  net.Conn
	lines *bufio.Reader
	login error
}

// Read polls a UPS. It reconnects after an error, and when the settings have changed.
func (c *Client) Read(ctx context.Context, ups hostcfg.UPS) (Reading, error) {
	if c.conn != nil && c.ups == ups {
		r, err := c.read(ctx)
		if c.conn != nil || ctx.Err() != nil { // otherwise reconnect: the server may have restarted
			return r, err
		}
	}
	if err := c.connect(ctx, ups); err != nil {
		return Reading{}, err
	}
	return c.read(ctx)
}

// Close ends the connection, and with it the login. Read may be called again.
func (c *Client) Close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

func (c *Client) connect(ctx context.Context, ups hostcfg.UPS) error {
	c.Close()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", ups.Address())
	if err != nil {
		return bare(err)
	}
	*c = Client{ups: ups, conn: conn, lines: bufio.NewReaderSize(conn, maxLine)}
	if ups.User == "" {
		return nil
	}
	// RFC 9271 renames LOGIN to ATTACH, which upsd doesn't know yet.
	for _, request := range []string{"USERNAME " + quote(ups.User), "PASSWORD " + quote(ups.Password), "LOGIN " + ups.Name} {
		if _, c.login = c.ask(ctx, request); c.conn == nil {
			return c.login
		} else if c.login != nil {
			break
		}
	}
	return nil
}

func (c *Client) read(ctx context.Context) (Reading, error) {
	status, err := c.get(ctx, "ups.status")
	if err != nil {
		return Reading{}, err
	}
	r := Reading{Status: status, Charge: -1, Login: c.login}
	text, _ := c.get(ctx, "battery.charge") // optional, so its error is ignored
	if charge, err := strconv.ParseFloat(strings.TrimSpace(text), 64); err == nil && charge >= 0 && charge <= 100 {
		r.Charge = int(charge)
	}
	return r, nil
}

func (c *Client) get(ctx context.Context, name string) (string, error) {
	words, err := c.ask(ctx, "GET VAR "+c.ups.Name+" "+name)
	if err != nil {
		return "", err
	}
	if len(words) != 4 || words[0] != "VAR" || !strings.EqualFold(words[1], c.ups.Name) || !strings.EqualFold(words[2], name) {
		c.Close()
		return "", errForeign
	}
	return words[3], nil
}

var errForeign = errors.New("the answer isn't a NUT server's")

// ask sends a request and returns the answer's words. Any error but an Error closes the connection.
func (c *Client) ask(ctx context.Context, request string) ([]string, error) {
	conn := c.conn
	stop := context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	_, err := conn.Write([]byte(request + "\n"))
	var line []byte
	if err == nil {
		line, err = c.lines.ReadSlice('\n')
	}
	words, ok := split(string(line))
	switch {
	case errors.Is(err, bufio.ErrBufferFull), err == nil && (!ok || len(words) == 0):
		err = errForeign
	case err == nil && words[0] == "ERR" && len(words) > 1:
		return nil, Error(words[1])
	}
	if err != nil {
		c.Close()
		return nil, bare(err)
	}
	return words, nil
}

// bare strips the addresses from an error, since the local port would make each one look new.
func bare(err error) error {
	if op := (*net.OpError)(nil); errors.As(err, &op) {
		return op.Err
	}
	return err
}
