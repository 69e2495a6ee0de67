package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
)

// remotePath matches a server's folder as scp and rsync name it: user@host:path or host:/path.
// One letter before the colon is a drive of Windows.
var remotePath = regexp.MustCompile(`^([^/\\@]+@[^/\\]+:|[\w.-]{2,}:/)`)

// backupFolderName matches a backup's ID, which begins with its date and time.
var backupFolderName = regexp.MustCompile(`^\d{8}-\d{6}-`)

// folder returns the destination that a FOLDER argument names: a folder, or a server by its file.
func (e env) folder(ctx context.Context, path string) (backup.Destination, error) {
	switch {
	case strings.TrimSpace(path) == "": // a script's variable that isn't set
		return nil, e.misuse("FOLDER is empty")
	case strings.Contains(path, "://") || remotePath.MatchString(path):
		// The path isn't quoted: it may have a password.
		return nil, e.misuse("FOLDER is on this computer; for a server, leave it out and use duet host set backup.url=URL, or give a file with that line")
	case e.flags.Changed("no-wait"):
		return nil, e.misuse("--no-wait doesn't go with a FOLDER")
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		return openServer(ctx, path)
	}
	if top := enclosingFolder(path); top != "" {
		return nil, fmt.Errorf("%s is inside a backup folder: give %s as FOLDER", path, top)
	}
	return backup.Folder(path), nil
}

// enclosingFolder returns FOLDER if path is FOLDER/VM or FOLDER/VM/ID, and otherwise "".
func enclosingFolder(path string) string {
	isBackup := func(dir string) bool {
		abs, _ := filepath.Abs(dir) // if it fails, no name matches
		return backupFolderName.MatchString(filepath.Base(abs)) && isFile(filepath.Join(dir, "manifest.json"))
	}
	if isBackup(path) {
		return filepath.Join(path, "..", "..")
	}
	entries, _ := os.ReadDir(path) // the command itself reports a folder that it can't read
	if slices.ContainsFunc(entries, func(f fs.DirEntry) bool { return isBackup(filepath.Join(path, f.Name())) }) {
		return filepath.Join(path, "..")
	}
	return ""
}

// existingFolder is folder for the commands that read: a mistyped path isn't an empty list.
func (e env) existingFolder(ctx context.Context, path string) (backup.Destination, error) {
	dest, err := e.folder(ctx, path)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("there is no folder %s on this computer", path)
	}
	return dest, nil
}

// backups returns those in the FOLDER or, without one, at the pair's destination.
func (e env) backups(ctx context.Context, folder []string, vm string) (api.VMBackups, error) {
	if len(folder) == 0 {
		return e.client.VMBackups(ctx, vm)
	}
	dest, err := e.existingFolder(ctx, folder[0])
	if err != nil {
		return api.VMBackups{}, err
	}
	defer dest.Close()
	list, err := backup.ListAll(ctx, dest, vm)
	all := api.VMBackups{Destination: dest.String(), Backups: []api.VMBackup{}}
	for _, b := range list.Backups {
		all.Backups = append(all.Backups, b.API())
	}
	for _, b := range list.Unusable {
		all.Unusable = append(all.Unusable, b.API())
	}
	for _, b := range list.Parents {
		all.Parents = append(all.Parents, b.API())
	}
	return all, err
}

// backupRows returns all three lists as one. An older host gives no order but the dates.
func backupRows(all api.VMBackups) []api.VMBackup {
	rows := slices.DeleteFunc(slices.Concat(all.Backups, all.Unusable, all.Parents), func(b api.VMBackup) bool { return b.ID == "" })
	if len(rows) > len(all.Backups) {
		slices.SortStableFunc(rows, func(a, b api.VMBackup) int {
			return cmp.Or(cmp.Compare(a.VM, b.VM), cmp.Compare(a.Order, b.Order), a.Time.Compare(b.Time))
		})
	}
	return rows
}

