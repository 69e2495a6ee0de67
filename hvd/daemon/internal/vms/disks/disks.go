// Package disks changes the disks of VMs at a user's request, and zeroes new disks automatically.
//
// # Place
//
// Jobs and Snapshots register their API operations. The volume's session passes the definitions to
// a Tender whenever it has read them.
//
// # A job
//
//	lock the VM on this host --> hold it on the volume --> fence old writers --> work --> release
//
// A VM has one job at a time. A user's job cancels zeroing on either host, and is refused during
// any other job.
//
// # A draft
//
// Growths, snapshots, clones, rollbacks and restores fill a draft, which is newly reserved space.
// They hold a VM only if they replace it, or read it while it is stopped.
//
//	reserve --> zero --> open the source --> fill --> commit --> drop what is left
//
// A draft whose heartbeat has stopped is a dead host's. A Tender fences that host and drops it.
package disks

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// changePatience is how long a VM's start waits for a short change or a read of its disks.
	changePatience = 3 * time.Second
	// zeroPatience is how long it waits for a disk to be zeroed.
	zeroPatience = time.Minute
	// promptly is how long a request waits for its job before it returns the job's progress.
	promptly = 3 * time.Second
)

type Config struct {
	Volume  *storage.Session
	Partner Partner
	Report  *journal.Reporter
	// Keeper identifies this host in its holds and drafts.
	Keeper define.Keeper
	// StaleAfter is how long another host's hold or draft may go unrenewed until it counts as dead.
	StaleAfter time.Duration
	// Halted reports whether both hosts are known to have halted their replicas of a VM.
	Halted func(ctx context.Context, vm string) bool
	// Jobs is the host's table of jobs, which has the VMs' locks.
	Jobs *jobs.Table
	// Extents reports whether the partner supports drafts, snapshots and disks in several extents.
	Extents func() bool
	// Publish makes both hosts reread the definitions after a change of a VM's disks.
	Publish func(ctx context.Context, vm string)
	// StopPartnerReading calls StopReading on the other host.
	StopPartnerReading func(ctx context.Context, vm string)
	// EndPartnerScratch calls EndScratch on the other host.
	EndPartnerScratch func(ctx context.Context, id string)
	// OnMirror reports whether the volume is on the hosts' own disks.
	OnMirror func() bool
	// Drives returns the CD drives of running guests.
	Drives func() Drives
}

// Partner is the other host.
type Partner interface {
	// DiskWork returns what the partner is doing to a VM's disks, or nil.
	DiskWork(vm string) *api.DiskWork
	// GiveWay asks the partner to stop zeroing a VM's disks, and reports whether it has.
	GiveWay(ctx context.Context, vm string) bool
}

// Jobs runs this host's work on VMs' disks. Its methods may be called concurrently.
type Jobs struct {
	cfg  Config
	life context.Context // ends with the host
	end  context.CancelFunc
	wg   sync.WaitGroup // counts drafts

	mu         sync.Mutex
	failed     map[diskOf]error     // why a disk's last job failed
	held       map[string]bool      // VMs that another keeper held at the last check
	drafts     map[string]*drafting // by their IDs
	growsThere map[diskOf]float64   // the partner's growths, in percent
	spool      *volume.Spool        // as last read, or nil
	spooled    uint64               // the bytes of all backups' drafts
	refused    map[string]time.Time // refused writes that the volume hasn't recorded, by draft
}

func New(cfg Config) *Jobs {
	life, end := context.WithCancel(context.Background())
	return &Jobs{
		cfg: cfg, life: life, end: end,
		failed: map[diskOf]error{}, held: map[string]bool{}, drafts: map[string]*drafting{}, refused: map[string]time.Time{},
	}
}

// Disks implements ops.ListDisks.
func (s *Jobs) Disks(ctx context.Context) ([]api.Disk, error) {
	v, err := s.cfg.Volume.Volume()
	if err != nil {
		return nil, err
	}
	list, err := v.Definitions(ctx)
	if err != nil {
		return nil, storage.Refusal(err)
	}
	var disks []api.Disk
	for _, def := range list {
		disks = append(disks, s.Of(def)...)
	}
	return disks, nil
}

// Of returns a VM's disks, with the work in progress on them.
func (s *Jobs) Of(def volume.Definition) []api.Disk {
	disks := make([]api.Disk, len(def.Disks))
	for i, k := range def.Disks {
		disks[i] = s.Describe(def.Name, k)
		disks[i].CD, disks[i].SATA = k.Name == def.CD, def.Bus(k.Name) == volume.BusSATA
	}
	return disks
}

// Describe returns a disk, with either host's work in progress on it.
func (s *Jobs) Describe(vm string, k volume.DiskDef) api.Disk {
	disk := api.Disk{VM: vm, Name: k.Name, SizeBytes: k.SizeBytes, State: k.State, SectorBytes: max(k.SectorBytes, volume.SectorSize)}
	if k.State == "" {
		disk.State = "ready"
	}
	if other := s.cfg.Partner.DiskWork(vm); other != nil && other.Disk == k.Name {
		disk.Doing, disk.Percent = other.Doing, other.Percent
	}
	s.describe(vm, &disk)
	return disk
}

