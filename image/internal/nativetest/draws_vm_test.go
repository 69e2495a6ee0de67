package nativetest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/remote"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/judge"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab"
)

// The draws that work on the VM. They go on in the background, so that faults meet them.

// vmCopy is a snapshot or a backup that the owner was told is complete.
type vmCopy struct {
	name   string
	counts judge.Copy // nil: there is none
}

// onVM repeats a request at either host that the owner reaches, the draw's first, until it succeeds.
func (e *episode) onVM(what string, try func(host int, vm api.VMStatus) error) {
	e.proceed()
	next := e.host
	e.insist(what, func() error {
		var host int
		e.await(func() bool {
			host, next = next, e.random.IntN(2)
			return reachable(e.site, host)
		})
		vm := e.status(host)
		if vm.Name == "" {
			return errors.New("the host lists no VM")
		}
		return try(host, vm)
	})
}

// job runs a command of the CLI, in which VM stands for the VM's name. It returns the job's state
// by the CLI's word: empty if that hasn't seen it end.
func (e *episode) job(line string) (state string) {
	e.onVM(line, func(host int, vm api.VMStatus) error {
		begun := time.Now()
		e.waitsFor.Store("duet " + line)
		status, out, notes := e.cli.run(strings.Replace(line, "VM", vm.Name, 1)+" --timeout 15s",
			"DUET_HOST="+e.machine(host).IP(), "DUET_TOKEN="+e.Token())
		e.log("  duet %s at host %d: exit status %d: %s", line, host, status, strings.TrimSpace(notes))
		if status == 0 {
			state = api.JobDone
		}
		e.tell(func(j *judge.Judge) { j.Outcome(begun, "duet "+line, status == 0) })
		var job api.Job
		if json.Unmarshal([]byte(out), &job) == nil {
			state = cmp.Or(state, api.JobFailed)
			job.State = state
			e.tell(func(j *judge.Judge) { j.Job("the CLI", job) })
		}
		return nil
	})
	return state
}

func (e *episode) grow() {
	var size uint64
	e.onVM("size", func(_ int, vm api.VMStatus) error {
		if vm.Disks == nil {
			return errors.New("the host lists no disks")
		}
		size = (*vm.Disks)[0].SizeBytes
		return nil
	})
	if e.job(fmt.Sprintf("disk grow VM root %dM", size>>20+2)) == api.JobDone {
		e.onVM("new size", func(_ int, vm api.VMStatus) error {
			return unless(vm.Disks != nil && (*vm.Disks)[0].SizeBytes > size, "the disk hasn't grown")
		})
	}
}

// makeCopy makes a snapshot or a backup, and has the judge compare what read returns of it: nil if
// it doesn't exist. One that the CLI hasn't seen end may come to exist later.
func (e *episode) makeCopy(line, name string, read func(ctx context.Context, vm, name string) ([]byte, error)) (_ vmCopy, state string) {
	counts := ask(e.site, (*judge.Judge).BeginCopy)
	if state = e.job(line + " --json " + name); state != api.JobDone {
		e.onVM("the job's end", func(host int, _ api.VMStatus) error {
			jobs, err := e.api(host).Jobs(e.ctx)
			runs := slices.ContainsFunc(jobs, func(j api.Job) bool { return j.State == api.JobRunning })
			return cmp.Or(err, unless(!runs && e.facts().Linked(), "it may still run"))
		})
	}
	e.tell(func(j *judge.Judge) { j.EndCopy(counts) })
	e.onVM("its content", func(_ int, vm api.VMStatus) error {
		ctx, cancel := context.WithTimeout(e.ctx, judge.QuietFor)
		defer cancel()
		disk, err := read(ctx, vm.Name, name)
		if err != nil || disk == nil {
			return cmp.Or(err, unless(state != api.JobDone, "it doesn't exist"))
		}
		values := make([]int, counters)
		for n := range values {
			values[n], _ = strconv.Atoi(modelguest.Stored(disk, fmt.Sprint(n))) // one that was never written is 0
		}
		e.tell(func(j *judge.Judge) { j.Holds(counts, values) })
		return nil
	})
	if state != api.JobDone {
		return vmCopy{}, state
	}
	return vmCopy{name, counts}, state
}

