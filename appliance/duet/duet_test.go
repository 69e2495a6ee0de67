package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/image/offline"
)

// host is a host with one VM, "db", whose guest has an agent, and an echo on port 7.
type host struct {
	previews bool // It has release 0.4.0.

	definition string // of every VM, if not the usual one

	mu      sync.Mutex
	asked   []string
	console func() (net.Conn, error) // nil: the guest runs elsewhere
	screen  func() (net.Conn, error) // nil: it has none
	tape    []byte                   // a recording
	drained bool
	events  []api.Event // nil: two of its own
	broken  bool        // its check finds so
	there   bool        // VM solo runs on its partner
	paired  bool
	cd      bool   // disk data is one
	doing   string // to disk data, at the first look; empty: it is zeroed
	looks   int
	disk    []byte         // content of disk root
	deaf    bool           // its guest doesn't obey its power button
	older   bool           // it is one of an older release
	becomes []api.VMStatus // what VM db is at each look, the last one from then on; nil: it is protected
	cut     bool           // exports break off
	extra   string         // the name of one more VM
	state   api.VMState    // of that VM
	noAgent bool
	work    work
	guest   guestDisk

	token, password string            // empty: "tok", and none
	users           *login.Users      // nil: someUsers
	describe        func(*api.Status) // gives it a name and a partner; called with mu held
	acting          func()            // is called when it has got an action for a VM
}

func (h *host) note(what string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.asked = append(h.asked, what)
}

// become has VM db be so at the next looks.
func (h *host) become(list ...api.VMStatus) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.becomes = list
}

func (h *host) Status(context.Context) api.Status {
	s := api.Status{Grade: api.Fine, Sentence: "Everything that runs is protected", VMs: []api.VMStatus{
		{VM: api.VM{Name: "db"}, Grade: api.Fine, Is: api.IsProtected, Line: "is protected", RunsOn: "a", CopyOn: "b"},
		{VM: api.VM{Name: "web"}, Grade: api.Fine, Is: api.IsOff, Line: "is switched off"},
	}}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.becomes) > 0 {
		s.VMs[0] = h.becomes[0]
		s.VMs[0].Name = "db"
		h.becomes = h.becomes[min(1, len(h.becomes)-1):]
	}
	for i := range s.VMs {
		if h.older {
			s.VMs[i].Is = ""
		}
	}
	if h.describe != nil {
		h.describe(&s)
	}
	if h.there {
		s.Host = api.Host{Name: "a", Peer: "b"}
		s.VMs = append(s.VMs, api.VMStatus{VM: api.VM{Name: "solo"}, Is: api.IsProtected, RunsOn: "b", CopyOn: "a"})
	}
	if h.broken {
		since := time.Date(2026, 1, 2, 14, 2, 0, 0, time.Local)
		s.Grade, s.Sentence, s.Since, s.More = api.Missing, "db runs without protection: host b hasn't answered", &since, "Everything else is protected"
		s.VMs = s.VMs[:1]
		s.VMs[0] = api.VMStatus{VM: api.VM{Name: "db"}, Grade: api.Missing, Line: "runs without protection: host b hasn't answered", Since: &since, RunsOn: "a"}
	}
	return s
}

func (h *host) Order(_ context.Context, name, action string) error {
	h.note("partner " + name + " " + action)
	return nil
}

func (h *host) Host(ctx context.Context) api.Host {
	if h.describe != nil {
		return h.Status(ctx).Host
	}
	until := time.Date(2026, 1, 2, 3, 19, 0, 0, time.UTC)
	state := api.Host{
		Name: "a", KVM: "ok", Volume: "ok", Trouble: "no peer: host.json names none", Key: strings.Repeat("00", 32),
		Code: "4711-0815", CodeUntil: &until, Heard: []api.Heard{{Name: "b", NIC: "eth1", Shows: true}},
	}
	if h.previews {
		state.SATA = "ok"
	}
	if h.paired {
		state.Peer, state.Session, state.Trouble, state.Code = "b", "no session yet to host b", "", ""
	}
	return state
}

func (h *host) Drain(_ context.Context, on, _ bool) (api.Host, error) {
	h.note(fmt.Sprintf("drain %t", on))
	h.drained = on
	return api.Host{Name: "a", Drained: on}, nil
}

