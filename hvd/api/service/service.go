// Package service is how the programs beside the daemon, those of the appliance, take part in a host's API: each answers
// for its own resources on a Unix socket, and asks the daemon on another one.
//
// # Place
//
// hvd/daemon/server passes requests on, after it has checked who asks; programs of appliance listen. It imports hvd/api.
//
// # Sockets, in [Dir], which is root's alone
//
//	NAME.sock  HTTP without TLS or token: what is below /v1/NAME, the path as the client gave it. NAME is one of [Names].
//	           The daemon asks each for /v1/NAME/check, see [Check]
//	hvd.sock   the whole API of the host, without a token
package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/duet-ft/duet/hvd/api"
)

// Dir is where the sockets of a host are.
const Dir = "/run/duet-services"

// Host is the name of the daemon's own socket.
const Host = "hvd"

// Names are the services that a host may have.
var Names = []string{"backup", "clock", "hosttest", "install", "logs", "netboot", "netcfg", "update"}

// Socket is the path of a service's socket.
func Socket(dir, name string) string { return filepath.Join(dir, name+".sock") }

// Listen opens a service's socket in dir, which is made if it is missing. One that a dead process left behind is replaced.
func Listen(dir, name string) (net.Listener, error) {
	if err := MakeDir(dir); err != nil {
		return nil, err
	}
	path := Socket(dir, name)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return net.Listen("unix", path)
}

// Dial makes a client of the daemon on this host: it may all that the API can.
func Dial(dir string) *api.Client {
	return api.Dial(api.Config{Address: "localhost", DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", Socket(dir, Host))
	}})
}

// MakeDir makes a directory for sockets. It must be ours alone: whoever reaches a socket controls what is behind it.
func MakeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if st, ok := info.Sys().(*syscall.Stat_t); !info.IsDir() || !ok || int(st.Uid) != os.Geteuid() {
		return fmt.Errorf("%s belongs to somebody else", dir)
	}
	return os.Chmod(dir, 0o700)
}
