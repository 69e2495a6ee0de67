// Package vms has the operations on virtual machines. Definitions create and change VMs, and
// Actions start, stop and move them and open their consoles. Packages disks, jobs and backups carry
// out long work on their data.
//
// What a user asks of a VM that runs on the other host is passed on to that host.
package vms

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/confine"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/disks"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// Config is what Definitions and Actions need.
type Config struct {
	Host        string           // this host's name
	Certificate *tls.Certificate // identifies it to the partner
	// Settings and Drained return the host's present state, and Memory its MiB for VMs.
	Settings func() *hostcfg.Config
	Drained  func() bool
	Memory   func() int
	// CPUs is how many processors the host has.
	CPUs func() int
	// LacksOfV3 returns the features of x86-64-v3 that the processor is known to lack.
	LacksOfV3 func() string
	// Partner returns what the partner's release can do, as last reported.
	Partner func() hostcfg.Abilities
	// EndTrial confirms settings on trial for a forced start, since no VM starts during a trial.
	EndTrial func(context.Context) error
	// Renaming runs a rename, and adapts the settings that name the VM.
	Renaming func(ctx context.Context, rename func() error) error
	// Refresh compares the volume with what the pair remembers, before a start. It may be nil.
	Refresh func(context.Context)
	// Status returns the verdicts on the pair and its VMs.
	Status func(ctx context.Context) api.Status

	Gate   *admit.Gate
	Report *journal.Reporter
	Fleet  *fleet.Fleet
	Volume *storage.Session
	Disks  *disks.Jobs
	Link   *link.Link
}

// Definitions are the VMs of the volume. They may be used concurrently.
type Definitions struct {
	cfg    Config
	listed atomic.Pointer[Listing]
}

// New returns the definitions and the actions, and adds the VMs' conditions to the gate.
func New(cfg Config) (*Definitions, *Actions) {
	s := &Definitions{cfg: cfg}
	s.listed.Store(&Listing{})
	cfg.Gate.Watch(func(ctx context.Context, _ string, f admit.Facts) {
		list, _ := s.VMs(ctx) // If the VMs aren't known, none runs.
		f.VMs(list)
	}, admit.OfVMs...)
	return s, &Actions{s}
}

// list asks all VMs' processes.
func (s *Definitions) list(ctx context.Context) ([]api.VM, error) {
	unknown := s.cfg.Volume.Known() // Once this succeeds, the fleet has all VMs.
	vms := s.cfg.Fleet.List()
	if unknown != nil && len(vms) == 0 {
		return nil, unknown
	}
	list := make([]api.VM, len(vms))
	var all sync.WaitGroup
	for i, v := range vms {
		all.Go(func() { list[i] = s.look(ctx, v) })
	}
	all.Wait()
	return list, nil
}

// VM implements ops.GetVM.
func (s *Definitions) VM(ctx context.Context, name string) (api.VM, error) {
	v, err := s.find(name)
	if err != nil {
		return api.VM{}, err
	}
	return s.look(ctx, v), nil
}

func (s *Definitions) find(name string) (*fleet.VM, error) {
	unknown := s.cfg.Volume.Known() // This must come first, as in list.
	if v := s.cfg.Fleet.Find(name); v != nil {
		return v, nil
	}
	if unknown != nil {
		return nil, unknown
	}
	return nil, api.Errorf(http.StatusNotFound, "there is no VM %.40q", name)
}