func (s *site) readSnapshot(ctx context.Context, vm, name string) (disk []byte, err error) {
	err = s.OnVolume(ctx, func(v *volume.Volume) error {
		def, err := v.Definition(ctx, vm)
		snapshot, missing := v.Snapshot(ctx, def, name)
		if err == nil && errors.Is(missing, volume.ErrNotFound) {
			return nil
		}
		d, damaged := volume.OpenExtents(v.Blocks(), snapshot.Extents["root"])
		if err := cmp.Or(err, missing, damaged); err != nil {
			return err
		}
		disk = make([]byte, d.Sectors()*volume.SectorSize)
		return d.Read(ctx, 0, disk)
	})
	return disk, err
}

// readBackup reads the newest one, unless it has done that before.
func (s *site) readBackup(ctx context.Context, vm, _ string) ([]byte, error) {
	b := s.backups
	dest, err := remote.Open(ctx, remote.Config{
		URL: strings.Replace(b.URL, lab.StorageIP1, "127.0.0.1", 1), AccessKey: b.AccessKey, SecretKey: b.SecretKey, PlainHTTP: true,
	})
	if err != nil {
		return nil, err
	}
	defer dest.Close()
	list, err := backup.List(ctx, dest, vm)
	if err != nil || len(list) == 0 || s.backupsRead[list[len(list)-1].ID] {
		return nil, err
	}
	id := list[len(list)-1].ID
	from, err := backup.Open(ctx, dest, vm, id, nil)
	if err != nil {
		return nil, err
	}
	disk, err := readFirstDisk(ctx, from)
	s.backupsRead[id] = err == nil
	return disk, err
}

func (e *episode) takeSnapshot() {
	name, state := fmt.Sprint("s", e.random.Uint32()), ""
	if e.snapshot, state = e.makeCopy("vm snapshot VM", name, e.readSnapshot); state == "" {
		return
	}
	e.onVM("snapshots", func(host int, vm api.VMStatus) error {
		list, err := e.api(host).Snapshots(e.ctx, vm.Name)
		listed := slices.ContainsFunc(list, func(s api.Snapshot) bool { return s.Name == name })
		return cmp.Or(err, unless(listed == (state == api.JobDone), "the list contradicts the job"))
	})
}

func (e *episode) backUp() { e.backup, _ = e.makeCopy("vm backup VM", "", e.readBackup) }

func (e *episode) rollBack() { e.revert(&e.snapshot, e.takeSnapshot, "vm rollback VM") }

func (e *episode) restore() { e.revert(&e.backup, e.backUp, "vm restore VM --replace") }

// revert returns the VM to a copy, which it takes first if there is none.
func (e *episode) revert(to *vmCopy, take func(), line string) {
	if to.counts == nil {
		if take(); to.counts == nil {
			return
		}
	}
	e.whileStopped(func() {
		if state := e.job(line + " --yes --json " + to.name); state != api.JobFailed {
			e.tell(func(j *judge.Judge) { j.Revert(to.counts, state == api.JobDone) })
		}
	})
}

func (e *episode) rename() {
	e.backup = vmCopy{} // it is found by the old name
	name := fmt.Sprint("vm", e.random.Uint32N(1000))
	e.whileStopped(func() {
		if e.job("vm rename VM "+name) == api.JobDone {
			e.onVM("new name", func(_ int, vm api.VMStatus) error { return unless(vm.Name == name, "it has its old name") })
		}
	})
}

func (e *episode) whileStopped(do func()) {
	e.harm(func(w *world) { w.Stopped = true })
	e.onVM("stop", func(host int, vm api.VMStatus) error {
		if vm.Is == api.IsOff {
			return nil
		}
		return cmp.Or(e.api(host).Stop(e.ctx, vm.Name), errors.New("it isn't off yet"))
	})
	do()
	e.onVM("start", func(host int, vm api.VMStatus) error { return e.api(host).Start(e.ctx, vm.Name) })
	e.repair(func(w *world) { w.Stopped = false })
}
