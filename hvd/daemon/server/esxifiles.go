package server

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/esxi"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/duet-ft/duet/hvd/proxy"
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
	patience time.Duration
	far      formats.Far
	checked  time.Time
	// A descriptor gets a new CID when its disk is written to. That gives away a VM that ran
	// between two checks, without relying on ETag or Last-Modified.
	descriptors map[*webFile][sha256.Size]byte
}

func openESXi(ctx context.Context, from api.ESXiSource) (*esxiFiles, error) {
	vm, err := esxi.Open(ctx, proxy.Transport(), from)
	if err != nil {
		return nil, err
	}
	s := &esxiFiles{vm: vm, ctx: ctx, patience: esxiRequestPatience, descriptors: map[*webFile][sha256.Size]byte{}}
	if s.Machine, err = formats.OpenInPlace(vm.Path, s.open); err != nil {
		vm.Close()
		return nil, err
	}
	return s, nil
}

func (s *esxiFiles) close() {
	s.Close()
	s.vm.Close()
}

func (s *esxiFiles) open(name string) (pieces.File, error) {
	u, err := s.vm.URL(name)
	if err != nil {
		return nil, err
	}
	f := &webFile{url: u, client: s.vm.Client}
	if _, err := s.fetch(f, 0, 1); err != nil {
		return nil, err
	}
	if f.size <= maxDescriptor {
		b, err := s.fetch(f, 0, int(f.size))
		if err != nil {
			return nil, err
		}
		s.descriptors[f] = sha256.Sum256(b)
	}
	return s.far.File(f.size, func(at int64, n int) ([]byte, error) { return s.fetch(f, at, n) }), nil
}

func (s *esxiFiles) fetch(f *webFile, at int64, n int) (b []byte, err error) {
	refusals := 0
	err = persist(s.ctx, s.patience, func() (err error) {
		if time.Since(s.checked) >= esxiCheckEvery {
			if err := s.vm.Check(s.ctx); err != nil {
				return err
			}
			s.checked = time.Now()
		}
		var passing bool
		if b, passing, err = f.ask(s.ctx, at, n); err == nil {
			return nil
		}
		// The check renews a session that has ended, and explains a file that a running VM has locked.
		if s.checked = (time.Time{}); !passing {
			refusals++
		}
		if refusals > 1 {
			return err
		}
		return esxi.Transient{Cause: err}
	})
	return b, err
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
	return persist(s.ctx, s.patience, func() error { return s.vm.Check(s.ctx) })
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
