package warden

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"sync"
)

// maxWakeup is how long an idle CPU may take to wake while a VM is protected, in µs. It permits C1
// and C1E. C6 takes 130 to 290, more than a round trip to the secondary; with 0, idle CPUs would spin.
const maxWakeup int32 = 10

// stayAwake keeps all CPUs out of deep idle states until the call is cancelled. Interrupts of the
// link may come to any of them. Linux drops the request when the file is closed
// (Documentation/power/pm_qos_interface.rst).
func (w *Warden) stayAwake(ctx context.Context, _ none) (none, error) {
	f, err := os.OpenFile(w.cfg.LatencyDevice, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) { // this isn't a host
		return none{}, nil
	} else if err != nil {
		return none{}, err
	}
	defer f.Close()
	if err := binary.Write(f, binary.NativeEndian, maxWakeup); err != nil {
		return none{}, err
	}
	<-ctx.Done()
	return none{}, nil
}

// Placer keeps a VM on a NUMA node; *confine.Cgroup.
type Placer interface {
	Place(guest uint64, vcpus int) (where string, err error)
	Unplace() error
}

// placement counts the process' guest memories. It has two while an old one is being freed.
type placement struct {
	mu       sync.Mutex
	memories int
}

// place has the VM on a node for as long as it has memory. The sizes are the definition's, so the
// process can claim no more than its own.
func (w *Warden) place(_ context.Context, allocates bool) (none, error) {
	p, def := &w.placement, w.share.Definition
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case w.cfg.Placer == nil:
	case allocates:
		if p.memories++; p.memories == 1 {
			where, err := w.cfg.Placer.Place(uint64(def.MemoryMiB)<<20, def.Processors())
			if where != "" && err == nil {
				w.say("runs on " + where)
			}
			return none{}, err
		}
	case p.memories > 0:
		if p.memories--; p.memories == 0 {
			return none{}, w.cfg.Placer.Unplace()
		}
	}
	return none{}, nil
}

// StayAwake keeps the host's CPUs out of deep idle states. It returns when ctx or the warden has ended.
func (c *Client) StayAwake(ctx context.Context) error {
	_, err := ask(ctx, c, callStayAwake, none{})
	return err
}

// Place chooses the VM's NUMA node before a guest's memory is allocated. Call freed when that
// memory is gone, also after an error.
func (c *Client) Place() (freed func(), err error) {
	_, err = ask(atOnce, c, callPlace, true)
	return func() { _, _ = ask(atOnce, c, callPlace, false) }, err // at worst the VM keeps its node
}
