package mirrorctl

import (
	"context"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
)

const (
	// MemoryMiB is what a host sets aside for the mirror's process.
	MemoryMiB = 256
	// grace covers the handover with which that process ends.
	grace = 15 * time.Second
)

// Process keeps "hvd mirror" running. It outlives a restart of the daemon for new settings, which
// would otherwise end the disks' pairing.
type Process struct {
	// Command returns the program and its arguments.
	Command func() (path string, args []string)
	Log     func(line string)

	view memory
	mu   sync.Mutex
	stop func() // nil without a process
}

// Follow starts or stops the mirror's process according to the settings. Damaged ones stop nothing.
func (s *Service) Follow() {
	p := s.cfg.Process
	p.mu.Lock()
	defer p.mu.Unlock()
	switch wanted := s.cfg.Settings().Mirror != nil; {
	case wanted && p.stop == nil:
		p.stop = p.start()
	case !wanted && !s.cfg.Damaged() && p.stop != nil:
		p.stop()
		p.stop = nil
	}
}

// Close ends the process. The VMs must have ended before.
func (p *Process) Close() {
	if p.stop != nil {
		p.stop()
	}
}

func (p *Process) start() (stop func()) {
	spec := supervise.Spec{
		Grace: grace, MaxPause: time.Second,
		Line: func(line string) { p.Log("mirror: " + line) },
		Changed: func(c supervise.Change) {
			if !c.Running {
				p.Log("mirror: its process has ended: " + c.Reason)
			}
		},
	}
	spec.Path, spec.Args = p.Command()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { supervise.Run(ctx, spec) })
	return func() {
		cancel()
		running.Wait()
	}
}

// ReservedMiB returns the memory that VMs can't have because of a mirror.
func (s *Service) ReservedMiB() int {
	if s.cfg.Settings().Mirror == nil {
		return 0
	}
	return MemoryMiB
}
