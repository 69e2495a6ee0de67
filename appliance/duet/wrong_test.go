package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/tier"
)

// TestMisuse compares what each command says without its arguments, with too many, and with a flag that it hasn't, with
// testdata/wrong: one line, which has how it is called.
func TestMisuse(t *testing.T) {
	tier.OneGoroutine(t)
	t.Setenv("DUET_HOST", "") // a wrong line needs no host
	datadriven.RunTest(t, "testdata/wrong", func(t *testing.T, d *datadriven.TestData) string {
		var b strings.Builder
		for _, c := range commands() {
			if c.scope == local && c.takes(len(strings.Fields(d.Input))) && c.least() <= len(strings.Fields(d.Input)) {
				continue // it would be carried out
			}
			line := append(strings.Fields(c.name), strings.Fields(d.Input)...)
			err := run(context.Background(), line, strings.NewReader(""), io.Discard, io.Discard)
			switch {
			case !errors.Is(err, errUsage):
				t.Errorf("%q: %v", line, err)
			case strings.Contains(err.Error(), "which host?"): // it needs no arguments
			default:
				fmt.Fprintf(&b, "duet %s: %s\n", strings.Join(line, " "), api.OneLine(err.Error()))
			}
		}
		return b.String()
	})
}

// TestUnknownVM names the VMs that there are, the most similar first.
func TestUnknownVM(t *testing.T) {
	s := serve(t, &host{})
	for line, want := range map[string]string{
		"vm wob":                `there is no VM "wob"; there is web and db`,
		"vm console":            "wrong use: VM is missing: duet vm console VM",
		"vm record":             "wrong use: VM is missing: duet vm record VM",
		"start dbb":             `there is no VM "dbb"; there is db and web`,
		"disk delete dbb data":  `there is no VM "dbb"; there is db and web`,
		"disk delete db dat":    "VM db has no disk dat",
		"vm switchover dbb":     `there is no VM "dbb"; there is db and web`,
		"disk grow dbb data 1G": `there is no VM "dbb"; there is db and web`,
	} {
		if err := run(t.Context(), append(s.flags(), strings.Fields(line)...), nil, io.Discard, io.Discard); err == nil || err.Error() != want {
			t.Errorf("%s: %v, want %s", line, err, want)
		}
	}
	many := make([]api.VM, 20)
	for i := range many {
		many[i].Name = fmt.Sprintf("vm%d", i)
	}
	if got, want := nearest(many, "vm19"), "there is vm19, vm1, vm9, vm10, vm11, vm12, vm13, vm14 and 12 more"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// TestHints has mistakes of new users.
func TestHints(t *testing.T) {
	p := newPair(t)
	p.logIn(t, "--name", "clinic")
	expect := func(want string, line ...string) {
		t.Helper()
		if _, err := duet(t, "", line...); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%q: %v, want %s", line, err, want)
		}
	}
	expect("but duet host restart", "host", "reboot", "b")
	expect("but duet vm switchover", "vm", "migrate", "db")
	expect("write 1G or 1M", "vm", "create", "db", "--disk", "1")
	expect("write 40G or 40M", "disk", "grow", "db", "root", "40")
	expect("check --token", "vm", "list", "--token", "stale")
	t.Setenv("DUET_TOKEN", "stale")
	expect("DUET_TOKEN, which overrides login clinic: unset it", "vm", "list")
	s := serve(t, &host{password: "abcd"})
	expect("check DUET_TOKEN in the environment", "vm", "list", "--host", s.address)
	expect("unset it, and duet login asks for the password", "login", s.address, "--fingerprint", s.fingerprint)
}

// TestWrongAddress calls what is there in place of a host, and has one line each with its cause and what to do.
func TestWrongAddress(t *testing.T) {
	listen := func(do func(net.Conn)) string {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				go do(conn)
			}
		}()
		return l.Addr().String()
	}
	other := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", http.StatusUnauthorized) }))
	defer other.Close()
	for name, c := range map[string]struct{ address, want, cure string }{
		"nobody listens": {refusing(t), "connection refused", "is that the address on the host's screen? Its port is 7443"},
		"SSH":            {listen(func(c net.Conn) { io.WriteString(c, "SSH-2.0-OpenSSH_9.9\r\n") }), "", "what answers there is no Duet host, whose port is 7443"},
		"hangs up":       {listen(func(c net.Conn) { c.Close() }), "", "is that the address on the host's screen? Its port is 7443"},
		"another page":   {other.Listener.Addr().String(), "unexpected answer: HTTP status 401", "what answers there is no Duet host, whose port is 7443"},
		"silent":         {listen(func(net.Conn) {}), "doesn't answer in time", "is the host on, and is that the address on its screen?"},
	} {
		t.Run(name, func(t *testing.T) {
			limit := "1m"
			if name == "silent" {
				limit = "300ms"
			}
			err := run(t.Context(), []string{"--host", c.address, "--timeout", limit, "vms"}, nil, io.Discard, io.Discard)
			if err == nil || !strings.Contains(err.Error(), c.want) || !strings.HasSuffix(err.Error(), "; "+c.cure) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%v", err)
			}
		})
	}
	s := serve(t, &host{})
	for _, address := range []string{"https://" + s.address + "/", "http://" + s.address + "/#db"} {
		if err := run(t.Context(), append(s.flags(), "--host", address, "vms"), nil, io.Discard, io.Discard); err != nil {
			t.Errorf("%s: %v", address, err)
		}
	}
}
