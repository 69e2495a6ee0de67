package vms

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/remote"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/disks"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// callBackupReport asks the partner what it knows of the VMs' backups.
const callBackupReport = "backup report"

// reportLimit bounds that call.
const reportLimit = 5 * time.Second

// backupPolls is after how many polls a scheduled backup is first tried again: 2 minutes.
const backupPolls = 40

// backupPair implements backups.Pair.
type backupPair struct {
	*disks.Snapshots
	*Actions
	*PairJobs
}

// NewBackups returns the service for scheduled backups, and adds the operations on backups.
func (p *PairJobs) NewBackups(t ops.Table, hostJSON string, poll time.Duration) *backups.Service {
	state := filepath.Join(filepath.Dir(hostcfg.BackupPath(hostJSON)), ".backups.json") // Host backups skip dot files.
	snapshots := p.vms.RegisterSnapshots(t)
	s := backups.New(backups.Config{
		Pair: backupPair{snapshots, p.vms, p}, Jobs: p.Table, Open: remote.Open,
		Settings: func() (*hostcfg.Backup, error) { return hostcfg.LoadBackup(hostJSON) },
		Load:     func() ([]byte, error) { return os.ReadFile(state) },
		Save:     func(b []byte) error { return durable.WriteFile(state, b) },
		Pause:    backupPolls * poll, Now: time.Now, Log: p.vms.cfg.Report.LogChange,
		WholeChains: p.mayRun030,
	})
	snapshots.BackupHeader = s.Header
	link.Serve(p.link, callBackupReport, func(context.Context, struct{}) (schedule.Report, error) { return s.Report(), nil })
	ops.ListVMBackups.Register(t, s.List)
	ops.BackUpVM.Register(t, s.BackUp)
	ops.VerifyBackups.Register(t, s.Verify)
	ops.DeleteBackups.Register(t, s.Delete)
	ops.RestoreVM.Register(t, s.Restore)
	return s
}

// mayRun030 reports whether the partner has release 0.3.0 or an older one, or whether this host may
// return to one, because its update is on trial.
func (p *PairJobs) mayRun030() bool {
	return p.vms.cfg.Partner().Definitions <= volume.DefinitionsVersion
}

func (p backupPair) Origin() (string, error) {
	v, err := p.cfg.Volume.Volume()
	if err != nil {
		return "", err
	}
	return v.ID().String(), nil
}

func (p backupPair) Names() map[string]string {
	names := map[string]string{}
	for _, def := range p.cfg.Fleet.Definitions() {
		names[strings.ToLower(def.UUID)] = def.Name
	}
	return names
}

func (p backupPair) UUID(ctx context.Context, vm string) (string, error) {
	if _, err := p.VM(ctx, vm); err != nil {
		return "", err
	}
	if id := p.cfg.Fleet.UUID(vm); id != "" {
		return id, nil
	}
	return "", api.Errorf(http.StatusNotFound, "VM %s was deleted a moment ago", vm)
}

func (p backupPair) AskPartner(ctx context.Context) (schedule.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, reportLimit)
	defer cancel()
	return link.Call[schedule.Report](ctx, p.link, callBackupReport, struct{}{})
}