func listBackups(ctx context.Context, e env) error {
	all, err := e.backups(ctx, e.args, e.text("vm"))
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(all)
	case all.Destination == "":
		return errors.New("the pair has no backup destination: give a FOLDER, or use duet host set backup.url=URL")
	case all.Next != nil:
		defer e.note("the next scheduled backup is at %s", moment(all.Next, ""))
	}
	for _, b := range all.Unusable {
		if b.ID == "" {
			e.note("the folder %s can't be read", b.VM)
		}
	}
	rows := backupRows(all)
	if vm := e.text("vm"); len(rows) == 0 && vm != "" {
		return e.say("no backups of %s in %s", vm, all.Destination)
	} else if len(rows) == 0 {
		return e.say("no backups in %s", all.Destination)
	}
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "VM\tBACKUP\tTAKEN\tKIND\tSTORED\tENCRYPTED\tSTATE")
		for _, b := range rows {
			unusable := slices.Contains(all.Unusable, b)
			if unusable && b.UUID == "" {
				cells(w, b.VM, b.ID, moment(&b.Time, ""), "", "", "", "UNUSABLE: "+b.Problem)
				continue
			}
			state := consistencyText(b.Consistency, b.Note) + b.Lacks()
			if !b.Verified.IsZero() {
				state += "; verified " + b.Verified.Format(time.DateOnly)
			}
			if slices.Contains(all.Parents, b) {
				state = "expired, kept only as a parent; can't be restored"
			} else if b.ParentOnly {
				state = "expired, kept only as a parent; " + state
			}
			if b.Folder != "" {
				state += "; in the folder " + b.Folder
			}
			if b.Foreign {
				state = "from another pair; " + state
			}
			if unusable {
				state = "UNUSABLE: " + b.Problem
			} else if b.Problem != "" {
				state = "DAMAGED: " + b.Problem
			} else if b.Damaged { // an older host doesn't say why
				state = "DAMAGED; " + state
			}
			cells(w, b.VM, b.ID, moment(&b.Time, ""), backupKind(b), bytesText(b.StoredBytes), yes(b.Encrypted), state)
		}
	})
}

func backupKind(b api.VMBackup) string {
	if b.Parent == "" {
		return "full"
	}
	return "incremental"
}

func verifyBackups(ctx context.Context, e env) error {
	r := api.VerifyRequest{VM: e.text("vm"), Backup: e.backupID()}
	if len(e.args) == 0 {
		return e.runJob(ctx, func(ctx context.Context) (api.Job, error) { return e.client.VerifyBackups(ctx, r) })
	}
	dest, err := e.existingFolder(ctx, e.args[0])
	if err != nil {
		return err
	}
	defer dest.Close()
	j := api.Job{Kind: api.JobVerify, VM: r.VM, Target: r.Backup, Started: time.Now().UTC()} // the same output as a host's
	p := e.watch(jobName(j))
	found, err := backup.Verify(ctx, dest, r.VM, r.Backup, p.count)
	p.end()
	j.Ended, j.DoneBytes, j.TotalBytes = new(time.Now().UTC()), found.Bytes, found.Bytes
	switch {
	case err == nil:
		j.State, j.Text = api.JobDone, fmt.Sprintf("no damage in %s, %s", backupCount(found.Backups), bytesText(found.Bytes))
	case errors.Is(err, backup.ErrDamaged):
		j.State, j.Text, j.Reason = api.JobFailed, err.Error(), api.ReasonBackupDamaged
		for _, d := range found.Damage[min(1, len(found.Damage)):] { // the error has the first
			e.note("%v", d)
		}
	case ctx.Err() != nil:
		return errors.New("verify was interrupted")
	default:
		return err
	}
	return e.tellJob(j)
}

func backupCount(n int) string {
	if n == 1 {
		return "1 backup"
	}
	return fmt.Sprintf("%d backups", n)
}
