// Package fleet runs a process for each VM that is defined on the volume, and talks to it.
//
// # Place
//
// The volume's session passes the definitions to Follow whenever it has read them. The daemon's
// other parts query and command VMs through the Fleet. Each process runs hvd/vmproc.
//
// # Files
//
//	<run directory>/<vm>/    the VM's sockets, see vmsock
//	Config.Ends              the crashes after which VMs stay off, see ends.go
package fleet

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/volume"
)

type Config struct {
	RunDir string // has a directory for each VM
	Ends   string // the file for crashes that must outlast a restart of the host, if any
	// Command returns the command line of a VM's process, whose sockets are in dir.
	Command func(name, dir string) (path string, args []string)
	// Log gets each line that a VM's process writes, prefixed with the VM's name.
	Log    func(line string)
	Report *journal.Reporter
	// Ended is called when a process has ended for good, so that Follow can start the next one.
	Ended func()
	// Gate decides whether a VM may get a process, and keep it.
	Gate *admit.Gate
	// Event gets the events of the VMs' processes as they happen. It may be nil.
	Event func(api.Event)
	// Proof returns what a VM's new process must find on the volume. WentBack gets the writes that
	// a process found missing there, and Follow then decides about the next one. Both may be nil.
	Proof    func(volume.Definition) stamp.Proof
	WentBack func(def volume.Definition, lacks stamp.Proof)
}

// Fleet holds the defined VMs, each with its process. Its methods may be called concurrently.
type Fleet struct {
	cfg   Config
	queue *queue
	ends  *ends

	mu     sync.Mutex
	vms    map[string]*member // by name; a deleted VM stays until its process has ended
	closed bool
	all    sync.WaitGroup
}

// member is a VM and the state of its process. The fleet's lock guards it.
type member struct {
	*VM
	cancel  func()            // nil while no process is supervised
	gone    chan struct{}     // closed when its process has ended for good
	returns bool              // another process will follow that one
	places  [][]volume.Extent // where its disks were last found, or nil if that is unknown
}

func New(cfg Config) *Fleet {
	if cfg.Proof == nil {
		cfg.Proof = func(volume.Definition) stamp.Proof { return stamp.Proof{} }
	}
	return &Fleet{cfg: cfg, queue: newQueue(), ends: openEnds(cfg.Ends, cfg.Log), vms: map[string]*member{}}
}

// Follow starts and stops processes so that there is one for each definition that this host may
// run. memory is the host's, in MiB.
func (f *Fleet) Follow(c volume.Contents, memory int) {
	refusal := func(a admit.Action, vm string) *api.Error {
		return f.cfg.Gate.Ask(context.Background(), admit.Request{Action: a, Subject: vm}).Refusal()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return
	}
	f.ends.keepOnly(c.VMs)
	wanted := map[string]volume.Definition{}
	for _, def := range c.VMs {
		wanted[def.Name] = def
	}
	for name, m := range f.vms {
		m.returns = false
		if def, ok := wanted[name]; !ok || !m.sameDisks(def, c.Places[name]) || m.cancel != nil && refusal(admit.KeepProcess, name) != nil {
			// A process can't follow such a change of disks, which happens only to a stopped VM.
			f.dismiss(m)
		}
	}
	for name, def := range wanted {
		m := f.vms[name]
		if m == nil {
			m = f.add(name)
		}
		blocked := refusal(admit.KeepProcess, name)
		if m.cancel == nil {
			blocked = refusal(admit.StartProcess, name)
		}
		block := func(why api.Reason, format string, args ...any) {
			blocked = api.Refusef(http.StatusServiceUnavailable, why, format, args...)
		}
		switch {
		case m.Leaving():
			m.returns = true // Follow is called again when the process has ended.
		case m.cancel != nil, blocked != nil:
		case def.Ready() != nil:
			block(api.ReasonDisksUnready, "%v", def.Ready())
		case def.MemoryMiB > memory:
			block(api.ReasonNoMemory, "memory_mib %d is more than this host has (%d MiB)", def.MemoryMiB, memory)
		}
		m.define(def, blocked)
		m.noteCDs(def, c)
		if places := c.Places[name]; places != nil {
			m.places = places
		}
		if m.cancel == nil && blocked == nil && !f.vacating(def.Slot) {
			f.start(m)
		}
	}
}

// vacating reports whether a process that is ending still uses a slot, as after a rename. Follow is
// called again when it has ended. f.mu must be held.
func (f *Fleet) vacating(slot int) bool {
	for _, m := range f.vms {
		if def, _ := m.Definition(); m.Leaving() && def.Slot == slot {
			return true
		}
	}
	return false
}