// look combines a VM's state from its process, its definition and the jobs on its disks.
func (s *Definitions) look(ctx context.Context, v *fleet.VM) api.VM {
	def, _ := v.Definition()
	work := s.cfg.Disks.Work(def)
	state := v.State(ctx)
	state.DiskWork, state.Unprotected = work, def.Unprotected
	state.MemoryMiB, state.MAC, state.CID, state.Cmdline, state.Kernel = def.MemoryMiB, def.MAC, def.CID, def.Cmdline, def.Kernel
	state.CPU, state.Boot, state.Screen = def.CPU, def.Boot, def.OwnLoader() || state.Offloads
	if state.Router, state.RouterUndecided = def.Router, def.RouterUndecided; len(def.Addresses) > 0 {
		state.Addresses = &def.Addresses
	}
	if len(def.NoBackup) > 0 {
		state.NoBackup = &def.NoBackup
	}
	state.CD, state.CloudInit, state.NoFreeze, state.RTC = def.Disc(), def.CloudInit != nil, def.NoFreeze, def.RTC
	state.DiskBus, state.Locked, state.HasNotes = def.DiskBus, def.Locked, def.Notes != ""
	if pending := define.Pending(def); pending != nil {
		state.Pending = &pending
	}
	state.Start, state.UpPort, state.UpAddress, state.RestartHung = (*api.Start)(def.Start), def.UpPort, def.UpAddress, def.RestartHung
	if len(def.Disks) > 0 { // Without disks, the definition hasn't been read yet.
		disks, cards := s.cfg.Disks.Of(def), []api.NIC{}
		for _, n := range def.NICs() {
			cards = append(cards, api.NIC{MAC: n.MAC, VLAN: n.VLAN, MTU: n.MTU, Disconnected: n.Disconnected})
		}
		state.Disks, state.NICs = &disks, &cards
		if state.CPUs, state.Protection = def.Processors(), api.ProtectionLockstep; def.Checkpoints() {
			state.Protection = api.ProtectionCheckpoints
		}
	}
	return state
}

// Create implements ops.CreateVM.
func (s *Definitions) Create(ctx context.Context, definition []byte) (api.VM, error) {
	if _, err := s.cfg.Volume.Volume(); err != nil {
		return api.VM{}, err
	}
	def, err := volume.ParseDefinition(definition)
	if err != nil {
		return api.VM{}, api.Errorf(http.StatusBadRequest, "%v", err)
	}
	if err := s.Admit(def); err != nil {
		return api.VM{}, err
	}
	if err := s.cfg.Volume.Change(ctx, func(v *volume.Volume) (err error) { def, err = define.Create(ctx, v, def); return err }); err != nil {
		return api.VM{}, err
	}
	s.cfg.Report.Emit(api.EventCommand, api.ReasonCreated, def.Name, "memory_mib", def.MemoryMiB, "disks", len(def.Disks))
	if err := s.cfg.Volume.Changed(ctx); err != nil {
		return api.VM{}, err
	}
	return s.VM(ctx, def.Name)
}

// Admit fails if the pair can't run a VM beside the others. It replaces any VM of the same name.
func (s *Definitions) Admit(def volume.Definition) error {
	return cmp.Or(s.readable(def), s.fits(def), s.hasProcessor(def), s.hasCPUs(def, s.cfg.Partner().CPUs, true))
}

// readable fails if the partner couldn't read a definition, since it would then read none at all.
func (s *Definitions) readable(def volume.Definition) error {
	var lacks string
	switch can := s.cfg.Partner(); {
	case def.Version() > 1 && can.CPUs == 0:
		lacks = "isn't known yet, or is older than 0.2.0"
	case def.NewestFeature() != "" && can.Definitions < volume.NewestVersion:
		lacks = "doesn't know " + def.NewestFeature() + ", or an update is still on trial"
	case def.Version() >= 7 && can.Definitions < int(def.Version()):
		lacks = "has neither no_freeze nor rtc, or an update is still on trial"
	default:
		return nil
	}
	return api.Refusef(http.StatusConflict, api.ReasonOlderPartner, "VM %.40q: the other host's release %s: update that host first", def.Name, lacks)
}

// SATA returns "ok" if a VM can be given SATA disks, or else why not.
func (s *Definitions) SATA() string {
	if s.readable(volume.Definition{DiskBus: volume.BusSATA}) != nil {
		return "the other host's release has no SATA disks or isn't known yet, or an update is still on trial"
	}
	return "ok"
}

