package offline

import (
	"errors"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/duet-ft/duet/image/child"
)

// relays names, in the environment, a directory with a Unix socket for each address that a confined
// command may reach. The test binary then is that command's parent in the namespace.
const relays = "DUET_TEST_RELAYS"

var loopbackPort = regexp.MustCompile(`127\.0\.0\.1:\d+`)

// Confine is for a test that needs the network itself, to download a guest. It changes cmd to run in
// a namespace, and to reach only the ports of 127.0.0.1 that its arguments or DUET_ variables name.
func Confine(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	dir, err := os.MkdirTemp("", "relay") // t.TempDir may be too long for sockets
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	ours := slices.DeleteFunc(cmd.Environ(), func(v string) bool { return !strings.HasPrefix(v, "DUET_") })
	addresses := loopbackPort.FindAllString(strings.Join(append(ours, cmd.Args...), " "), -1)
	slices.Sort(addresses)
	for _, address := range slices.Compact(addresses) {
		l, err := net.Listen("unix", filepath.Join(dir, address))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		go relay(l, "tcp", address)
	}
	cmd.Path, cmd.Args[0] = "/proc/self/exe", cmd.Path
	cmd.Env, cmd.SysProcAttr = append(cmd.Environ(), relays+"="+dir), child.Namespaces(syscall.CLONE_NEWNET)
}

func init() {
	dir := os.Getenv(relays)
	if dir == "" {
		return
	}
	sockets, err := os.ReadDir(dir)
	if err := errors.Join(err, os.Unsetenv(relays), loopbackUp()); err != nil {
		log.Fatal(err)
	}
	for _, socket := range sockets {
		l, err := net.Listen("tcp", socket.Name())
		if err != nil {
			log.Fatal(err)
		}
		go relay(l, "unix", filepath.Join(dir, socket.Name()))
	}
	cmd := exec.Command(os.Args[0], os.Args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{}
	exitWith(cmd, nil)
}

// relay connects each of l's connections to an address, until either side ends it.
func relay(l net.Listener, network, address string) {
	carry := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	for near, err := l.Accept(); err == nil; near, err = l.Accept() {
		far, err := net.Dial(network, address)
		if err != nil {
			near.Close()
			continue
		}
		go carry(near, far)
		go carry(far, near)
	}
}
