package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"image/png"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	rfb "github.com/duet-ft/duet/hvd/screen"
	"github.com/duet-ft/duet/image/tier"
	"golang.org/x/sys/unix"
)

func (h *host) Screen(_ context.Context, name string) (net.Conn, error) {
	h.note("screen " + name)
	h.mu.Lock()
	connect := h.screen
	h.mu.Unlock()
	if connect == nil {
		return nil, api.Refusef(409, api.ReasonNoScreen, "VM %s has no screen", name)
	}
	return connect()
}

// keyboard is a guest that shows nothing, and tells of each key that goes down.
type keyboard chan uint8

func (keyboard) Picture() rfb.Picture                               { return rfb.Picture{} }
func (keyboard) Barrier(context.Context) error                      { return nil }
func (keyboard) Point(context.Context, uint16, uint16, uint8) error { return nil }

func (k keyboard) Key(_ context.Context, code uint8, down bool) error {
	if down {
		k <- code
	}
	return nil
}

// show gives a host's guest a screen.
func (h *host) show(t *testing.T, g rfb.Guest) *rfb.Server {
	s, path := rfb.New("db", g), filepath.Join(t.TempDir(), "s")
	if err := s.Listen(path); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.screen = func() (net.Conn, error) { return net.Dial("unix", path) }
	return s
}

// opened is a running "duet vm screen db".
type opened struct {
	t                 *testing.T
	address, password string
	notes             *text
	interrupt         func()
	done              chan error
}

func openScreen(t *testing.T, flags ...string) *opened {
	ctx, cancel := context.WithCancel(t.Context())
	out, o := &text{}, &opened{t: t, notes: &text{}, interrupt: cancel, done: make(chan error, 1)}
	go func() {
		o.done <- run(ctx, append(flags, "vm", "screen", "db", "--listen", "127.0.0.1:0"), nil, out, o.notes)
	}()
	o.notes.await(t, "Ctrl-C ends it")
	words := strings.Fields(out.String())
	o.address, o.password = words[1], words[3]
	return o
}

// view connects as a viewer of a version. It returns the connection behind ServerInit, or why it was refused.
func (o *opened) view(version, password string) (net.Conn, error) {
	conn := must(net.Dial("tcp", o.address))
	o.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(5 * time.Minute))
	must(exchange(conn, nil, 12))
	var challenge []byte
	if say := []byte("RFB 003.00" + version + "\n"); version == "3" {
		challenge = must(exchange(conn, say, 20))[4:]
	} else if types := must(exchange(conn, say, 2)); string(types) != "\x01\x02" {
		o.t.Fatalf("security types %v", types)
	} else {
		challenge = must(exchange(conn, []byte{2}, 16))
	}
	if must(exchange(conn, vncResponse(password, challenge), 4))[3] != 0 {
		return nil, errors.New(string(must(io.ReadAll(conn))))
	}
	if init := must(exchange(conn, []byte{1}, 26)); string(init[24:]) != "db" {
		o.t.Fatalf("ServerInit is %q", init)
	}
	return conn, nil
}

func (k keyboard) try(t *testing.T, viewer net.Conn) {
	t.Helper()
	must(viewer.Write([]byte{4, 1, 0, 0, 0, 0, 0, 'q'}))
	if code := <-k; code != 0x10 {
		t.Errorf("the guest got key %#x", code)
	}
}

// TestScreenResponse compares with: printf 0123456789abcdef | openssl enc -des-ecb -provider legacy -nopad -K 0e86ceceeef64e26
func TestScreenResponse(t *testing.T) {
	if got := hex.EncodeToString(vncResponse("password", []byte("0123456789abcdef"))); got != "5645abeb5f1e6475e8feb11beb66ea19" {
		t.Error(got)
	}
}

// TestScreen lets viewers of each version type, and one connect again when the guest has gone on at the peer.
func TestScreen(t *testing.T) {
	a, b, keys := &host{}, &host{}, make(keyboard, 1)
	first, peer := a.show(t, keys), serve(t, b)
	o := openScreen(t, append(serve(t, a).flags(), "--peer", peer.address, "--peer-fingerprint", peer.fingerprint)...)
	var viewer net.Conn
	for _, version := range []string{"3", "7", "8"} {
		viewer = must(o.view(version, o.password))
		keys.try(t, viewer)
	}
	first.Close()
	if _, err := io.ReadAll(viewer); err != nil {
		t.Fatal(err)
	}
	o.notes.await(t, "connect again, with the same password")
	b.show(t, keys)
	viewer = must(o.view("8", o.password))
	keys.try(t, viewer)
	for range rfb.MaxViewers - 1 {
		must(o.view("8", o.password))
	}
	if _, err := o.view("8", o.password); err == nil || !strings.Contains(err.Error(), "takes no more") {
		t.Errorf("a viewer too many: %v", err)
	}
	o.interrupt()
	if err := wait(t, o.done); err != nil {
		t.Error(err)
	}
	if _, err := io.ReadAll(viewer); err != nil {
		t.Errorf("the viewer stays: %v", err)
	}
}