// sameDisks reports whether a definition is that of the same VM, with the same disks. They may have
// grown, and the CD may have changed, which the
// process handles by itself. places is nil if their extents are unknown.
func (m *member) sameDisks(def volume.Definition, places [][]volume.Extent) bool {
	old, _ := m.Definition()
	grown := func(k, was volume.DiskDef) bool {
		return k.Name == was.Name && k.State == was.State && k.SectorBytes == was.SectorBytes && k.SizeBytes >= was.SizeBytes
	}
	disks, were, lay := def.Disks, old.Disks, m.places
	drive, name := def.Drive()
	if at, called := old.Drive(); drive == at && name == called && def.Ready() == nil && old.Ready() == nil {
		disks, places = volume.WithoutCD(def, disks), volume.WithoutCD(def, places)
		were, lay = volume.WithoutCD(old, were), volume.WithoutCD(old, lay)
	}
	moved := places != nil && lay != nil && !slices.EqualFunc(places, lay, volume.Extends)
	return def.UUID == old.UUID && def.Slot == old.Slot && slices.EqualFunc(disks, were, grown) && !moved
}

// add adds a VM that has no process yet. f.mu must be held.
func (f *Fleet) add(name string) *member {
	m := &member{VM: newVM(name, filepath.Join(f.cfg.RunDir, name), f.cfg.Report)}
	f.vms[name] = m
	return m
}

// dismiss ends a VM's process, if there is one, and forgets the VM. f.mu must be held.
func (f *Fleet) dismiss(m *member) {
	switch {
	case m.cancel == nil:
		delete(f.vms, m.Name)
	case !m.Leaving():
		m.leaving.Store(true)
		m.cancel()
	}
}

// replace ends a VM's process; another one takes its place once it is gone.
func (f *Fleet) replace(v *VM) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.vms[v.Name]; m != nil && m.VM == v {
		f.dismiss(m)
		m.returns = true
	}
}

// start runs a VM's process. f.mu must be held.
func (f *Fleet) start(m *member) {
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel, m.gone = cancel, make(chan struct{})
	path, args := f.cfg.Command(m.Name, m.dir)
	spec := supervise.Spec{
		Path: path, Args: args,
		Prepare: func() error {
			if err := prepare(m.dir); err != nil {
				return err
			}
			def, _ := m.Definition()
			return errors.Join(f.ends.restore(m.dir, def.UUID), vmsock.SaveProof(m.dir, f.cfg.Proof(def)))
		},
		Line: func(line string) { // Events arrive here, too, so that the last ones outlive a crash.
			if lacks, ok := vmsock.ParseLacks(line); ok && f.cfg.WentBack != nil {
				def, _ := m.Definition()
				f.cfg.WentBack(def, lacks)
				f.replace(m.VM)
				return
			}
			e, text := vmsock.ParseLine(line)
			if e != nil {
				e.VM = m.Name
				f.cfg.Report.Keep(*e)
				if f.cfg.Event != nil {
					f.cfg.Event(*e)
				}
			}
			f.cfg.Log("vm " + m.Name + ": " + text)
		},
		Changed: m.changed,
	}
	f.all.Go(func() { f.queue.follow(ctx, m.VM) })
	f.all.Go(func() {
		defer cancel()
		supervise.Run(ctx, spec)
		def, _ := m.Definition()
		f.ends.note(m.dir, def.UUID)
		os.RemoveAll(m.dir) // Leftovers are harmless, since prepare removes old sockets.
		f.mu.Lock()
		delete(f.vms, m.Name)
		if m.returns && !f.closed { // The VM stays listed until Follow starts its next process.
			def, _ = m.Definition()
			f.add(m.Name).define(def, nil)
		}
		f.mu.Unlock()
		close(m.gone)
		f.cfg.Ended()
	})
}

// prepare creates a VM's directory, and removes the sockets of an earlier process.
func prepare(dir string) error {
	if err := service.MakeDir(dir); err != nil {
		return err
	}
	for _, name := range []string{vmsock.APIName, vmsock.VsockName, vmsock.ConsoleName, vmsock.ScreenName} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// End ends a VM's process and waits for that. Follow starts the next one.
func (f *Fleet) End(ctx context.Context, name string) error {
	f.mu.Lock()
	m := f.vms[name]
	if m == nil || m.cancel == nil {
		f.mu.Unlock()
		return nil
	}
	f.dismiss(m)
	m.returns = true
	f.mu.Unlock()
	select {
	case <-m.gone:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// List returns the defined VMs, sorted by name.
func (f *Fleet) List() []*VM {
	f.mu.Lock()
	defer f.mu.Unlock()
	var list []*VM
	for _, m := range f.vms {
		if !m.Leaving() || m.returns {
			list = append(list, m.VM)
		}
	}
	slices.SortFunc(list, func(a, b *VM) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// Find returns a VM that is defined, or nil.
func (f *Fleet) Find(name string) *VM {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.vms[name]; m != nil && (!m.Leaving() || m.returns) {
		return m.VM
	}
	return nil
}

// Each calls do for all defined VMs concurrently, and waits for the calls.
func (f *Fleet) Each(do func(v *VM)) {
	var all sync.WaitGroup
	for _, v := range f.List() {
		all.Go(func() { do(v) })
	}
	all.Wait()
}

// Close ends all processes, for good.
func (f *Fleet) Close() {
	f.mu.Lock()
	f.closed = true
	for _, m := range f.vms {
		f.dismiss(m)
	}
	f.mu.Unlock()
	f.all.Wait()
	f.ends.writer.Close()
}
