package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// RegisterESXi adds the operations that import VMs from ESXi.
func RegisterESXi(t ops.Table, running *jobs.Table) {
	planning := make(chan struct{}, maxImports) // each may hold a guest's kernel and initrd
	plan := func(ctx context.Context, r api.ESXiImport) (api.ImportFound, error) {
		select {
		case planning <- struct{}{}:
			defer func() { <-planning }()
		case <-ctx.Done():
			return api.ImportFound{}, ctx.Err()
		}
		s, p, err := planESXi(ctx, t, r)
		if err != nil {
			return api.ImportFound{}, esxiRefusal(err)
		}
		defer s.close()
		found, err := survey(p, s.Machine)
		return found, esxiRefusal(err)
	}
	ops.PlanESXi.Register(t, plan)
	ops.InspectESXi.Register(t, func(ctx context.Context, from api.ESXiSource) (api.ImportFound, error) {
		return plan(ctx, api.ESXiImport{From: from})
	})
	ops.ImportESXi.Register(t, func(ctx context.Context, r api.ESXiImport) (api.Job, error) {
		j, err := importESXi(ctx, t, running, r)
		return j, esxiRefusal(err)
	})
}

// esxiRefusal keeps a fault of the source from looking like one of this host.
func esxiRefusal(err error) error {
	if err == nil || errors.As(err, new(*api.Error)) {
		return err
	}
	return api.Errorf(http.StatusBadRequest, "%v", err)
}

// planESXi opens a VM's files, which the caller closes, and plans its import.
func planESXi(ctx context.Context, t ops.Table, r api.ESXiImport) (*esxiFiles, vmimport.Plan, error) {
	if !slices.Contains([]int{0, 512, 4096}, r.SectorBytes) {
		return nil, vmimport.Plan{}, errors.New("sector_bytes: expected 512 or 4096")
	}
	s, err := openESXi(ctx, r.From)
	if err != nil {
		return nil, vmimport.Plan{}, err
	}
	o := vmimport.Options{Name: r.VM, Path: s.vm.Path, SectorBytes: r.SectorBytes}
	return s, newPlan(ctx, t, s.Machine, o, r.Options), nil
}

// importESXi returns once the VM is defined, so that a form can still correct its name or memory.
func importESXi(ctx context.Context, t ops.Table, running *jobs.Table, r api.ESXiImport) (api.Job, error) {
	s, plan, err := planESXi(ctx, t, r)
	if err != nil {
		return api.Job{}, err
	}
	name, begun := fmt.Sprintf("%.80s", plan.Name), make(chan struct{})
	auditEntry(ctx).VM = name
	var j *jobs.Job
	if err = plan.Check(); err == nil {
		j, err = running.Go(api.JobImport, name, "", s.job(vmimport.Import{Plan: plan, Host: s.guard(ImportHost(t))}, begun))
	}
	if err != nil {
		s.close()
		return api.Job{}, err
	}
	select {
	case <-begun:
		return j.Describe(), nil
	case <-j.Done():
	case <-ctx.Done():
	}
	err = j.Wait(ctx)
	return j.Describe(), err
}

// guard lets no disk become ready if the VM has changed on ESXi.
func (s *esxiFiles) guard(h vmimport.Host) vmimport.Host {
	guarded := h
	guarded.Import = func(ctx context.Context, vm, disk string, image io.Reader, size int64, asIs bool, sectorBytes int) (api.Disk, error) {
		return h.Import(ctx, vm, disk, s.checked(image), size, asIs, sectorBytes)
	}
	guarded.ImportRest = func(ctx context.Context, vm, disk string, from int64, rest io.Reader) (api.Disk, error) {
		return h.ImportRest(ctx, vm, disk, from, s.checked(rest))
	}
	return guarded
}

// job defines the VM, closes begun, and fills the disks.
func (s *esxiFiles) job(im vmimport.Import, begun chan<- struct{}) jobs.Work {
	return func(ctx context.Context, progress func(done, total int64)) (_ string, err error) {
		ctx, cancel := context.WithCancel(ctx)
		defer func() {
			cancel()
			s.close()
			if slip := recover(); slip != nil { // a format's panic would end the daemon
				err = pieces.Damaged("%v", slip)
			}
		}()
		s.during(jobs.WithUnblock(ctx, cancel), esxiJobPatience)
		starts, total := map[string]int64{}, int64(0)
		for i, d := range s.Disks {
			starts[im.Disks[i].Name], total = total, total+d.Size
		}
		im.Watch = func(disk, _ string) (func(_, _ int64), func()) {
			return func(done, _ int64) { progress(starts[disk]+done, total) }, func() {}
		}
		var report importReport
		im.Note, im.Filled = report.note, report.filled
		_, before, err := im.Begin(s.ctx)
		if err != nil {
			return "", err
		}
		close(begun)
		im.Plan = im.Inspect(s.Machine, s.First()) // Otherwise the report has the notes of two plans.
		if err = im.Fill(s.ctx, s.Machine, before); err != nil && !errors.Is(err, vmimport.ErrOtherVM) {
			err = fmt.Errorf("%w; VM %s isn't complete: repeat the import to resume it, or delete the VM", err, im.Name)
		}
		jobs.SetReport(ctx, api.JobReport{Notes: slices.Concat(im.Notes, report.Notes), Findings: report.Findings})
		return report.text(), err
	}
}
