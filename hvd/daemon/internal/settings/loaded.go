package settings

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// Loaded are the settings in effect: host.json, with what pairing has added.
type Loaded struct {
	path string

	mu      sync.Mutex
	text    []byte          // of host.json, as it was read last
	cfg     *hostcfg.Config // replaced, never changed
	problem string          // what is wrong with host.json, or empty
	missing bool            // the problem is a missing host.json, which pairing resolves
	pairing string          // what is wrong with pair.json, or empty
}

// Load reads the files. If they can't be used, the defaults apply and Problems has the cause.
func Load(path string) *Loaded {
	s := &Loaded{path: path, text: content(path)}
	var err error
	if s.cfg, err = hostcfg.Load(path); err != nil {
		s.cfg, s.problem = &hostcfg.Config{}, "host.json: "+api.OneLine(err.Error())
	} else if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) && s.cfg.Peer == nil {
		s.missing = true
		s.problem = "no host.json: this host isn't set up yet: open its web UI, or use duet login"
	}
	if _, err := hostcfg.LoadPairing(hostcfg.PairingPath(path)); err != nil {
		s.pairing = "the file about this host's partner is damaged: " + api.OneLine(err.Error()) + "; pair the hosts again: duet host pair"
	}
	return s
}

// content returns a file's bytes, or nil if it can't be read.
func content(path string) []byte {
	b, _ := os.ReadFile(path)
	return b
}

// Config returns the present settings, which the caller must not change.
func (s *Loaded) Config() *hostcfg.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg
}

// Problems returns what is wrong with host.json and with pair.json, each as one line or empty.
func (s *Loaded) Problems() (host, pairing string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem, s.pairing
}

// Reload reads the files again, after pairing or a user has changed them.
func (s *Loaded) Reload() error {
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

// edited reports, once for each change, that host.json differs from what was last read.
func (s *Loaded) edited() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.text
	s.text = content(s.path)
	return !bytes.Equal(s.text, last)
}
