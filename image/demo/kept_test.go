package main

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/internal/demopair"
	"github.com/duet-ft/duet/image/internal/source/sourcetest"
	"github.com/duet-ft/duet/image/needs"
	"github.com/duet-ft/duet/image/offline"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// showing is a demo that runs as a process of its own, as for a user.
type showing struct {
	t       *testing.T
	user    sourcetest.Installation
	cmd     *exec.Cmd
	lines   *bufio.Scanner
	said    []string
	scratch string // its temporary files
}

// show starts a demo that "go install" has built, outside of any checkout.
func show(t *testing.T, args ...string) *showing {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped with -short: boots two hosts in QEMU")
	}
	if missing := needs.Missing(); len(missing) > 0 {
		t.Skipf("install the packages %v", missing)
	}
	if _, err := guest.BuildMinimal(t.Context(), func(line string) { t.Log(line) }); errors.Is(err, guest.ErrUnavailable) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	user := sourcetest.Install(t, "image/demo")
	s := &showing{t: t, user: user, scratch: t.TempDir()}
	s.cmd = exec.Command(user.Program, args...)
	s.cmd.Dir, s.cmd.Env = user.Dir, append(user.Env, "TMPDIR="+s.scratch)
	s.cmd.Stderr = os.Stderr
	out, err := s.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // of a test that failed: QEMU and istgt end with the process that started them
		if s.cmd.ProcessState == nil {
			_ = s.cmd.Process.Kill()
			_ = s.cmd.Wait()
		}
	})
	s.lines = bufio.NewScanner(out)
	return s
}

// line reads on to a line that matches, and returns what the parentheses caught.
func (s *showing) line(re string) []string {
	s.t.Helper()
	want := regexp.MustCompile(re)
	for s.lines.Scan() {
		s.t.Log(s.lines.Text())
		s.said = append(s.said, s.lines.Text())
		if m := want.FindStringSubmatch(s.lines.Text()); m != nil {
			return m
		}
	}
	s.t.Fatalf("the demo has ended without a line like %q (%v)", re, s.lines.Err())
	return nil
}

// interrupt presses Ctrl-C: the demo must end with a code and leave nothing behind.
func (s *showing) interrupt(code int) {
	s.t.Helper()
	if err := s.cmd.Process.Signal(os.Interrupt); err != nil {
		s.t.Fatal(err)
	}
	for s.lines.Scan() {
		s.t.Log(s.lines.Text())
	}
	_ = s.cmd.Wait() // the code is looked at
	if got := s.cmd.ProcessState.ExitCode(); got != code {
		s.t.Errorf("exit code %d after Ctrl-C, should be %d", got, code)
	}
	left, err := os.ReadDir(s.scratch)
	if err != nil {
		s.t.Fatal(err)
	}
	for _, f := range left {
		s.t.Errorf("%s stays behind", f.Name())
	}
}

// gone checks that no process of that number is left.
func gone(t *testing.T, pid string) {
	t.Helper()
	n, err := strconv.Atoi(pid)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(n, 0); !errors.Is(err, syscall.ESRCH) {
		t.Errorf("process %d is still there (%v)", n, err)
	}
}

// login logs in at a host's page, as its script does.
func login(t *testing.T, url, password string) {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	c := &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	ask := func(method, path, body string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), method, url+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Origin", strings.TrimSuffix(url, "/"))
		req.Header.Set("Duet-Page", "1")
		res, err := c.Do(req)
		if err != nil {
			t.Error(err)
			return
		}
		defer res.Body.Close()
		if body, err := io.ReadAll(io.LimitReader(res.Body, 1<<20)); err != nil || res.StatusCode != http.StatusOK {
			t.Errorf("%s%s: %s, %v: %.200s", url, path, res.Status, err, body)
		}
	}
	ask(http.MethodGet, "", "")
	ask(http.MethodPost, "v1/session", fmt.Sprintf(`{"password": %q}`, password))
	ask(http.MethodGet, "v1/vms", "")
}

