package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Job is long work on a VM's data, which goes on after the request that started it. It ends with
// its host.
type Job struct {
	ID   string `json:"id"`
	Kind string `json:"kind"` // backup, verify, restore, snapshot, rollback, clone, grow, import, export, copy, zero, reboot, move or spool
	Host string `json:"host"` // that does it
	VM   string `json:"vm,omitempty"`
	// Target is the backup, snapshot, clone or disk that it is about, if that is known.
	Target string `json:"target,omitempty"`
	State  string `json:"state"` // running, done or failed

	// Phase is "zeroing" while new space on the volume is prepared. The progress is that phase's,
	// and starts again after it.
	Phase string `json:"phase,omitempty"`

	DoneBytes   int64 `json:"done_bytes"`
	TotalBytes  int64 `json:"total_bytes"`            // 0: not known yet
	SecondsLeft int   `json:"seconds_left,omitempty"` // 0: not known yet

	Started time.Time  `json:"started"`
	Ended   *time.Time `json:"ended,omitempty"`
	Text    string     `json:"text,omitempty"`   // the outcome, in one line
	Reason  Reason     `json:"reason,omitempty"` // why it has failed, if there is a code for that
	// Report is set when an import from ESXi has ended. Text may have only a part of it.
	Report *JobReport `json:"report,omitempty"`
}

// JobReport is what an import has noted, and what it has found in the guest.
type JobReport struct {
	Notes    []string      `json:"notes,omitempty"`
	Findings []DiskFinding `json:"findings,omitempty"`
}

// The values of Job.Kind.
const (
	JobBackup        = "backup"
	JobVerify        = "verify"
	JobRestore       = "restore"
	JobSnapshot      = "snapshot"
	JobRollback      = "rollback"
	JobClone         = "clone"
	JobGrow          = "grow"
	JobImport        = "import"
	JobExport        = "export"
	JobCopy          = "copy"
	JobZero          = "zero"
	JobDeleteBackups = "delete-backups"
)

// The values of Job.State.
const (
	JobRunning = "running"
	JobDone    = "done"
	JobFailed  = "failed"
)

// PhaseZeroing is a value of Job.Phase.
const PhaseZeroing = "zeroing"

// PhaseVerifying is the Job.Phase of a move that reads its copy back.
const PhaseVerifying = "verifying"

// Jobs returns the running and the recent jobs of both hosts, oldest first.
func (c *Client) Jobs(ctx context.Context) (list []Job, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/jobs", nil, &list)
}

// CancelJob ends a job of either host, and returns it as it is then.
func (c *Client) CancelJob(ctx context.Context, id string) (j Job, err error) {
	return j, c.call(ctx, http.MethodDelete, "/v1/jobs/"+url.PathEscape(id), nil, &j)
}
