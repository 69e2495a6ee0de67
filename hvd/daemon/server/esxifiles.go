package server

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/esxi"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

const (
	// How long a request and a job wait for a line that is broken.
	esxiRequestPatience, esxiJobPatience = 5 * time.Second, time.Hour
	// esxiCheckEvery is how often ESXi is asked about the VM, and the longest pause between tries.
	esxiCheckEvery = 15 * time.Second
	// maxDescriptor is the size up to which a file is read again to notice a change, in bytes.
	maxDescriptor = 64 << 10
)

// esxiFiles reads the files of a VM on ESXi for as long as that is off and unchanged.
type esxiFiles struct {
	*formats.Machine
	vm       *esxi.VM
	ctx      context.Context // the request's, and then the job's
	cancel   func()
	patience time.Duration
	far      formats.Far
	limit    *throttle
	// A descriptor gets a new CID when its disk is written to. That gives away a VM that ran
	// between two checks, without relying on ETag or Last-Modified.
	descriptors map[*webFile][sha256.Size]byte

	checking  chan struct{} // It is full during a check, so that only one fetch logs in again.
	lastCheck time.Time
}

func openESXi(ctx context.Context, from api.ESXiSource) (*esxiFiles, error) {
	s := &esxiFiles{
		cancel: func() {}, far: formats.Far{Ahead: true}, limit: newThrottle(),
		descriptors: map[*webFile][sha256.Size]byte{}, checking: make(chan struct{}, 1),
	}
	err := s.limit.do(ctx, func() (err error) {
		s.vm, err = esxi.Open(ctx, webTransport(), from)
		return err
	})
	if err != nil {
		return nil, err
	}
	s.during(ctx, esxiRequestPatience)
	if s.Machine, err = formats.OpenInPlace(s.vm.Path, s.open); err != nil {
		s.stop()
		s.vm.Close()
		return nil, err
	}
	return s, nil
}

// during has further reads end with ctx, and wait so long for a line that is broken.
func (s *esxiFiles) during(ctx context.Context, patience time.Duration) {
	s.stop()
	s.ctx, s.cancel = context.WithCancel(ctx)
	s.patience = patience
}

// stop ends the fetches that run ahead. One of them might log in again after the logout.
func (s *esxiFiles) stop() {
	s.cancel()
	s.far.Wait()
}

func (s *esxiFiles) close() {
	s.stop()
	s.Close()
	s.vm.Close()
}

func (s *esxiFiles) open(name string) (pieces.File, error) {
	u, err := s.vm.URL(name)
	if err != nil {
		return nil, err
	}
	f := &webFile{url: u, client: s.vm.Client, limit: s.limit}
	var b []byte
	if _, err = s.fetch(f, 0, 1); err == nil && f.size <= maxDescriptor {
		b, err = s.fetch(f, 0, int(f.size))
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, err
	case err != nil:
		return nil, pieces.RefusedError{Cause: err}
	case b != nil:
		s.descriptors[f] = sha256.Sum256(b)
		return bytes.NewReader(b), nil
	}
	return s.far.File(f.size, func(at int64, n int) ([]byte, error) { return s.fetch(f, at, n) }), nil
}

// fetch may be called concurrently.
func (s *esxiFiles) fetch(f *webFile, at int64, n int) (b []byte, err error) {
	var failed time.Time
	refusals := 0
	err = persist(s.ctx, s.patience, func() (err error) {
		// The check renews a session that has ended, and explains a file that a running VM has locked.
		if err := s.check(failed); err != nil {
			return err
		}
		var passing bool
		if b, passing, err = f.ask(s.ctx, at, n); err == nil {
			return nil
		}
		failed = time.Now()
		switch status, _ := errors.AsType[statusError](err); status {
		case http.StatusInternalServerError: // Only an import that has begun waits for a lock.
			passing, err = f.found != nil, errLocked
		case http.StatusUnauthorized, http.StatusForbidden:
			passing = f.found != nil && status == http.StatusUnauthorized
			err = fmt.Errorf("%w: give a user who may browse the datastore and download its files", err)
		}
		if !passing {
			refusals++
		}
		if refusals > 1 {
			return err
		}
		return esxi.Transient{Cause: err}
	})
	return b, err
}

var errLocked = errors.New("ESXi answers 500, as it does for a locked file: " +
	"shut down other VMs that use this disk, let backups and exports of it end, and try again")

// check asks ESXi about the VM, unless that was done recently and after a moment.
func (s *esxiFiles) check(after time.Time) error {
	s.checking <- struct{}{}
	defer func() { <-s.checking }()
	if s.lastCheck.After(after) && time.Since(s.lastCheck) < esxiCheckEvery {
		return nil
	}
	begun := time.Now()
	err := s.limit.do(s.ctx, func() error { return s.vm.Check(s.ctx) })
	if err == nil {
		s.lastCheck = begun
	}
	return err
}

// persist repeats what fails with a transient error, for so long.
func persist(ctx context.Context, patience time.Duration, try func() error) error {
	end := time.Now().Add(patience)
	for pause := time.Duration(0); ; pause = min(2*pause+rangePause, esxiCheckEvery) {
		err := try()
		if !errors.As(err, new(esxi.Transient)) || time.Now().After(end) {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}

// unchanged checks that the VM is off, and hasn't run since its files were opened.
func (s *esxiFiles) unchanged() error {
	for f, sum := range s.descriptors {
		b, err := s.fetch(f, 0, int(f.size))
		if err != nil {
			return err
		}
		if sha256.Sum256(b) != sum {
			return esxi.ErrChanged
		}
	}
	return persist(s.ctx, s.patience, func() error { return s.check(time.Now()) })
}

// checked has an image fail at its end if the VM has changed.
func (s *esxiFiles) checked(image io.Reader) io.Reader {
	l, ok := image.(*diskimage.Layered)
	if !ok {
		return checkedImage{image, s.unchanged}
	}
	return &diskimage.Layered{Base: l.Base, ChangeBytes: l.ChangeBytes, Changes: func(put diskimage.Put) error {
		if err := l.Changes(put); err != nil {
			return err
		}
		return s.unchanged()
	}}
}

// checkedImage ends only if a check passes. Otherwise its disk stays partial, so the VM can't start.
type checkedImage struct {
	io.Reader
	check func() error
}

// Read implements io.Reader.
func (c checkedImage) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	if err == io.EOF {
		if err := c.check(); err != nil {
			return 0, err
		}
	}
	return n, err
}
