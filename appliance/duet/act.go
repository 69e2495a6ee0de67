package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
)

func remove(ctx context.Context, e env) error {
	if err := e.client.Delete(ctx, e.args[0]); err != nil {
		return err
	}
	_, err := fmt.Fprintf(e.out, "VM %s is deleted\n", e.args[0])
	return err
}

// showConsole prints what the guest wrote, without what could harm the terminal that shows it.
func showConsole(ctx context.Context, e env) error {
	text, err := e.client.Console(ctx, e.args[0])
	if elsewhere := (*api.Error)(nil); e.peer != nil && !e.target.fellOver && errors.As(err, &elsewhere) && elsewhere.Status == http.StatusConflict {
		text, err = e.peer.Console(ctx, e.args[0])
	}
	if err != nil {
		return err
	}
	if len(text) == 0 {
		fmt.Fprintf(e.notes, "the guest of VM %s has written nothing on its console yet\n", e.args[0])
	}
	_, err = e.out.Write(harmless(text))
	return err
}

// harmless is text that a terminal can be trusted with: lines and tabs are left.
func harmless(text []byte) []byte {
	return bytes.Map(func(r rune) rune {
		if r < ' ' && r != '\n' && r != '\t' || r >= 0x7f && r < 0xa0 {
			return -1
		}
		return r
	}, text)
}

// agent talks to the agent in a guest.
func agent(ctx context.Context, e env) error {
	var args, out any
	name := e.args[1]
	var info wire.Info
	switch name {
	case wire.Ping:
	case wire.Information:
		out = &info
	case wire.Shutdown:
		args = wire.ShutdownArguments{Mode: wire.PowerOff}
	case wire.Reboot:
		name, args = wire.Shutdown, wire.ShutdownArguments{Mode: wire.Reboot}
	default:
		return fmt.Errorf("%w: the agent can be told to ping, info, shutdown and reboot", errUsage)
	}
	if e.json && out == nil {
		return fmt.Errorf("%w: --json goes with duet vm agent VM info", errUsage)
	}
	conn, err := e.client.Vsock(ctx, e.args[0], wire.Port)
	if err != nil {
		return err
	}
	start := time.Now()
	if err := callAgent(ctx, conn, name, args, out); err != nil {
		return err
	}
	if e.json {
		return e.print(out)
	}
	if out == nil {
		_, err := fmt.Fprintf(e.out, "the agent of VM %s answered in %.1f ms\n", e.args[0], float64(time.Since(start).Microseconds())/1000)
		return err
	}
	return table(e.out, func(w io.Writer) {
		row(w, "boot id", "%s", info.BootID)
		row(w, "uptime", "%.2f s", info.Uptime)
		row(w, "host name", "%s", info.Hostname)
		row(w, "kernel", "%s", info.Kernel)
		for _, a := range info.Addresses {
			row(w, "address", "%s %s", a.Interface, a.Address)
		}
	})
}

// callAgent makes one call on a connection to a guest's agent, and closes it.
func callAgent(ctx context.Context, conn net.Conn, name string, args, out any) error {
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	err := wire.Call(conn, name, args, out)
	if err != nil && ctx.Err() != nil {
		return errors.New("the guest agent doesn't answer in time")
	}
	return err
}

// vsock copies both ways until the guest has ended its stream.
func vsock(ctx context.Context, e env) error {
	port, err := strconv.ParseUint(e.args[1], 10, 32)
	if err != nil {
		return fmt.Errorf("%w: vsock port %.40q", errUsage, e.args[1])
	}
	conn, err := e.client.Vsock(ctx, e.args[0], uint32(port))
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	go func() {
		_, err := io.Copy(conn, e.in)
		half, ok := conn.(interface{ CloseWrite() error })
		if err != nil || !ok || half.CloseWrite() != nil {
			conn.Close()
		}
	}()
	_, err = io.Copy(e.out, conn)
	if errors.Is(err, net.ErrClosed) {
		return nil // interrupted
	}
	return err
}