func (h *host) Protect(_ context.Context, name string, on bool) (api.VM, error) {
	h.note(fmt.Sprintf("protect %s %t", name, on))
	if name == "web" {
		return api.VM{}, api.Errorf(503, "no volume: it doesn't answer")
	}
	now := api.VMStatus{Is: api.IsChosen, Line: "runs without protection: a user switched it off", RunsOn: "a"}
	if on {
		h.become(now, api.VMStatus{Is: api.IsCopying, Line: "is about to be protected: 43 %"}, api.VMStatus{Is: api.IsProtected, Line: "is protected", RunsOn: "a", CopyOn: "b"})
	} else {
		h.become(now)
	}
	return api.VM{Name: name, Unprotected: !on}, nil
}

func (h *host) Pair(_ context.Context, code string) (api.Host, error) {
	h.note("pair " + code)
	until := time.Date(2026, 1, 2, 3, 19, 0, 0, time.UTC)
	switch code {
	case "":
		return api.Host{Name: "a", Code: "4711-0815", CodeUntil: &until}, nil
	case "4711-0815":
		return api.Host{Name: "a", Peer: "b", Session: "no session yet to host b"}, nil
	}
	return api.Host{}, api.Errorf(409, "the pairing code is wrong")
}

func (h *host) Unpair(context.Context) (api.Host, error) {
	h.note("unpair")
	return api.Host{Name: "a"}, nil
}

func (h *host) Check(context.Context) []api.Finding {
	list := []api.Finding{{What: "CPU", Grade: api.Fine, Line: "EPYC with SVM"}, {What: "partner", Grade: api.Missing, Line: "none"}}
	if h.broken {
		list = append(list, api.Finding{What: "KVM", Grade: api.Broken, Line: "no KVM:\x1b[2J there is no /dev/kvm"})
	}
	return list
}

func (h *host) VMs(context.Context) ([]api.VM, error) {
	if h.drained {
		// One leaves while it is waited for.
		role := "secondary"
		if h.looks++; h.looks > 1 {
			role = "standby"
		}
		return []api.VM{{Name: "db", Role: role}, {Name: "web", Role: "failed"}}, nil
	}
	if h.extra != "" {
		return []api.VM{{Name: "db"}, {Name: h.extra}}, nil
	}
	return []api.VM{
		{Name: "db", Role: "primary", Live: true, Protected: true, Path: api.PathManagement, Epoch: 3, LagMS: 1.25, Output: "verified", Accessed: "steady: so it is", Booted: "/vmlinuz-6 of partition 1"},
		{Name: "web", Role: "failed", Unprotected: true, Output: "received", Error: "no kernel\x1b[2J was found"},
	}, nil
}

// missing is the error for a VM that there isn't.
func missing(name string) error {
	if slices.Contains([]string{"db", "web", "solo", "new"}, name) {
		return nil
	}
	return api.Errorf(http.StatusNotFound, "there is no VM %q", name)
}

func (h *host) VM(_ context.Context, name string) (api.VM, error) {
	if name == h.extra {
		return api.VM{Name: name, Role: "standby", VMState: h.state}, nil
	}
	if name == "due" {
		return api.VM{Name: name, Pending: &[]api.PendingChange{{Field: "disks.old", Line: "disk old (1G) is deleted"}}}, nil
	}
	if err := missing(name); err != nil {
		return api.VM{}, err
	}
	return api.VM{
		Name: "db", Role: "alone", Unprotected: true, Path: api.PathManagement, ClockNS: 1500e6, LinkMS: 0.4, EchoMS: 1.5,
		Counters: api.Counters{Exits: 12, Ticks: 5, AtExit: 6, AtPoint: 2, LargeFramesIn: 3, LargeFramesOut: 4, FramesLost: 5, FramesDropped: 6},
		VMState:  api.VMState{Offloads: true, MemoryCycleSeconds: 128, CopyPercent: 43, CopySecondsLeft: 70},
		Locator:  "pmu", LocatorWhy: "the counters of this Zen passed the self-test",
		MemoryMiB: 2048, MAC: "02:12:34:56:78:9a", Cmdline: "quiet",
		Disks:    &[]api.Disk{{VM: "db", Name: "root", SizeBytes: 20 << 30, State: "partial", Doing: "importing", Percent: 23}},
		Seed:     &api.Seed{Pages: 7, PauseMS: 2.5},
		Failover: &api.Failover{At: time.Unix(0, 0), Cause: "peer is silent", LiveMS: 250},
	}, nil
}

func (h *host) Create(_ context.Context, definition []byte) (api.VM, error) {
	h.note("create " + string(definition))
	return api.VM{Name: "new"}, nil
}

func (h *host) Definition(context.Context, string) (json.RawMessage, error) {
	return json.RawMessage(cmp.Or(h.definition, `{"name":"db","memory_mib":2048}`)), nil
}