// hasProcessor fails if this host lacks the processor that a definition names.
// What only its partner lacks is reported when the VM starts.
func (s *Definitions) hasProcessor(def volume.Definition) error {
	if lacks := s.cfg.LacksOfV3(); def.CPU == volume.CPUV3 && lacks != "" {
		return api.Errorf(http.StatusBadRequest, "VM %.40q: cpu %s: %s; choose %s", def.Name, def.CPU, lacks, volume.CPUV2)
	}
	return nil
}

// fits checks that this host has the memory for all VMs, stopped ones and pending changes
// included.
func (s *Definitions) fits(def volume.Definition) error {
	var others []int
	for _, v := range s.cfg.Fleet.List() {
		if other, _ := v.Definition(); other.Name != def.Name { // def replaces its namesake.
			others = append(others, other.ReservedMiB())
		}
	}
	return checkMemory(def, others, s.cfg.Memory())
}

// UnpromisedMiB is the memory that neither the host nor its VMs can claim, stopped ones included.
func (s *Definitions) UnpromisedMiB() int {
	left := s.cfg.Memory() - hostMiB
	for _, def := range s.cfg.Fleet.Definitions() {
		left -= def.ReservedMiB() + reserveMiB(def.ReservedMiB())
	}
	return left
}

// hostMiB is the memory that a host keeps for the kernel and its own programs.
const hostMiB = 192

func reserveMiB(guestMiB int) int { return int(confine.Reserve(uint64(guestMiB)<<20) >> 20) }

// checkMemory refuses a VM unless all guests and their buffers fit. Sizes are in MiB.
func checkMemory(def volume.Definition, others []int, has int) error {
	taken, kept := 0, hostMiB
	for _, other := range others {
		taken, kept = taken+other, kept+reserveMiB(other)
	}
	// This finds the largest guest that fits, since a sum with the user's number could overflow.
	left := sort.Search(has, func(n int) bool { return n+1+reserveMiB(n+1) > has-taken-kept })
	if def.MemoryMiB <= left {
		return nil
	}
	line := fmt.Sprintf("VM %.40q: memory_mib %d is more than this host has (%d MiB", def.Name, def.MemoryMiB, has)
	if taken > 0 {
		line += fmt.Sprintf(", %d of them other VMs'", taken)
	}
	return api.Refusef(http.StatusBadRequest, api.ReasonNoMemory, "%s): it needs %d itself, so %d are left", line, kept+reserveMiB(left), left)
}

// Delete implements ops.DeleteVM.
func (s *Definitions) Delete(ctx context.Context, name string) error {
	if err := s.cfg.Disks.DeleteVM(ctx, name); err != nil {
		return err
	}
	s.cfg.Report.Emit(api.EventCommand, api.ReasonDeleted, name)
	return s.cfg.Volume.Changed(ctx)
}

// unblocked returns a VM that may have a process on this host. Only its sockets show whether that
// is up, since the supervisor's reports lag behind.
func (s *Definitions) unblocked(name string) (*fleet.VM, error) {
	v, err := s.find(name)
	if err != nil {
		return nil, err
	}
	if _, blocked := v.Definition(); blocked != nil {
		return nil, api.Refusef(http.StatusServiceUnavailable, blocked.Reason, "VM %s: %s", name, blocked.Line)
	}
	return v, nil
}

// Definition implements ops.GetDefinition.
func (s *Definitions) Definition(ctx context.Context, name string) (json.RawMessage, error) {
	def, err := s.cfg.Volume.Definition(ctx, name)
	if err != nil {
		return nil, err
	}
	return define.Text(def)
}

