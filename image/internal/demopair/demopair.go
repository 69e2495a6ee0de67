// Package demopair lets other programs of the same user find the pair that "make demo KEEP=1"
// leaves running, and freeze one of its hosts.
//
// The demo listens on a Unix socket in the cache directory, so a demo that was killed leaves no
// stale addresses behind. It sends a Pair to each connection. The client may answer with a host's
// name, and gets an error text or "". That host stays frozen until the connection ends. All
// messages are JSON.
package demopair

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"

	"github.com/duet-ft/duet/image/cache"
)

// ErrNone says that no demo has left a pair running.
var ErrNone = errors.New(`no pair of the demo is running: start "make demo KEEP=1" and wait for its end`)

// Pair is how to log in to the demo's pair.
type Pair struct {
	Hosts    map[string]string // address and port of each host's web UI, by the host's name
	Password string
}

func socket() (string, error) {
	dir, err := cache.Dir()
	return filepath.Join(dir, "demo.sock"), err
}

// Serve offers a pair until stop is called. It fails if another demo offers one.
func Serve(p Pair, setFrozen func(host string, frozen bool) error) (stop func(), err error) {
	path, err := socket()
	if err != nil {
		return nil, err
	}
	if other, err := Find(); err == nil {
		other.Close()
		return nil, errors.New("another demo's pair is running")
	}
	_ = os.Remove(path) // of a demo that was killed; Listen reports if it is in the way
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go serve(conn, p, setFrozen)
		}
	}()
	return func() { l.Close() }, nil
}

func serve(conn net.Conn, p Pair, setFrozen func(host string, frozen bool) error) {
	defer conn.Close()
	const maxRequest = 1 << 10
	out := json.NewEncoder(conn)
	var host string
	if out.Encode(p) != nil || json.NewDecoder(io.LimitReader(conn, maxRequest)).Decode(&host) != nil {
		return
	}
	err := fmt.Errorf("there is no host %q", host)
	if _, known := p.Hosts[host]; known {
		err = setFrozen(host, true)
	}
	if err != nil {
		_ = out.Encode(err.Error()) // the client may be gone
		return
	}
	_ = out.Encode("")
	_, _ = io.Copy(io.Discard, conn)
	_ = setFrozen(host, false) // fails only for a host that was killed meanwhile
}

// Demo is a connection to the running demo.
type Demo struct {
	Pair
	conn net.Conn
	in   *json.Decoder
}

// Find connects to the running demo.
func Find() (*Demo, error) {
	path, err := socket()
	if err != nil {
		return nil, err
	}
	conn, err := net.Dial("unix", path)
	if err != nil {
		return nil, ErrNone
	}
	d := &Demo{conn: conn, in: json.NewDecoder(conn)}
	if err := d.in.Decode(&d.Pair); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), conn.Close())
	}
	return d, nil
}

// Freeze stops one host until Close, or until this process ends.
func (d *Demo) Freeze(host string) error {
	var refusal string
	err := json.NewEncoder(d.conn).Encode(host)
	if err == nil {
		err = d.in.Decode(&refusal)
	}
	if err == nil && refusal != "" {
		err = errors.New(refusal)
	}
	return err
}

// Close ends the connection; a frozen host continues.
func (d *Demo) Close() { d.conn.Close() }
