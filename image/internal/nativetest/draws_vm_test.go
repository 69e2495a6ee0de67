package nativetest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/judge"
)

// The draws that work on the VM. They go on in the background, so that faults meet them.

// vmCopy is a snapshot or a backup that the owner was told is complete.
type vmCopy struct {
	name   string
	counts judge.Copy // nil: there is none
}

// onVM repeats a request at either host that the owner reaches, until it succeeds.
func (e *episode) onVM(what string, try func(host int, vm api.VMStatus) error) {
	e.proceed()
	e.insist(what, func() error {
		var host int
		e.await(func() bool { host = e.random.IntN(2); return reachable(e.site, host) })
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
		e.waitsFor.Store("duet " + line)
		status, out, notes := e.cli.run(strings.Replace(line, "VM", vm.Name, 1)+" --timeout 15s",
			"DUET_HOST="+e.machine(host).IP(), "DUET_TOKEN="+e.Token())
		e.log("  duet %s at host %d: exit status %d: %s", line, host, status, strings.TrimSpace(notes))
		if status == 0 {
			state = api.JobDone
		}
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

func (e *episode) makeCopy(line, name string) (_ vmCopy, state string) {
	counts := ask(e.site, (*judge.Judge).BeginCopy)
	if state = e.job(line + " --json " + name); state != api.JobDone {
		return vmCopy{}, state
	}
	e.tell(func(j *judge.Judge) { j.EndCopy(counts) })
	return vmCopy{name, counts}, state
}

func (e *episode) takeSnapshot() {
	name, state := fmt.Sprint("s", e.random.Uint32()), ""
	if e.snapshot, state = e.makeCopy("vm snapshot VM", name); state == "" {
		return
	}
	e.onVM("snapshots", func(host int, vm api.VMStatus) error {
		list, err := e.api(host).Snapshots(e.ctx, vm.Name)
		listed := slices.ContainsFunc(list, func(s api.Snapshot) bool { return s.Name == name })
		return cmp.Or(err, unless(listed == (state == api.JobDone), "the list contradicts the job"))
	})
}

func (e *episode) backUp() { e.backup, _ = e.makeCopy("vm backup VM", "") }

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