func TestScreenWrongPassword(t *testing.T) {
	h := &host{}
	h.show(t, keyboard(nil))
	flags := serve(t, h).flags()
	o := openScreen(t, flags...)
	for range maxWrongPasswords {
		if _, err := o.view("8", "password"); err == nil || !strings.Contains(err.Error(), "wrong password") {
			t.Fatal(err)
		}
	}
	if err := wait(t, o.done); !errors.Is(err, errGuessed) {
		t.Error(err)
	}
	h.mu.Lock()
	if len(h.asked) != 1 { // by the command's start
		t.Errorf("the host was asked for %q", h.asked)
	}
	h.mu.Unlock()
	if again := openScreen(t, flags...); again.password == o.password {
		t.Error("the same password again")
	}
}

// TestScreenSilentHost: a viewer is closed when its host doesn't answer, although the stream hasn't ended.
func TestScreenSilentHost(t *testing.T) {
	defer func(every, limit time.Duration) { pulseEvery, pulseLimit = every, limit }(pulseEvery, pulseLimit)
	pulseEvery, pulseLimit = time.Millisecond, 0
	h := &host{}
	h.show(t, keyboard(nil))
	o := openScreen(t, serve(t, h).flags()...)
	conn := must(net.Dial("tcp", o.address))
	defer conn.Close()
	challenge := must(exchange(conn, []byte("RFB 003.003\n"), 32))[16:]
	must(conn.Write(vncResponse(o.password, challenge)))
	o.notes.await(t, "the host doesn't answer")
	must(io.ReadAll(conn))
	o.interrupt()
	wait(t, o.done)
}

func TestScreenWrongUse(t *testing.T) {
	flags := serve(t, &host{}).flags()
	for line, want := range map[string]string{"db --listen 5901": "such as 127.0.0.1:5901", "db more": "too many arguments: duet vm screen VM"} {
		err := run(t.Context(), append(flags, strings.Fields("vm screen "+line)...), nil, io.Discard, io.Discard)
		if err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%s: %v, want %s", line, err, want)
		}
	}
}

func TestScreenStaysOnThisMachine(t *testing.T) {
	for range 2 { // the second finds the first one's port taken
		l := must(listenVNC(""))
		defer l.Close()
		if at := l.Addr().String(); !strings.HasPrefix(at, "127.0.0.1:59") {
			t.Error(at)
		}
	}
}

// poster is a guest that shows a picture of 300x200, with few colours in its upper tiles and many below.
type poster struct{ keyboard }

func (poster) Picture() rfb.Picture {
	p := rfb.Picture{Width: 300, Height: 200, Stride: 1200}
	for y := range 200 {
		for x := range 300 {
			p.Pixels = append(p.Pixels, byte(x%(1+x/64)*50), byte(y/64*y), byte(y/128*x), 0)
		}
	}
	return p
}

// TestScreenInGtkVNC has a viewer that isn't ours give the password and take a picture.
func TestScreenInGtkVNC(t *testing.T) {
	tier.In(t, "slow")
	if _, err := exec.LookPath("gvnccapture"); err != nil {
		t.Skip("gvnccapture is missing: install the package gvncviewer")
	}
	h := &host{}
	h.show(t, poster{})
	o, path := openScreen(t, serve(t, h).flags()...), filepath.Join(t.TempDir(), "screen.png")
	display := must(net.ResolveTCPAddr("tcp", o.address)).Port - firstVNCPort
	c, said := exec.CommandContext(t.Context(), "gvnccapture", fmt.Sprint("127.0.0.1:", display), path), &text{}
	keys, terminal := openTerminal(t)
	c.Stdin, c.Stdout, c.Stderr = terminal, said, said
	done := make(chan error, 1)
	go func() { done <- c.Run() }()
	// It throws away what was typed before it has switched the echo off.
	for must(unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)).Lflag&unix.ECHO != 0 {
		select {
		case err := <-done:
			t.Fatalf("it asks for no password: %v: %s", err, said)
		case <-time.After(5 * time.Millisecond):
		}
	}
	must(keys.WriteString(o.password + "\n"))
	if err := wait(t, done); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	file := must(os.Open(path))
	defer file.Close()
	got, want := must(png.Decode(file)), poster{}.Picture().Pixels
	for i := range len(want) / 4 {
		if r, g, b, _ := got.At(i%300, i/300).RGBA(); [3]byte{byte(b), byte(g), byte(r)} != [3]byte(want[4*i:]) {
			t.Fatalf("at %d,%d it shows %v, want blue, green and red %v", i%300, i/300, got.At(i%300, i/300), want[4*i:][:3])
		}
	}
}
