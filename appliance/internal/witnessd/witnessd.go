// Package witnessd is the server of duet witness: a durable compare-and-swap register for each
// volume. The protocol is in hvd/api, and the hosts' side in hvd/internal/witness.
//
// The state directory has the file "code", which is also the lock, and ID.vote for each volume. A
// block is overwritten in place: a rename can't be made durable on every system, and a second copy
// could bring an old vote back. The hosts' checksum finds a torn one.
package witnessd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/connlimit"
)

const (
	maxVolumes     = 64
	maxConnections = 512
)

var route = regexp.MustCompile(`^` + api.WitnessPath + `([0-9a-f]{32})$`)

// Server is a witness with its state directory locked.
type Server struct {
	// Code is what the hosts need.
	Code string

	dir   string
	held  *os.File
	tls   *tls.Config
	flush func(*os.File) error // tests see by it what would survive a power cut
	mu    sync.Mutex
}

// Open locks a state directory. It makes the directory and the code at the first start.
func Open(dir string) (*Server, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, "code"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	s := &Server{dir: dir, held: f, flush: (*os.File).Sync}
	if err := s.load(); err != nil {
		f.Close()
		return nil, err
	}
	return s, nil
}

func (s *Server) load() error {
	if err := lock(s.held); err != nil {
		return fmt.Errorf("another duet witness uses %s, or it can't be locked: %w", s.dir, err)
	}
	text, err := io.ReadAll(io.LimitReader(s.held, 100))
	if err != nil {
		return err
	}
	if s.Code = strings.TrimSpace(string(text)); len(text) == 0 {
		s.Code = api.NewWitnessCode()
		_, err = s.held.WriteString(s.Code + "\n")
		if err = cmp.Or(err, s.flush(s.held), syncDir(s.dir, s.flush)); err != nil {
			return err
		}
		_ = syncDir(filepath.Dir(s.dir), s.flush) // it may be unreadable, and then isn't new
	}
	if s.tls, err = api.WitnessTLS(s.Code, true); err != nil {
		return fmt.Errorf("%s is damaged: delete it, and give the hosts the new code", s.held.Name())
	}
	return nil
}

// Close unlocks the directory.
func (s *Server) Close() error { return s.held.Close() }

// Serve answers on l until ctx ends.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler: s, ReadTimeout: 10 * time.Second, WriteTimeout: time.Minute, IdleTimeout: time.Minute,
		MaxHeaderBytes: 4096, ErrorLog: log.New(io.Discard, "", 0), // port scans would fill the screen
	}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.Serve(tls.NewListener(connlimit.Listen(l, maxConnections), s.tls)); ctx.Err() == nil {
		return err
	}
	return nil
}

// ServeHTTP answers a host that TLS has authenticated.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const size = api.WitnessBlockBytes
	volume := route.FindStringSubmatch(r.URL.Path)
	body, err := io.ReadAll(io.LimitReader(r.Body, 2*size+1))
	swap := r.Method == http.MethodPost && len(body) == 2*size
	if volume == nil || err != nil || !swap && r.Method != http.MethodGet {
		http.Error(w, "duet witness doesn't know this request: update it", http.StatusBadRequest)
		return
	}
	path, status := filepath.Join(s.dir, volume[1]+".vote"), http.StatusOK
	s.mu.Lock()
	block, err := read(path)
	if swap && err == nil {
		if status = http.StatusConflict; bytes.Equal(block, body[:size]) {
			status, block, err = http.StatusOK, body[size:], s.write(path, body[size:])
		}
	}
	s.mu.Unlock()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.WriteHeader(status)
	w.Write(block)
}

// read returns a volume's block. What the file lacks is zero.
func read(path string) ([]byte, error) {
	block := make([]byte, api.WitnessBlockBytes)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return block, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	if _, err := f.ReadAt(block, 0); err != nil && err != io.EOF {
		return nil, err
	}
	return block, nil
}

func (s *Server) write(path string, block []byte) error {
	if info, err := os.Stat(path); err != nil || info.Size() == 0 {
		if err := s.create(path); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(block)
	return cmp.Or(err, s.flush(f), f.Close())
}

// create makes an empty file whose name is durable.
func (s *Server) create(path string) error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(entries, func(e os.DirEntry) bool {
		return filepath.Ext(e.Name()) != ".vote" || e.Name() == filepath.Base(path)
	})
	if len(others) >= maxVolumes {
		return fmt.Errorf("it serves %d volumes already: delete the files in %s of those that are gone", maxVolumes, s.dir)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return cmp.Or(f.Close(), syncDir(s.dir, s.flush))
}
