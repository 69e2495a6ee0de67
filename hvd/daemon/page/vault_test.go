package page_test

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	serverKey = "SHA256:nThbg6kXUpJWGl7E1IGOCspRomTxdCARLviKw6E5SY8"
	ageKey    = "AGE-SECRET-KEY-1TEST"
	// sftpBackups are settings with which the vault can be listed.
	sftpBackups = `{"backup": {"url": "sftp://duet@nas.example.org/backups", "password": "hidden", "host_key": "` + serverKey + `",
		"at": ["02:00"], "keep_daily": 7, "keep_weekly": 4}}`
)

// vault stands in for the pair's jobs, backups and snapshots, under the lock of its hosts. A job
// runs until the test ends it.
type vault struct {
	h *hosts

	jobs      []api.Job
	backups   []api.VMBackup
	snapshots []api.Snapshot
	listings  int
}

func newVault(h *hosts) *vault {
	day := func(ago int) time.Time { return h.clinic.begun.AddDate(0, 0, -ago) }
	return &vault{
		h: h,
		backups: []api.VMBackup{
			{ID: "g1", VM: "gone", Time: day(30), Consistency: "stopped", Encrypted: true, Foreign: true, DiskBytes: 20 << 30, StoredBytes: 3 << 30},
			{ID: "p1", VM: "patients", Time: day(2), Consistency: "frozen", DiskBytes: 64 << 30, StoredBytes: 41 << 30},
			{ID: "p2", VM: "patients", Time: day(1), Parent: "p1", Consistency: "crash", Note: "the agent said " + markup, DiskBytes: 64 << 30, StoredBytes: 700 << 20},
			{ID: "t1", VM: "training", Time: day(1), Consistency: "stopped", Damaged: true, DiskBytes: 8 << 30, StoredBytes: 1 << 30},
		},
		snapshots: []api.Snapshot{
			{VM: "patients", Name: "before-upgrade", Time: day(3), Consistency: "frozen", DiskBytes: 64 << 30},
			{VM: "training", Name: "clean", Time: day(9), Consistency: "stopped", DiskBytes: 8 << 30},
		},
	}
}

// start notes a request, and returns its job.
func (v *vault) start(kind, vm string, request any) (j api.Job, err error) {
	v.h.clinic.note("%s %s %s", kind, vm, text(request))
	v.h.change(func() {
		j = api.Job{ID: fmt.Sprint("job", len(v.jobs)), Kind: kind, Host: "anna", VM: vm, State: api.JobRunning, Started: time.Now()}
		v.jobs = append(v.jobs, j)
	})
	return j, nil
}

// end ends the running jobs.
func (v *vault) end(state, text string) {
	v.h.change(func() {
		for i := range v.jobs {
			if j := &v.jobs[i]; j.Ended == nil {
				j.State, j.Text, j.Ended = state, text, new(time.Now())
			}
		}
	})
}

func (v *vault) Jobs(context.Context) (list []api.Job) {
	v.h.change(func() { list = append([]api.Job{}, v.jobs...) })
	return list
}

func (v *vault) CancelJob(_ context.Context, id string) (api.Job, error) {
	v.h.clinic.note("cancel %s", id)
	v.end(api.JobFailed, "a user cancelled it")
	return api.Job{}, nil
}

// List implements ops.ListVMBackups.
func (v *vault) List(_ context.Context, vm string) (api.VMBackups, error) {
	v.h.mu.Lock()
	defer v.h.mu.Unlock()
	v.listings++
	settings, _ := v.h.stored["anna"]["backup"].(object)
	url, _ := settings["url"].(string)
	if url == "" {
		return api.VMBackups{}, nil
	}
	if strings.HasPrefix(url, "sftp:") && settings["host_key"] != serverKey {
		refusal := api.Refusef(http.StatusBadGateway, api.ReasonHostKeyChanged, "the server's host key has changed")
		if refusal.HostKey = serverKey; settings["host_key"] == nil {
			refusal.Line, refusal.Reason = "the server's host key isn't known yet", api.ReasonHostKeyUnknown
		}
		return api.VMBackups{}, refusal
	}
	list := api.VMBackups{Destination: url}
	if settings["at"] != nil {
		list.Next = new(time.Date(2099, 3, 2, 2, 0, 0, 0, time.Local))
	}
	list.Backups = slices.DeleteFunc(slices.Clone(v.backups), func(b api.VMBackup) bool { return b.VM != cmp.Or(vm, b.VM) })
	return list, nil
}

func (v *vault) BackUp(_ context.Context, vm string, r api.BackupRequest) (api.Job, error) {
	return v.start(api.JobBackup, vm, r)
}

func (v *vault) Delete(_ context.Context, r api.DeleteBackupsRequest) (api.Job, error) {
	return v.start(api.JobDeleteBackups, r.VM, r)
}

func (v *vault) Verify(_ context.Context, r api.VerifyRequest) (api.Job, error) {
	return v.start(api.JobVerify, r.VM, r)
}

func (v *vault) Restore(_ context.Context, r api.RestoreRequest) (api.Job, error) {
	if r.VM == "gone" && !strings.Contains(r.Key, ageKey) {
		return api.Job{}, api.Refusef(http.StatusBadRequest, api.ReasonKeyNeeded, "this key doesn't open the backup")
	}
	return v.start(api.JobRestore, r.Name, r)
}

// vaultSnapshots implements ops.vaultSnapshots. Those of x-ray are refused, as with an older partner.
type vaultSnapshots struct {
	v *vault
}

func (s vaultSnapshots) List(_ context.Context, vm string) (list []api.Snapshot, err error) {
	if vm == "x-ray" {
		return nil, api.Errorf(http.StatusNotImplemented, "host bert has an older release")
	}
	s.v.h.change(func() { list = slices.Clone(s.v.snapshots) })
	return slices.DeleteFunc(list, func(s api.Snapshot) bool { return s.VM != vm }), nil
}

func (s vaultSnapshots) Take(_ context.Context, vm string, r api.SnapshotRequest) (api.Job, error) {
	return s.v.start(api.JobSnapshot, vm, r)
}

func (s vaultSnapshots) Delete(_ context.Context, vm, name string) error {
	s.v.h.change(func() {
		s.v.snapshots = slices.DeleteFunc(s.v.snapshots, func(s api.Snapshot) bool { return s.VM == vm && s.Name == name })
	})
	return nil
}

func (s vaultSnapshots) RollBack(_ context.Context, vm, name string) (api.Job, error) {
	return s.v.start(api.JobRollback, vm, name)
}

func (vaultSnapshots) Preview(_ context.Context, r api.PreviewRequest) (p api.Preview, _ error) {
	p.Lines = []string{"The " + r.Kind + " affects " + markup}
	if r.VM == "patients" {
		p.Original = r.VM
	}
	return p, nil
}

func (s vaultSnapshots) Clone(_ context.Context, vm string, r api.CloneRequest) (api.Job, error) {
	return s.v.start(api.JobClone, vm, r)
}