// ping asks a Redis whether it is there.
func ping(t *testing.T, addr string) {
	t.Helper()
	c, err := net.DialTimeout("tcp", addr, 30*time.Second)
	if err != nil {
		t.Error(err)
		return
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(c, "PING\r\n")
	if answer, err := bufio.NewReader(c).ReadString('\n'); answer != "+PONG\r\n" {
		t.Errorf("the guest's Redis answers %q (%v)", answer, err)
	}
}

// terminal is the user's other terminal, into which the demo's commands are pasted.
type terminal struct {
	*showing
	export string
}

func (u terminal) try(command, input string) (string, error) {
	cmd := exec.CommandContext(u.t.Context(), "bash", "-c", u.export+"\n"+command)
	cmd.Dir, cmd.Env, cmd.Stdin = u.user.Dir, u.user.Env, strings.NewReader(input)
	offline.Confine(u.t, cmd)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// paste runs a command that must succeed at once.
func (u terminal) paste(command string) {
	u.t.Helper()
	if out, err := u.try(command, ""); err != nil {
		u.t.Fatalf("%s: %v\n%s", command, err, out)
	}
}

// await repeats a command until it succeeds and prints a text. On a slow computer the status warns
// of lag now and then, and a console takes longer to answer than the command waits.
func (u terminal) await(command, input, want string) {
	u.t.Helper()
	const hangs = 30 * time.Minute
	for begin := time.Now(); ; time.Sleep(5 * time.Second) {
		out, err := u.try(command, input)
		if err == nil && strings.Contains(out, want) {
			return
		}
		if time.Since(begin) > hangs {
			u.t.Fatalf("%s: no %q (%v):\n%s", command, want, err, out)
		}
	}
}

// tryKept does with the lines of a pair that stays what a user does.
func tryKept(t *testing.T, s *showing) {
	t.Helper()
	urls := s.line(`The web UI: (\S+) \(host a\) and (\S+) \(host b\)`)[1:]
	password := s.line(`The password is (\w+)`)[1]
	for _, url := range urls {
		login(t, url, password)
	}
	if demo, err := demopair.Find(); err != nil {
		t.Errorf("make screenshots: %v", err)
	} else {
		demo.Close()
	}
	u := terminal{s, s.line(`^    (export .*)`)[1]}
	status := s.line(`^    (go run .*) status$`)
	u.paste(status[1] + " version") // a command that doesn't build isn't worth waiting for
	u.await(status[0], "", pairlab.Guest)
	saved := terminal{s, "export GOENV=$(go env GOENV) XDG_CONFIG_HOME=" + quote(t.TempDir())}
	out, err := saved.try(s.line(`^    go run .* login .* --partner .*`)[0]+" --yes", password)
	if err != nil || !strings.Contains(out, "host a and host b") {
		t.Errorf("duet login: %v\n%s", err, out)
	}
	console := s.line(`^    (go run .* vm console) .*`)
	u.await(console[0], "\r", "login:")
	redis := s.line(`^    redis-cli -h (\S+) -p (\S+)`)
	ping(t, net.JoinHostPort(redis[1], redis[2]))

	u.paste(s.line(`^    go run .* vm import .*`)[0])
	u.paste(s.line(`^    go run .* vm unprotect .*`)[0])
	start := s.line(`^    go run .* vm start (\w+)$`)
	u.await(start[0], "", "runs on host")
	u.await(console[1]+" "+start[1], "\r", "login:")
}

// TestDemoStays runs the demo as make demo KEEP=1 does: all of it must come out well, the pair must be reachable as it
// says, and nothing may stay behind after Ctrl-C.
func TestDemoStays(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 8})
	s := show(t, "-keep", "-offline", "-v")
	var r Result
	if err := json.Unmarshal([]byte(s.line(`^RESULT (.*)`)[1]), &r); err != nil {
		t.Fatal(err)
	}
	defer func() { // at the end of what the test says, where people look first
		if !r.ok(true) {
			t.Error("the demo went wrong")
		}
		for _, m := range missed(r) {
			t.Error(m)
		}
	}()
	tryKept(t, s)
	pids := [2]string{s.line(`^    kill -9 (\d+)`)[1], s.line(`^    kill -9 (\d+)`)[1]}
	files := strings.Fields(s.line(`The hosts' logs: (.*)`)[1])
	for _, f := range files {
		if info, err := os.Stat(f); err != nil || info.Size() == 0 {
			t.Errorf("%s: nothing there (%v)", f, err)
		}
	}
	s.interrupt(0)
	gone(t, pids[0])
	gone(t, pids[1])
	for _, f := range files {
		if _, err := os.Stat(f); !os.IsNotExist(err) {
			t.Errorf("%s stays (%v)", f, err)
		}
	}
}

// TestDemoInterrupted presses Ctrl-C while the hosts work.
func TestDemoInterrupted(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 2})
	s := show(t)
	s.line(`Hosts a and b are up`)
	s.interrupt(interrupted)
	if said := strings.Join(s.said, "\n"); strings.Contains(said, "RESULT") {
		t.Errorf("a demo that was interrupted has a result:\n%s", said)
	}
}
