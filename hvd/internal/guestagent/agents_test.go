package guestagent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"
	"unicode/utf8"
)

func TestStatusAndShutdown(t *testing.T) {
	addresses := func(key string) (list string) {
		for _, a := range []string{"127.0.0.1", "fe80::1%eth0", "2001:db8::7%<b>", "<script>", "192.0.2.7/24", "192.0.2.7"} {
			list += fmt.Sprintf(`,{%q: %q}`, key, a)
		}
		return list[1:]
	}
	withEither(t, func(f *fake) {
		f.replies = map[string]string{
			"guest-network-get-interfaces": `{"return": [{"ip-addresses": [` + addresses("ip-address") + `]}, {}]}`,
			"info":                         `{"return": {"addresses": [` + addresses("address") + `]}}`,
		}
	}, func(t *testing.T, f *fake) {
		f.host.Refresh(t.Context())
		s := f.host.Status()
		if err := f.host.Ping(t.Context()); err != nil || !strings.HasSuffix(t.Name(), "/"+s.Agent) || !slices.Equal(s.Addresses, []string{"192.0.2.7", "2001:db8::7"}) {
			t.Errorf("%+v, %v", s, err)
		}
		f.host.ShutDownAfter(time.Minute)
		f.host.ShutDownAfter(time.Second)
		for _, want := range []int{0, 1} {
			time.Sleep(59 * time.Second)
			if strings.Count(f.commands(), "shutdown") != want {
				t.Errorf("the guest got %s, want %d shutdowns", f.commands(), want)
			}
		}
	})
}

func TestStuckAgentHidesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, duet := range []bool{false, true} {
			f := newFake(t, func(f *fake) { f.mute, f.duet = true, duet })
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			if err := f.host.Ping(ctx); (err == nil) != duet {
				t.Errorf("with Duet's agent: %t; %v", duet, err)
			}
		}
	})
}

func TestUnaskedOutputIsDropped(t *testing.T) {
	a, flood := New(t.Context(), Config{}), make([]byte, 1<<16)
	if n := testing.AllocsPerRun(10, func() { a.Received(flood) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzReplies(f *testing.F) {
	f.Add([]byte("urn\": 1}\n\xff{\"return\": 5}\n\xff{\"ret"), []byte(`{"return": ["10.0.0.1", "::ffff:10.0.0.2", "2001:db8::1%\n"]}`), uint8(3))
	f.Add([]byte("\xff"+strings.Repeat("9", 99)), []byte(`{"error": {"desc": "`+strings.Repeat("\\u202e\xfe", 200)+`"}}`), uint8(0))
	many := []string{}
	for i := range 100 {
		many = append(many, fmt.Sprintf(`"10.0.0.%d"`, i))
	}
	f.Add([]byte{}, []byte(`{"return": [`+strings.Join(many, ",")+`]}`), uint8(200))
	f.Fuzz(func(t *testing.T, stale, reply []byte, piece uint8) {
		x := newExchange("command", true)
		for p := range slices.Chunk(fmt.Appendf(nil, "%s\xff{\"return\": %s}\n%s\nmore", stale, x.id, reply), int(piece)+1) {
			x.feed(p)
		}
		if want, _, _ := strings.Cut(string(reply), "\n"); x.stage != finished || len(want) <= maxReply && string(x.line) != want {
			t.Fatalf("found %q", x.line)
		}
		var all []string
		if err := parseReply(x.line, &all); err != nil {
			s := err.Error()
			if !utf8.ValidString(s) || utf8.RuneCountInString(s) > maxText+10 || strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
				t.Fatalf("error %q", s)
			}
		}
		list := usable(all)
		if b, _ := json.Marshal(list); len(b) > maxAddressBytes+1 || strings.Trim(strings.Join(list, ""), "0123456789abcdef.:") != "" {
			t.Fatalf("addresses %s", b)
		}
	})
}

// realAgent runs qemu-ga on a Unix socket. It can touch this computer, so all commands are blocked
// but those that are named.
func realAgent(t *testing.T, allowed ...string) (*Agents, net.Conn) {
	dir := t.TempDir()
	command := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "qemu-ga", args...)
		cmd.Env = []string{"QGA_CONF=" + filepath.Join(dir, "none")}
		return cmd
	}
	list, err := command("-b", "help").Output()
	block := slices.DeleteFunc(strings.Fields(string(list)), func(c string) bool { return slices.Contains(allowed, c) })
	if err != nil || !slices.Contains(block, "guest-shutdown") || !slices.Contains(block, "guest-fsfreeze-freeze") {
		t.Fatalf("qemu-ga, which make test provides, lists %q: %v", list, err)
	}
	socket := filepath.Join(dir, "s")
	cmd := command("-m", "unix-listen", "-p", socket, "-t", dir, "-f", filepath.Join(dir, "pid"), "-b", strings.Join(block, ","))
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	conn, err := net.Dial("unix", socket)
	for begun := time.Now(); err != nil; conn, err = net.Dial("unix", socket) {
		if time.Sleep(10 * time.Millisecond); time.Since(begun) > 5*time.Minute {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { conn.Close() })
	a := New(t.Context(), Config{
		Send:     func(request []byte, _ bool) bool { _, err := conn.Write(request); return err == nil },
		Dial:     func(context.Context, uint32) (net.Conn, error) { return nil, errors.New("no vsock") },
		Slowdown: 60,
	})
	a.Start(true, false)
	go func() {
		piece := make([]byte, 7)
		for n, err := conn.Read(piece); err == nil; n, err = conn.Read(piece) {
			a.Received(piece[:n])
		}
	}()
	return a, conn
}

func TestRealAgent(t *testing.T) {
	a, conn := realAgent(t, "guest-sync-delimited", "guest-ping", "guest-network-get-interfaces", "guest-fsfreeze-status")
	// What a former primary may have left: a request that is cut anywhere, or whose reply is unread.
	stale := newExchange("guest-ping", true).request
	for n := range len(stale) + 1 {
		if _, err := conn.Write(stale[:n]); err != nil {
			t.Fatal(err)
		}
		if frozen, err := a.qemu.isFrozen(t.Context()); frozen || err != nil {
			t.Fatalf("after %q, frozen: %t, %v", stale[:n], frozen, err)
		}
	}
	own, err := net.InterfaceAddrs()
	var want []string
	for _, address := range own {
		want = append(want, address.String())
	}
	a.Refresh(t.Context())
	s := a.Status()
	if err := errors.Join(err, a.Ping(t.Context())); err != nil || s.Agent != QEMU || (len(s.Addresses) == 0) != (len(usable(want)) == 0) {
		t.Errorf("%+v, and this computer has %v: %v", s, want, err)
	}
	for _, address := range s.Addresses {
		if !strings.Contains(fmt.Sprint(want), address+"/") {
			t.Errorf("%s isn't one of %v", address, want)
		}
	}
}

func TestRealAgentThatBlocksACommand(t *testing.T) {
	a, _ := realAgent(t, "guest-sync-delimited")
	a.Refresh(t.Context())
	if _, err := a.qemu.addresses(t.Context()); !unknownCommand(err) || a.Status().Agent != QEMU {
		t.Errorf("%v, %+v", err, a.Status())
	}
}
