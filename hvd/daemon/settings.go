package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// noConfig begins the line about a missing host.json.
const noConfig = "no host.json: "

// settings are host.json with what pairing added.
type settings struct {
	path string

	mu      sync.Mutex
	text    []byte          // of host.json, as it was read last
	cfg     *hostcfg.Config // replaced, never changed
	problem string          // of host.json, or empty
	missing bool            // it is that there is no host.json: pairing is a cure
	pairing string          // what is wrong with pair.json, or empty
}

// readSettings reads the files. Where they can't be used there are defaults.
func readSettings(path string) *settings {
	s := &settings{path: path, text: content(path)}
	var err error
	if s.cfg, err = hostcfg.Load(path); err != nil {
		s.cfg, s.problem = &hostcfg.Config{}, "host.json: "+api.OneLine(err.Error())
	} else if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) && s.cfg.Peer == nil {
		s.missing = true
		s.problem = noConfig + "this host isn't set up yet: open its web UI, or use duet login"
	}
	if _, err := hostcfg.LoadPairing(hostcfg.PairingPath(path)); err != nil {
		s.pairing = "the file about this host's partner is damaged: " + api.OneLine(err.Error()) + "; pair the hosts again: duet host pair"
	}
	return s
}

// content is that of a file; empty if it isn't there.
func content(path string) []byte {
	b, _ := os.ReadFile(path)
	return b
}

// config is host.json with what pairing added, as of now.
func (s *settings) config() *hostcfg.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg
}

// problems are what is wrong with host.json and with pair.json, a line each, or empty.
func (s *settings) problems() (host, pairing string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem, s.pairing
}

// reload makes the files count as they are now: pairing or a user has changed them.
func (s *settings) reload() error {
	cfg, err := hostcfg.Load(s.path)
	if err != nil {
		return fmt.Errorf("host.json: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cfg, s.pairing, s.text = cfg, "", content(s.path)
	if s.missing {
		s.problem, s.missing = "", false
	}
	return nil
}

// drained says that the host is.
func (s *settings) drained() bool {
	_, err := os.Stat(hostcfg.DrainedPath(s.path))
	return err == nil
}

// watchConfig ends the instance when a host.json that was bad or missing has changed, unless there are VMs.
func (d *configurer) watchConfig(ctx context.Context, end func()) {
	for supervise.Sleep(ctx, d.opt.Poll) {
		if !d.edited() {
			continue
		}
		if problem, _ := d.problems(); problem != "" && len(d.fleet.List()) == 0 { // a host that was paired may run VMs without a host.json
			end()
			return
		}
		d.report.Log("host.json has changed: it counts from the next start of this host on")
	}
}

// edited reports, once for each change, that something other than the API has changed host.json.
func (d *configurer) edited() bool {
	d.storeMu.Lock() // the API writes and reloads the file under it
	defer d.storeMu.Unlock()
	s := d.settings
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.text
	s.text = content(s.path)
	return !bytes.Equal(s.text, last) && !d.restarting()
}