// Redefine implements ops.ChangeDefinition. Settings on which both replicas must agree change only
// while the stopped VM is held, so that no host starts it with the old ones.
func (s *Definitions) Redefine(ctx context.Context, name string, patch []byte) (json.RawMessage, error) {
	was, err := s.cfg.Volume.Definition(ctx, name)
	if err != nil {
		return nil, err
	}
	next, err := define.Merge(was, patch)
	if err != nil {
		return nil, storage.Refusal(err)
	}
	changes := define.Changes(was, next)
	if len(changes) == 0 {
		return define.Text(was)
	}
	if err := s.admitChange(was, next); err != nil {
		return nil, err
	}
	asleep := define.Asleep(changes)
	write := func(ctx context.Context, v *volume.Volume) error {
		changed, err := v.Redefine(ctx, name, was.UUID, func(now volume.Definition) (volume.Definition, error) {
			next, err := define.Merge(now, patch)
			if err == nil && asleep == "" && define.Asleep(define.Changes(now, next)) != "" {
				err = api.Refusef(http.StatusConflict, api.ReasonChangedMeanwhile, "VM %s: somebody else changed its definition at the same time; look at it, and try again", name)
			}
			return next, err
		})
		if err == nil {
			next = changed
		}
		return err
	}
	if asleep == "" {
		err = s.cfg.Volume.Change(ctx, func(v *volume.Volume) error { return write(ctx, v) })
	} else {
		err = s.whileStopped(ctx, name, asleep, write)
	}
	if err != nil {
		return nil, err
	}
	s.cfg.Report.Emit(api.EventCommand, api.ReasonDefinitionChanged, name, "changes", define.Told(was, next))
	if err := s.publish(ctx, name); err != nil {
		return nil, err
	}
	return define.Text(next)
}

// admitChange fails if the pair lacks something that next needs, and was didn't.
func (s *Definitions) admitChange(was, next volume.Definition) error {
	if err := s.readable(next); err != nil && next.Version() > was.Version() {
		return err
	}
	if err := s.hasProcessor(next); err != nil && next.CPU != was.CPU {
		return err
	}
	if err := s.hasCPUs(next, s.cfg.Partner().CPUs, true); err != nil && next.CPUs > was.CPUs {
		return err
	}
	if next.MemoryMiB > was.MemoryMiB {
		return s.fits(next)
	}
	return nil
}

// Reread reads the definitions, and sends the changes to a VM's process.
func (s *Definitions) Reread(ctx context.Context, name string) error {
	if err := s.cfg.Volume.Changed(ctx); err != nil {
		return err
	}
	if v := s.cfg.Fleet.Find(name); v != nil {
		v.TellHardware(ctx)
		v.TellProtection(ctx)
	}
	return nil
}

// publish has both hosts act on a changed definition. Otherwise a user could move the VM to a host
// that still uses the old one, and might drop the secondary, for example.
func (s *Definitions) publish(ctx context.Context, name string) error {
	if err := s.Reread(ctx, name); err != nil {
		return err
	}
	s.cfg.Link.Reread(ctx, name)
	return nil
}

// whileStopped changes a VM while no host can start it. why is the error's text if the VM runs.
func (s *Definitions) whileStopped(ctx context.Context, name, why string, write func(ctx context.Context, v *volume.Volume) error) error {
	if partner := s.cfg.Link.State().Partner; partner != nil && !partner.Renews {
		return api.Refusef(http.StatusConflict, api.ReasonOlderPartner, "VM %s: host %s has an older release, and would go on with the old definition: update it to 0.2.0 first", name, partner.Name)
	}
	err := s.cfg.Disks.WhileStopped(ctx, name, write)
	if e := (*api.Error)(nil); errors.As(err, &e) && e.Reason == api.ReasonNotStopped {
		return api.Refusef(http.StatusConflict, e.Reason, "VM %s: %s. Stop it first: duet vm shutdown %s. Or change it for its next start: duet vm set --next-start", name, why, name)
	}
	return err
}

// Protect implements ops.ProtectVM and ops.UnprotectVM. The choice is stored in the definition,
// where both hosts read it.
func (s *Definitions) Protect(ctx context.Context, name string, on bool) (api.VM, error) {
	err := s.cfg.Volume.Change(ctx, func(v *volume.Volume) error {
		return v.Modify(ctx, name, func(def *volume.Definition) { def.Unprotected = !on })
	})
	if err != nil {
		return api.VM{}, err
	}
	reason := api.ReasonProtectionOff
	if on {
		reason = api.ReasonProtectionOn
	}
	s.cfg.Report.Emit(api.EventCommand, reason, name)
	if err := s.publish(ctx, name); err != nil {
		return api.VM{}, err
	}
	return s.VM(ctx, name)
}