func (h *host) ChangeDefinition(_ context.Context, name string, patch []byte) (json.RawMessage, error) {
	h.note("change " + name + " " + string(patch))
	if strings.Contains(string(patch), "memry") {
		return nil, api.Errorf(400, "invalid VM definition: line 1, column 2: memry: there is no such field; did you mean memory_mib?")
	}
	return json.RawMessage(`{"name":"db"}`), nil
}

func (h *host) Rename(_ context.Context, name string, r api.Rename) (api.VM, error) {
	to := r.Name
	h.note("rename " + name + " " + to)
	return api.VM{Name: to}, missing(name)
}

func (h *host) Delete(_ context.Context, name string) error {
	h.note("delete " + name)
	return nil
}

func (h *host) Act(_ context.Context, name, action string) (api.Outcome, error) {
	path := "/" + action
	if err := missing(name); err != nil {
		return api.Outcome{}, err
	}
	h.note("POST " + name + path)
	if h.acting != nil {
		h.acting()
	}
	if path == "/force-start" {
		return api.Outcome{}, api.Errorf(409, "the peer is alive")
	}
	if path == "/switchover" && name == "solo" {
		return api.Outcome{}, api.Errorf(409, `VM "solo" can't change hosts: it isn't protected: no other host has a copy that could go on`)
	}
	line := map[string]string{
		"/start": "runs on host a now", "/stop": "is switched off", "/shutdown": "was told to shut down",
		"/switchover": "runs on host b now, and host a has its copy", "/test-failover": "was dropped on host a, and goes on at host b",
	}[path]
	if path == "/shutdown" {
		h.become(api.VMStatus{Is: api.IsProtected, Line: "is protected"}, api.VMStatus{Is: api.IsStopping, Line: "is being switched off"},
			api.VMStatus{Is: api.IsStarting, Line: "is starting"}, api.VMStatus{Is: api.IsOff, Line: "is switched off"})
		if h.deaf {
			since := time.Date(2026, 1, 2, 14, 2, 0, 0, time.Local)
			h.become(api.VMStatus{Is: api.IsDeaf, Line: "doesn't shut down: its system hasn't reacted", Since: &since})
		}
	}
	if h.older {
		line = ""
	}
	return api.Outcome{Line: line, RunsOn: "a", VM: api.VM{Name: name}}, nil
}

func (h *host) ConsoleText(_ context.Context, name string) ([]byte, error) {
	if err := missing(name); err != nil {
		return nil, err
	}
	h.note("GET " + name + "/console")
	if h.acting != nil {
		h.acting()
	}
	return []byte("line 1\r\n\x1b[31mline 2\tred\n"), nil
}

func (h *host) Record(_ context.Context, name, path string) (*http.Response, error) {
	h.asked = append(h.asked, "stream "+name+path)
	body := h.tape
	if strings.Contains(path, "for=2m") { // cut
		body = body[:len(body)-1]
	}
	return &http.Response{
		StatusCode: 200, Header: http.Header{"Content-Type": {"application/octet-stream"}},
		Body: io.NopCloser(bytes.NewReader(body)),
	}, nil
}

func (h *host) Events(_ context.Context, since time.Time, vm string, _ bool) []api.Event {
	return slices.DeleteFunc(slices.Clone(h.allEvents()), func(e api.Event) bool { return e.At.Before(since) || vm != "" && e.VM != vm })
}

func (h *host) allEvents() []api.Event {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.events != nil {
		return h.events
	}
	return []api.Event{
		{At: time.Unix(1, 0), Host: "a", Kind: api.EventProcess, What: "hvd started"},
		{
			At: time.Unix(2, 0), Host: "a", VM: "db", Kind: api.EventFence, Epoch: 2, From: "fencing", Role: "solo", Position: 90,
			Cause: "the primary is silent", What: "host b is fenced; live",
		},
	}
}

func (h *host) Outages(context.Context) []api.Outage {
	from, to := time.Date(2026, 1, 2, 14, 2, 0, 0, time.UTC), time.Date(2026, 1, 2, 14, 7, 30, 0, time.UTC)
	return []api.Outage{
		{VMs: []string{"db"}, From: &from, To: &to, Importance: api.ImportantRisk, Text: "db ran without protection."},
		{VMs: []string{"web"}, Importance: api.ImportantOutage, Text: "web is\x1b[2J down."},
	}
}

func (h *host) Vsock(_ context.Context, _ string, port uint32) (net.Conn, error) {
	here, guest, err := sockets()
	if err != nil {
		return nil, err
	}
	switch {
	case port == wire.Port && !h.noAgent:
		go h.agent(guest)
	case port == 7:
		go func() {
			io.Copy(guest, io.LimitReader(guest, 5))
			guest.Close()
		}()
	default:
		return nil, api.Errorf(502, "nothing listens on vsock port %d of the guest", port)
	}
	return here, nil
}

