package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// DefaultRate is the rate limit of backups, snapshots and clones, in MiB/s.
const DefaultRate = 100

// VMBackups is the pair's backup destination, and what is there.
type VMBackups struct {
	// Destination is its URL, without secrets; empty: none is configured.
	Destination string `json:"destination,omitempty"`
	// Next is when the schedule is due next; nil: there is none.
	Next    *time.Time `json:"next,omitempty"`
	Backups []VMBackup `json:"backups"` // by VM, oldest first
	// Unusable are backups that are unreadable, or lack a file or a backup that they build on. They
	// may have only ID, VM, Time and Problem. An entry without an ID is an unreadable folder.
	Unusable []VMBackup `json:"unusable,omitempty"`
	// Parents have expired and can't be restored, but later backups still read from them.
	Parents []VMBackup `json:"parents,omitempty"`
}

// VMBackup is a complete backup of a VM.
type VMBackup struct {
	ID   string    `json:"id"` // unique at its destination
	VM   string    `json:"vm"`
	UUID string    `json:"uuid"`
	Time time.Time `json:"time"`
	// Parent is the ID of the backup that this one builds on; empty: it is a full one.
	Parent string `json:"parent,omitempty"`
	// Consistency is frozen (by the guest's agent), stopped, or crash: as after a power cut.
	Consistency string `json:"consistency"`
	Note        string `json:"note,omitempty"` // why the file systems weren't frozen
	Encrypted   bool   `json:"encrypted,omitempty"`
	DiskBytes   int64  `json:"disk_bytes"`   // the size of the VM's disks
	StoredBytes int64  `json:"stored_bytes"` // the size of its own files
	// LeftOut names the disks that it lacks because of the VM's no_backup. DiskBytes omits them.
	LeftOut *[]string `json:"left_out,omitempty"`
	// Gaps couldn't be read from the volume, and are zeros. At most 64 are named.
	Gaps *[]stream.Gap `json:"gaps,omitempty"`
	// Damaged says that it, or a backup that it builds on, has failed a verification.
	Damaged bool `json:"damaged,omitempty"`
	// Problem says what is wrong with a damaged one.
	Problem string `json:"problem,omitempty"`
	// Verified is the day on which its own files were last found intact.
	Verified time.Time `json:"verified,omitzero"`
	// Foreign says that another pair has made it. This one never prunes it or builds on it.
	Foreign bool `json:"foreign,omitempty"`
	// ParentOnly means that it has expired, and is kept only because later backups read from it.
	ParentOnly bool `json:"parent_only,omitempty"`
	// Order is its position among the VM's backups in all three lists, whatever the clocks said.
	Order int `json:"order,omitempty"`
	// Folder is the VM's folder at the destination, if the VM was renamed since that was made.
	Folder string `json:"folder,omitempty"`
}

// BackupRequest starts a backup to the pair's destination.
type BackupRequest struct {
	Full bool `json:"full,omitempty"` // it builds on no earlier backup
	// SkipUnreadable stores zeros for sectors that the volume can't read, and names them as gaps.
	SkipUnreadable bool `json:"skip_unreadable,omitempty"`
}

// VerifyRequest says which backups to check against their checksums; empty: all.
type VerifyRequest struct {
	VM     string `json:"vm,omitempty"`
	Backup string `json:"backup,omitempty"` // its ID
}

// DeleteBackupsRequest names backups to delete: one by its ID, or all.
type DeleteBackupsRequest struct {
	VM     string `json:"vm" example:"\"db\""`
	Backup string `json:"backup,omitempty"` // its ID
	// Dependents also deletes the later backups that need it. Otherwise they cause a refusal.
	Dependents bool `json:"dependents,omitempty"`
	// All deletes all backups that this pair has made under that name.
	All bool `json:"all,omitempty"`
}

// RestoreRequest restores a VM from the pair's destination.
type RestoreRequest struct {
	VM     string `json:"vm"`               // its name in the backup
	Backup string `json:"backup,omitempty"` // its ID; default: the newest
	Name   string `json:"name,omitempty"`   // of the restored VM; default: vm
	// Replace lets it take the place of the stopped VM of that name.
	Replace bool `json:"replace,omitempty"`
	// Key is the text of the age key file, for an encrypted backup. The host doesn't store it.
	Key string `json:"key,omitempty"`
	// SkipDamaged replaces bad blocks by zeros. The job's outcome and the host's log name them.
	SkipDamaged bool `json:"skip_damaged,omitempty"`
	// MemoryMiB is the restored VM's memory; default: as in the backup.
	MemoryMiB int `json:"memory_mib,omitempty"`
	// Disconnected disconnects all network cards of the restored VM.
	Disconnected bool `json:"disconnected,omitempty"`
}

// Snapshot is a whole copy of a VM on the volume.
type Snapshot struct {
	VM   string    `json:"vm"`
	Name string    `json:"name"`
	Time time.Time `json:"time"`
	// Consistency and Note are as of a backup.
	Consistency string `json:"consistency"`
	Note        string `json:"note,omitempty"`
	DiskBytes   int64  `json:"disk_bytes"`
	// Gaps are as of a backup.
	Gaps *[]stream.Gap `json:"gaps,omitempty"`
}

