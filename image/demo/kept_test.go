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
	"github.com/duet-ft/duet/image/internal/source/sourcetest"
	"github.com/duet-ft/duet/image/needs"
	"github.com/duet-ft/duet/image/pairlab"
)

// showing is a demo that runs as a process of its own, as for a user.
type showing struct {
	t       *testing.T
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
	if _, err := guest.Build(t.Context(), "", func(line string) { t.Log(line) }); errors.Is(err, guest.ErrUnavailable) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	user := sourcetest.Install(t, "image/demo")
	s := &showing{t: t, scratch: t.TempDir()}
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

// tryKept does with the lines of a pair that stays what a user does.
func tryKept(t *testing.T, s *showing) {
	t.Helper()
	page := s.line(`Duet's page: (\S+) \(host a\) and (\S+) \(host b\); the password is (\S+)`)
	for _, url := range page[1:3] {
		login(t, url, page[3])
	}
	export := s.line(`^    (export .*)`)[1]
	paste := func(command, input string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "bash", "-c", export+"\n"+command)
		cmd.Dir, cmd.Stdin = "../..", strings.NewReader(input)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v\n%s", command, err, out)
		}
		return string(out)
	}
	if out := paste(s.line(`^    (go run .* status)`)[1], ""); !strings.Contains(out, pairlab.Guest) {
		t.Errorf("the status doesn't name the guest: %s", out)
	}
	if out := paste(s.line(`^    (go run .* console .*)`)[1], "\r"); !strings.Contains(out, "login:") {
		t.Errorf("the guest's console has no login: %q", out)
	}
	redis := s.line(`^    redis-cli -h (\S+) -p (\S+)`)
	ping(t, net.JoinHostPort(redis[1], redis[2]))
}

// TestDemoStays runs the demo as make demo KEEP=1 does: all of it must come out well, the pair must be reachable as it
// says, and nothing may stay behind after Ctrl-C.
func TestDemoStays(t *testing.T) {
	s := show(t, "-keep")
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
	files := strings.Fields(s.line(`What the hosts print: (.*)`)[1])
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
	s := show(t)
	s.line(`hosts a and b booted`)
	s.interrupt(interrupted)
	if said := strings.Join(s.said, "\n"); strings.Contains(said, "RESULT") {
		t.Errorf("a demo that was interrupted has a result:\n%s", said)
	}
}