func (s *Jobs) disk(ctx context.Context, vm, name string) (api.Disk, error) {
	def, err := s.cfg.Volume.Definition(ctx, vm)
	if err != nil {
		return api.Disk{}, err
	}
	for _, d := range s.Of(def) {
		if d.Name == name {
			return d, nil
		}
	}
	return api.Disk{}, api.Errorf(http.StatusNotFound, "VM %s has no disk %.40q", vm, name)
}

func (s *Jobs) changeDisk(ctx context.Context, spec jobs.Spec, do work) (api.Disk, error) {
	j, err := s.start(ctx, spec, do)
	if err != nil {
		return api.Disk{}, err
	}
	return s.awaitDisk(ctx, j)
}

// awaitDisk returns a job's disk when the job has ended, or turns out to take long.
func (s *Jobs) awaitDisk(ctx context.Context, j *jobs.Job) (api.Disk, error) {
	select {
	case <-j.Done():
		if err := j.Wait(ctx); err != nil {
			return api.Disk{}, storage.Refusal(err)
		}
	case <-time.After(promptly):
	case <-ctx.Done():
		return api.Disk{}, storage.Refusal(ctx.Err())
	}
	return s.changedDisk(ctx, j.VM, j.Target)
}

// changedDisk rereads the definitions, so that the VMs follow a change, and returns the disk.
func (s *Jobs) changedDisk(ctx context.Context, vm, disk string) (api.Disk, error) {
	if err := s.cfg.Volume.Changed(ctx); err != nil {
		return api.Disk{}, err
	}
	return s.disk(ctx, vm, disk)
}

// AddDisk implements ops.AddDisk. It waits for the job however slow the volume is, because there is
// no disk to return until then.
func (s *Jobs) AddDisk(ctx context.Context, vm, disk string, size api.DiskSize) (api.Disk, error) {
	err := s.run(ctx, jobs.Spec{VM: vm, Target: disk, Lock: status.Changing}, func(ctx context.Context, h held) error {
		return h.vol.AddDisk(ctx, h.def, volume.DiskDef{Name: disk, SizeBytes: size.SizeBytes})
	})
	if err != nil {
		return api.Disk{}, err
	}
	s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskAdded, vm, "disk", disk, "bytes", size.SizeBytes)
	return s.changedDisk(ctx, vm, disk)
}

// DeleteDisk implements ops.DeleteDisk.
func (s *Jobs) DeleteDisk(ctx context.Context, vm, disk string) error {
	wasCD := false
	err := s.run(ctx, jobs.Spec{VM: vm, Target: disk, Lock: status.Changing}, func(ctx context.Context, h held) error {
		wasCD = h.def.CD == disk
		return h.vol.RemoveDisk(ctx, h.def, disk)
	})
	if err != nil {
		return err
	}
	s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskDeleted, vm, "disk", disk)
	if wasCD { // The fleet keeps a process whose CD has changed.
		s.cfg.Publish(ctx, vm)
	}
	return s.cfg.Volume.Changed(ctx)
}

// Startable fails if a VM's disks keep it from starting, with a better message than its process
// could give. patience is how long the start should wait for them. Startable cancels a backup or
// snapshot that is reading the stopped VM.
func (s *Jobs) Startable(ctx context.Context, name string) (patience time.Duration, err error) {
	v, err := s.cfg.Volume.Volume()
	if err != nil {
		return 0, nil // its process may still have the volume
	}
	def, err := v.Definition(ctx, name)
	if err != nil {
		return 0, nil
	}
	s.StopReading(name)
	b, err := define.Block(ctx, v, def)
	if err == nil && define.Held(b) && b.Owner != s.cfg.Keeper.ID() {
		s.cfg.StopPartnerReading(ctx, name)
		b, err = define.Block(ctx, v, def)
	}
	s.hold(name, err == nil && define.Held(b) && b.Owner != s.cfg.Keeper.ID())
	w := s.Work(def)
	if w == nil {
		return 0, nil
	}
	if other := s.cfg.Partner.DiskWork(name); other != nil && (w.Doing == "" || w.Disk == "") {
		w = other
	}
	line, waits := status.Work(name, *w)
	if !waits {
		line += "; start it when that is done"
	}
	why := api.ReasonDisksBusy
	if w.Doing == "" {
		why = api.ReasonDisksUnready
	}
	switch {
	case w.Doing == status.Changing, w.Doing == status.Reading:
		patience = changePatience
	case w.Doing == status.Zeroing, w.Doing == "" && w.State == volume.DiskNew:
		patience = zeroPatience
	}
	return patience, api.Refusef(http.StatusConflict, why, "VM %s can't start yet: %s", name, line)
}

func (s *Jobs) Register(t ops.Table) {
	ops.ListDisks.Register(t, s.Disks)
	ops.AddDisk.Register(t, s.AddDisk)
	ops.DeleteDisk.Register(t, s.DeleteDisk)
	ops.GrowDisk.Register(t, s.GrowDisk)
	ops.CopyDisk.Register(t, s.CopyDisk)
	ops.CheckImage.Register(t, s.CheckImage)
	ops.ImportDisk.Register(t, s)
	ops.ResumeImport.Register(t, s.ImportRest)
	ops.GetDiskSums.Register(t, s.Sums)
	ops.InsertCD.Register(t, s.InsertCD)
	ops.EjectCD.Register(t, s.EjectCD)
	ops.PlanSpool.Register(t, s.PlanSpool)
}