// SnapshotRequest starts a snapshot.
type SnapshotRequest struct {
	Name string `json:"name,omitempty" example:"\"before-upgrade\""` // default: from date and time
	// SkipUnreadable is as for a backup.
	SkipUnreadable bool `json:"skip_unreadable,omitempty"`
}

// CloneRequest starts a clone, which gets a UUID and MAC addresses of its own.
type CloneRequest struct {
	Name     string `json:"name" example:"\"db-test\""`
	Snapshot string `json:"snapshot,omitempty"` // default: the VM as it is now
	// MemoryMiB is the clone's memory; default: the original's.
	MemoryMiB int `json:"memory_mib,omitempty"`
	// SkipUnreadable is as for a backup. Only the job's outcome names the gaps.
	SkipUnreadable bool `json:"skip_unreadable,omitempty"`
	// Disconnected disconnects all network cards of the clone.
	Disconnected bool `json:"disconnected,omitempty"`
}

// VMBackups lists the backups at the pair's destination: those of one VM, or of all for "".
func (c *Client) VMBackups(ctx context.Context, vm string) (b VMBackups, err error) {
	return b, c.call(ctx, http.MethodGet, "/v1/backups?vm="+url.QueryEscape(vm), nil, &b)
}

// BackUpVM starts a backup to the pair's destination.
func (c *Client) BackUpVM(ctx context.Context, vm string, r BackupRequest) (Job, error) {
	return post[Job](ctx, c, vmPath(vm)+"/backups", r)
}

// VerifyBackups starts a check of backups at the pair's destination.
func (c *Client) VerifyBackups(ctx context.Context, r VerifyRequest) (Job, error) {
	return post[Job](ctx, c, "/v1/backups/verify", r)
}

// DeleteBackups starts to delete backups at the pair's destination.
func (c *Client) DeleteBackups(ctx context.Context, r DeleteBackupsRequest) (Job, error) {
	return post[Job](ctx, c, "/v1/backups/delete", r)
}

// RestoreVM starts a restore from the pair's destination.
func (c *Client) RestoreVM(ctx context.Context, r RestoreRequest) (Job, error) {
	return post[Job](ctx, c, "/v1/backups/restore", r)
}

// Snapshots returns a VM's snapshots, oldest first.
func (c *Client) Snapshots(ctx context.Context, vm string) (list []Snapshot, err error) {
	return list, c.call(ctx, http.MethodGet, vmPath(vm)+"/snapshots", nil, &list)
}

// TakeSnapshot starts a snapshot of a running or stopped VM.
func (c *Client) TakeSnapshot(ctx context.Context, vm string, r SnapshotRequest) (Job, error) {
	return post[Job](ctx, c, vmPath(vm)+"/snapshots", r)
}

// DeleteSnapshot deletes a snapshot.
func (c *Client) DeleteSnapshot(ctx context.Context, vm, snapshot string) error {
	return c.call(ctx, http.MethodDelete, vmPath(vm)+"/snapshots/"+url.PathEscape(snapshot), nil, nil)
}

// RollBack starts to return a stopped VM to a snapshot.
func (c *Client) RollBack(ctx context.Context, vm, snapshot string) (Job, error) {
	return post[Job](ctx, c, vmPath(vm)+"/snapshots/"+url.PathEscape(snapshot)+"/rollback", struct{}{})
}

// CloneVM starts a clone of a running or stopped VM.
func (c *Client) CloneVM(ctx context.Context, vm string, r CloneRequest) (Job, error) {
	return post[Job](ctx, c, vmPath(vm)+"/clone", r)
}

// StreamPath is the route of a VM's stream, below the VM's own.
func StreamPath(mark string, rate int) string {
	return "/stream?" + url.Values{"mark": {mark}, "rate": {strconv.Itoa(rate)}}.Encode()
}

// ReadVM returns a running or stopped VM as it is now. With the mark of an earlier stream, it may
// leave out what hasn't changed since. rate is in MiB/s; 0: no limit. ctx bounds the stream's life.
func (c *Client) ReadVM(ctx context.Context, vm, mark string, rate int) (stream.Source, error) {
	return c.StreamVM(ctx, vm, StreamRequest{Mark: mark, Rate: rate})
}

// ReadStream returns the stream that a response carries, or its error.
func ReadStream(ctx context.Context, a *http.Response) (stream.Source, error) {
	if a.StatusCode != http.StatusOK {
		defer a.Body.Close()
		return nil, ReadError(a)
	}
	return stream.Receive(ctx, a.Body)
}

// WriteVM restores a whole stream as a new VM, or with replace in the place of the stopped VM of
// that name. It returns the job when that is done.
func (c *Client) WriteVM(ctx context.Context, name string, replace bool, from stream.Source) (j Job, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	path := vmPath(name) + "/stream?replace=" + strconv.FormatBool(replace)
	body, w := io.Pipe()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_ = stream.Send(ctx, w, from) // the host's answer has the error
		w.Close()
	}()
	defer func() {
		cancel()
		body.Close()
		<-sent
	}()
	return upload[Job](ctx, c, path, body, -1, http.Header{"Content-Type": {"application/octet-stream"}})
}
