package daemon

import (
	"context"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/remote"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/disks"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// callBackupReport asks the partner what it knows of the VMs' backups.
const callBackupReport = "backup report"

// backupPolls is after how many polls a scheduled backup is first tried again: 2 minutes.
const backupPolls = 40

// backupPair implements backups.Pair.
type backupPair struct {
	*disks.Snapshots
	*vms.Actions
	*pairJobs
}

func newBackups(d *core, snapshots *disks.Snapshots) *backups.Service {
	s := backups.New(backups.Config{
		Pair: backupPair{snapshots, d.Actions, d.jobs}, Jobs: d.jobs.Table, Open: remote.Open,
		Settings: func() (*hostcfg.Backup, error) { return hostcfg.LoadBackup(d.opt.Config) },
		Pause:    backupPolls * d.opt.Poll, Now: time.Now, Log: d.report.LogChange,
	})
	link.Serve(d.link, callBackupReport, func(context.Context, struct{}) (schedule.Report, error) { return s.Report(), nil })
	ops.ListVMBackups.Register(d.ops, s.List)
	ops.BackUpVM.Register(d.ops, s.BackUp)
	ops.VerifyBackups.Register(d.ops, s.Verify)
	ops.RestoreVM.Register(d.ops, s.Restore)
	return s
}

func (d *instance) observeBackups(s api.Status) { d.backups.Observe(s, d.idOf) }

func (p backupPair) Origin() (string, error) {
	v, err := p.d.volume.Volume()
	if err != nil {
		return "", err
	}
	return v.ID().String(), nil
}

func (p backupPair) UUID(ctx context.Context, vm string) (string, error) {
	if _, err := p.d.VM(ctx, vm); err != nil {
		return "", err
	}
	if id := p.d.idOf(vm); id != "" {
		return id, nil
	}
	return "", api.Errorf(http.StatusNotFound, "VM %s was deleted a moment ago", vm)
}

func (p backupPair) AskPartner(ctx context.Context) (schedule.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, componentsLimit)
	defer cancel()
	return link.Call[schedule.Report](ctx, p.d.link, callBackupReport, struct{}{})
}
