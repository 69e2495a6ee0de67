// Package upstest runs Debian's nut-server with its dummy-ups driver, for tests.
//
// # Place
//
// The tests of hvd/daemon and of native pairs use it. The server listens on 127.0.0.1 only.
package upstest

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/renameio/v2"
)

// The login that the server takes. The password has all that needs an escape.
const (
	User     = "duet"
	Password = `a "b" #c\d`
)

const users = `[duet]
password = "a \"b\" \#c\\d"
upsmon secondary
[primary]
password = primary
upsmon primary
`

// hangs is after how long the server counts as hung.
const hangs = 2 * time.Minute

// Server is upsd with a driver for each UPS.
type Server struct {
	Port int

	t       testing.TB
	dir     string
	upsd    *exec.Cmd
	drivers map[string]*exec.Cmd
}

// Start returns when all UPSes of these names are on mains. The server ends with the test.
func Start(t testing.TB, names ...string) *Server {
	t.Helper()
	dir, err := os.MkdirTemp("", "nut") // t.TempDir is too long for the drivers' sockets
	s := &Server{t: t, dir: dir, drivers: map[string]*exec.Cmd{}}
	s.must(err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	s.must(err)
	s.Port = l.Addr().(*net.TCPAddr).Port
	l.Close()
	conf := "pollinterval = 1\n"
	for _, name := range names {
		conf += fmt.Sprintf("[%s]\ndriver = dummy-ups\nport = %[1]s.seq\n", name)
		s.describe(name, "OL")
	}
	s.write("ups.conf", conf)
	s.write("upsd.conf", fmt.Sprintf("LISTEN 127.0.0.1 %d\nMAXAGE 10\n", s.Port))
	s.write("upsd.users", users)
	for _, name := range names {
		s.drivers[name] = s.run("dummy-ups", "-a", name)
	}
	s.Restart()
	for _, name := range names {
		s.await(name, `"OL"`)
	}
	return s
}

// Address is the server's.
func (s *Server) Address() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(s.Port)) }

// Set has a UPS report a status such as "OB LB", and returns when the server does. It ends a Stall.
func (s *Server) Set(name, status string) {
	s.t.Helper()
	s.describe(name, status)
	s.must(s.drivers[name].Process.Signal(syscall.SIGCONT))
	s.await(name, strconv.Quote(status))
}

// ForceShutdown sets FSD, as NUT's primary does.
func (s *Server) ForceShutdown(name string) {
	s.t.Helper()
	s.Ask("USERNAME primary", "PASSWORD primary", "FSD "+name)
	s.await(name, `"FSD`)
}

// Stall stops a UPS's driver, and returns when the server says that its data is stale.
func (s *Server) Stall(name string) {
	s.t.Helper()
	s.must(s.drivers[name].Process.Signal(syscall.SIGSTOP))
	s.await(name, "ERR DATA-STALE")
}

// Kill ends upsd.
func (s *Server) Kill() { end(s.upsd) }

// Restart starts upsd after Kill. It doesn't wait.
func (s *Server) Restart() { s.upsd = s.run("upsd") }

// Ask sends requests on a new connection, and returns the last answer, or the error.
func (s *Server) Ask(requests ...string) (answer string) {
	conn, err := net.Dial("tcp", s.Address())
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(hangs))
	lines := bufio.NewReader(conn)
	for _, request := range requests {
		fmt.Fprintln(conn, request)
		if answer, err = lines.ReadString('\n'); err != nil {
			return err.Error()
		}
	}
	return strings.TrimSpace(answer)
}

func (s *Server) await(name, want string) {
	s.t.Helper()
	for begun := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		answer := s.Ask("GET VAR " + name + " ups.status")
		if strings.Contains(answer, want) {
			return
		}
		if time.Since(begun) > hangs {
			log, _ := os.ReadFile(filepath.Join(s.dir, "log"))
			s.t.Fatalf("upsd says %q, want %s\n%s", answer, want, log)
		}
	}
}

// describe writes the file that the driver reads again and again.
func (s *Server) describe(name, status string) {
	s.write(name+".seq", "battery.charge: 80\nups.status: "+status+"\n")
}

func (s *Server) write(name, text string) {
	s.must(renameio.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
}

func (s *Server) run(program string, args ...string) *exec.Cmd {
	s.t.Helper()
	self, err := user.Current()
	s.must(err)
	log, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	s.must(err)
	defer log.Close()
	path := program // make test has it on the PATH
	for _, dir := range []string{"/lib/nut/", "/usr/libexec/nut/"} {
		if _, err := os.Stat(dir + program); err == nil {
			path = dir + program
		}
	}
	cmd := exec.Command(path, append(args, "-F", "-u", self.Username)...)
	cmd.Env = []string{"NUT_CONFPATH=" + s.dir, "NUT_STATEPATH=" + s.dir, "NUT_ALTPIDPATH=" + s.dir}
	cmd.Stdout, cmd.Stderr = log, log
	// In a new user namespace NUT isn't root, so it doesn't set its groups, which the test may not.
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		s.t.Fatalf("%v: run the test by make test, or install nut-server", err)
	}
	s.t.Cleanup(func() { end(cmd) })
	return cmd
}

// end may be called twice, so errors tell nothing.
func end(cmd *exec.Cmd) {
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
}

func (s *Server) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