func (h *host) Console(_ context.Context, name string) (net.Conn, error) {
	h.mu.Lock()
	connect := h.console
	h.mu.Unlock()
	if connect == nil {
		return nil, api.Errorf(409, "VM %s doesn't run on this host", name)
	}
	return connect()
}

// sockets is a connection of Unix sockets, as a VM's process has one: it can be closed half.
func sockets() (a, b net.Conn, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	var c [2]net.Conn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "socket")
		c[i], err = net.FileConn(f) // a duplicate
		f.Close()
		if err != nil {
			return nil, nil, err
		}
	}
	return c[0], c[1], nil
}

func (h *host) agent(conn net.Conn) {
	defer conn.Close()
	for r := wire.NewReader(conn); ; {
		line, err := wire.ReadLine(r)
		if err != nil {
			return
		}
		req, bad := wire.ParseRequest(line)
		h.note(string(line))
		var out any
		if req.Execute == wire.Information {
			out = wire.Info{BootID: "b-o-o-t", Uptime: 12.5, Hostname: "db", Addresses: []wire.Address{{Interface: "eth0", Address: "192.0.2.7/24"}}}
		}
		conn.Write(wire.FormatReply(out, bad))
	}
}

// served is a host whose API runs.
type served struct {
	address     string
	fingerprint string
}

