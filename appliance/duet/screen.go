package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// firstVNCPort is that of display 0. The first free one of vncPorts from there on is taken, as viewers expect them there.
	firstVNCPort, vncPorts = 5900, 100
	// passwordLimit is how long a viewer may take until it has shown the password, which somebody may have to type.
	passwordLimit = 5 * time.Minute
	// maxWrongPasswords is how many end the command: 8 characters don't stand up to guessing without end.
	maxWrongPasswords = 20
)

// A host that has a viewer's stream is asked every pulseEvery whether it is there, and may take pulseLimit. One that dies closes
// nothing, and a still picture is silent anyway.
var pulseEvery, pulseLimit = time.Second, 10 * time.Second

// gateway joins VNC viewers to the screen of a VM.
type gateway struct {
	env      env
	name     string
	password string
	hosts    []*api.Client
	first    atomic.Int32 // the host that is tried first
	wrong    atomic.Int32 // passwords so far
	stop     context.CancelCauseFunc
	notes    sync.Mutex
}

var errGuessed = fmt.Errorf("%d wrong passwords were tried, so the screen is closed: run the command again for a new one", maxWrongPasswords)

// serveScreen serves viewers until it is interrupted.
func serveScreen(ctx context.Context, e env) error {
	address := e.text("listen")
	if _, _, err := net.SplitHostPort(address); address != "" && err != nil {
		return fmt.Errorf("%w: --listen takes an address such as 127.0.0.1:5901", errUsage)
	}
	g := &gateway{env: e, name: e.args[0], password: newPassword(), hosts: []*api.Client{e.client}}
	if e.peer != nil {
		g.hosts = append(g.hosts, e.peer)
	}
	conn, _, err := g.dial(ctx) // nobody starts a viewer in vain
	if err != nil {
		return err
	}
	conn.Close()
	l, err := listenVNC(address)
	if err != nil {
		return err
	}
	defer l.Close()
	if _, err := fmt.Fprintf(e.out, "address   %s\npassword  %s\n", l.Addr(), g.password); err != nil {
		return err
	}
	if at, ok := l.Addr().(*net.TCPAddr); ok && !at.IP.IsLoopback() {
		g.say("VNC isn't encrypted: whoever listens on the network between a viewer and this machine reads the keys and the picture")
	}
	g.say("a VNC viewer finds the screen of VM %s there; Ctrl-C ends it", g.name)
	return g.accept(ctx, l)
}

// listenVNC listens at an address, or without one at a free port of this machine's own.
func listenVNC(address string) (l net.Listener, err error) {
	if address != "" {
		return net.Listen("tcp", address)
	}
	for i := range vncPorts {
		if l, err = net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(firstVNCPort+i)); err == nil {
			break
		}
	}
	return l, err
}

func (g *gateway) say(format string, args ...any) {
	g.notes.Lock()
	defer g.notes.Unlock()
	fmt.Fprintln(g.env.notes, api.OneLine(fmt.Sprintf(format, args...))) // what can't be told can't be helped
}

// accept serves each viewer that comes, until ctx ends.
func (g *gateway) accept(ctx context.Context, l net.Listener) error {
	var all sync.WaitGroup
	defer all.Wait()
	ctx, g.stop = context.WithCancelCause(ctx)
	defer g.stop(nil)
	context.AfterFunc(ctx, func() { l.Close() })
	for {
		viewer, err := l.Accept()
		switch {
		case err == nil:
			all.Go(func() {
				if err := g.serve(ctx, viewer); err != nil && ctx.Err() == nil {
					g.say("viewer %s: %v", viewer.RemoteAddr(), err)
				}
			})
		case errors.Is(context.Cause(ctx), errGuessed):
			return errGuessed
		case ctx.Err() != nil:
			return nil // interrupted
		default:
			return err
		}
	}
}

// serve lets a viewer in, and joins it to the screen until either is gone. No host hears of a viewer without the password.
func (g *gateway) serve(ctx context.Context, viewer net.Conn) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	context.AfterFunc(ctx, func() { viewer.Close() })
	viewer.SetDeadline(time.Now().Add(passwordLimit))
	reasons, err := askPassword(viewer, g.password)
	if errors.Is(err, errPassword) {
		_ = tellResult(viewer, reasons, err) // it is refused, whether it hears that or not
		if g.wrong.Add(1) >= maxWrongPasswords {
			g.stop(errGuessed)
		}
	}
	if err != nil {
		return err
	}
	viewer.SetDeadline(time.Time{})
	screen, host, err := g.await(ctx)
	if err != nil {
		_ = tellResult(viewer, reasons, err) // as above
		return err
	}
	defer screen.Close()
	if err := tellResult(viewer, reasons, nil); err != nil {
		return err
	}
	g.say("viewer %s is connected", viewer.RemoteAddr())
	go func() {
		_, _ = io.Copy(screen, viewer) // however it ends, it is over
		end(errors.New("it has left"))
	}()
	go func() {
		_, _ = io.Copy(viewer, screen)
		end(errors.New("the screen has ended, as when the VM changes hosts: connect again, with the same password"))
	}()
	if !g.pulse(ctx, g.hosts[host]) {
		g.first.Store(int32((host + 1) % len(g.hosts)))
		end(errors.New("the host doesn't answer: connect again, with the same password"))
	}
	return context.Cause(ctx)
}

// pulse returns when ctx ends, or with false when the host doesn't answer.
func (g *gateway) pulse(ctx context.Context, host *api.Client) bool {
	for {
		select {
		case <-ctx.Done():
			return true
		case <-time.After(pulseEvery):
		}
		limited, cancel := context.WithTimeout(ctx, pulseLimit)
		_, err := host.VM(limited, g.name)
		cancel()
		if answer := (*api.Error)(nil); err != nil && !errors.As(err, &answer) && ctx.Err() == nil {
			return false
		}
	}
}

// await is dial until the time limit, since a viewer may come back before the other host has taken over.
func (g *gateway) await(ctx context.Context) (net.Conn, int, error) {
	limit := time.After(g.env.timeout)
	for {
		conn, host, err := g.dial(ctx)
		if err == nil {
			conn.SetDeadline(time.Now().Add(g.env.timeout))
			if err := enterScreen(conn); err != nil {
				conn.Close()
				return nil, 0, err
			}
			conn.SetDeadline(time.Time{})
			return conn, host, nil
		}
		select {
		case <-ctx.Done():
			return nil, 0, err
		case <-limit:
			return nil, 0, err
		case <-time.After(dialAgain):
		}
	}
}

// dial asks each host once for the screen, and says which one has it.
func (g *gateway) dial(ctx context.Context) (net.Conn, int, error) {
	failures, first := make([]error, len(g.hosts)), int(g.first.Load())
	for i := range g.hosts {
		host := (first + i) % len(g.hosts)
		limited, cancel := context.WithTimeout(ctx, dialLimit)
		conn, err := g.hosts[host].OpenScreen(limited, g.name)
		cancel()
		if err == nil {
			g.first.Store(int32(host))
			return conn, host, nil
		}
		failures[host] = err
	}
	if len(failures) > 1 && failures[0].Error() != failures[1].Error() {
		return nil, 0, fmt.Errorf("%w; the peer: %w", failures[0], failures[1])
	}
	return nil, 0, failures[0]
}