// serve runs a host's API, whose token is "tok".
func serve(t *testing.T, h *host) served {
	t.Helper()
	key := hostkey.New()
	cert, err := hostkey.Certificate(key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	services := serveServices(t, h)
	users, token := cmp.Or(h.users, someUsers(t)), cmp.Or(h.token, "tok")
	cfg := server.Config{Certificate: cert, Token: token, Password: func() string { return h.password }, Users: users, Operations: opstest.Table(h, destination{h}, snapshots{h}), Services: services, Log: func(string) {}}
	if h.older {
		maps.DeleteFunc(cfg.Operations, func(op *ops.Op, _ any) bool { return op.Section == "backups" })
	}
	go func() {
		server.Serve(ctx, l, cfg)
		close(done)
	}()
	t.Cleanup(func() { cancel(); <-done })
	return served{l.Addr().String(), api.Fingerprint(key.Public().(ed25519.PublicKey))}
}

// flags are how to reach it.
func (s served) flags() []string {
	return []string{"--host", s.address, "--token", "tok", "--fingerprint", s.fingerprint[:2] + ":" + s.fingerprint[2:], "--timeout", "20s"}
}

// refusing returns an address of the test's own at which connections are refused.
func refusing(t *testing.T) string {
	t.Helper()
	fd := must(unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
	t.Cleanup(func() { unix.Close(fd) })
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("127.0.0.1:", must(unix.Getsockname(fd)).(*unix.SockaddrInet4).Port)
}

// asProgram, in the environment, makes the test binary act as duet.
const asProgram = "DUET_TEST_MAIN"

// TestMain runs all tests in one time zone, and away from the user's own network, hosts and logins.
func TestMain(m *testing.M) {
	time.Local = time.UTC
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	offline.Enter()
	for _, name := range []string{"HOST", "TOKEN", "FINGERPRINT", "PEER", "PEER_TOKEN", "PEER_FINGERPRINT", "LOGIN"} {
		os.Unsetenv("DUET_" + name)
	}
	dir := must(os.MkdirTemp("", "duet-config-"))
	defer os.RemoveAll(dir)
	os.Setenv("XDG_CONFIG_HOME", dir)
	m.Run()
}

func TestNoRealNetwork(t *testing.T) {
	for _, nic := range must(net.Interfaces()) {
		if nic.Flags&(net.FlagUp|net.FlagLoopback) == net.FlagUp {
			t.Errorf("the tests can reach a network by %s", nic.Name)
		}
	}
}

// took is how long something took, which is never the same.
var took = regexp.MustCompile(`answered in [0-9.]+ ms`)

// TestCommands compares what each command prints, fails with and asks of the host with testdata/commands.
func TestCommands(t *testing.T) {
	datadriven.RunTest(t, "testdata/commands", func(t *testing.T, d *datadriven.TestData) string {
		line, in, _ := strings.Cut(d.Input, "\n")
		if d.Cmd != "duet" {
			d.Fatalf(t, "there is no directive %s", d.Cmd)
		}
		h := &host{broken: d.HasArg("broken"), paired: d.HasArg("paired"), older: d.HasArg("older"), deaf: d.HasArg("deaf"), noAgent: d.HasArg("no-agent")}
		h.work.slow = d.HasArg("slow")
		s := serve(t, h)
		var out bytes.Buffer
		err := run(context.Background(), append(s.flags(), strings.Fields(line)...), strings.NewReader(in), &out, io.Discard)
		text := out.String()
		if text != "" && !strings.HasSuffix(text, "\n") {
			text += " (no newline)\n"
		}
		for _, asked := range h.asked {
			text += "asked: " + asked + "\n"
		}
		if err != nil {
			text += "error: " + api.OneLine(err.Error()) + "\n"
		}
		if errors.Is(err, errUsage) {
			text += "(and where to read more)\n"
		}
		text = took.ReplaceAllString(text, "answered in some ms")
		return strings.NewReplacer(s.address, "ADDRESS", s.fingerprint, "FINGERPRINT", "\x1b", "^[").Replace(text)
	})
}

// TestTerminal compares what people see with what scripts get, who read what the first release printed.
func TestTerminal(t *testing.T) {
	for _, c := range []struct {
		line, people, scripts string
		broken                bool
	}{
		{"vms", "NAME  STATE      CPUS  PRIMARY  SECONDARY  ADDRESS  LAG  ", "ACCESSED BITS  ERROR\n", false},
		{"status", "db  warning  a        -          runs without protection", "db  missing  on a: runs without protection", true},
		{"shutdown db", "VM db has shut down", "VM db was told to shut down\n", false},
	} {
		s := serve(t, &host{broken: c.broken})
		line := append(s.flags(), strings.Fields(c.line)...)
		var out bytes.Buffer
		if err := run(t.Context(), line, strings.NewReader(""), &out, io.Discard); (err != nil) != c.broken || !strings.Contains(out.String(), c.scripts) {
			t.Errorf("a script's duet %s: %v, %q, want %q", c.line, err, out.String(), c.scripts)
		}
		screen, terminal := openTerminal(t)
		err := run(t.Context(), line, strings.NewReader(""), terminal, io.Discard)
		terminal.Close()
		shown, _ := io.ReadAll(screen) // it ends with an error, as nobody has the terminal any more
		if (err != nil) != c.broken || !strings.Contains(string(shown), c.people) {
			t.Errorf("at a terminal duet %s: %v, %q, want %q", c.line, err, shown, c.people)
		}
	}
}

// TestSwitchoverFromOtherHost asks one host to switch over a VM that runs on the other one: that works for people, and not for scripts.
func TestSwitchoverFromOtherHost(t *testing.T) {
	h := &host{there: true}
	line := append(serve(t, h).flags(), "vm", "switchover", "solo")
	if err := run(t.Context(), line, strings.NewReader(""), io.Discard, io.Discard); err == nil || slices.Contains(h.asked, "partner solo switchover") {
		t.Errorf("for a script: %v, and the host was asked for %q", err, h.asked)
	}
	screen, terminal := openTerminal(t)
	err := run(t.Context(), line, strings.NewReader(""), terminal, io.Discard)
	terminal.Close()
	shown, _ := io.ReadAll(screen) // it ends with an error, as nobody has the terminal any more
	if err != nil || !slices.Contains(h.asked, "partner solo switchover") || !strings.Contains(string(shown), "VM solo runs on host a now, with its secondary on host b") {
		t.Errorf("for people: %v, %q, and the host was asked for %q", err, shown, h.asked)
	}
}

func TestNoHost(t *testing.T) {
	t.Setenv("DUET_HOST", "")
	if err := run(context.Background(), []string{"host"}, nil, io.Discard, io.Discard); !errors.Is(err, errUsage) {
		t.Errorf("without a host: %v", err)
	}
	dead := refusing(t)
	t.Setenv("DUET_HOST", dead)
	err := run(context.Background(), []string{"host"}, nil, io.Discard, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "host "+dead+": ") || strings.Contains(err.Error(), "\n") {
		t.Errorf("a host that isn't there: %v", err)
	}
}

// TestLargeDefinition is refused by its size, and not sent.
func TestLargeDefinition(t *testing.T) {
	h := &host{}
	s := serve(t, h)
	large := strings.NewReader(strings.Repeat(" ", maxDefinition) + "{}")
	err := run(context.Background(), append(s.flags(), "create", "-"), large, io.Discard, io.Discard)
	if want := "standard input is larger than 1048576 bytes, so it is no VM's definition"; err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
	if len(h.asked) != 0 {
		t.Errorf("the host was asked for %q", h.asked)
	}
}
