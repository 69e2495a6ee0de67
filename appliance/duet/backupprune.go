package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
)

func pruneBackups(ctx context.Context, e env) error {
	keep := backup.Retention{
		Last: e.count("keep-last"), Daily: e.count("keep-daily"), Weekly: e.count("keep-weekly"), Monthly: e.count("keep-monthly"),
		Location: time.Local,
	}
	if days := e.count("keep-within"); days > 0 {
		keep.After = time.Now().AddDate(0, 0, -min(days, 1<<20))
	}
	if keep.KeepsAll() {
		return e.misuse("it needs --keep-last, --keep-daily, --keep-weekly, --keep-monthly or --keep-within")
	}
	dest, err := e.existingFolder(ctx, e.args[0])
	if err != nil {
		return err
	}
	defer dest.Close()
	list, err := backup.List(ctx, dest, e.text("vm"))
	if err != nil {
		return err
	}
	// A VM's former name finds its backups too, but these rules are meant for the present one.
	list = slices.DeleteFunc(list, func(b backup.Backup) bool { return e.text("vm") != "" && b.Name != e.text("vm") })
	all := len(list)
	if all == 0 {
		e.note("%s has no such backups", dest)
	}
	if list = slices.DeleteFunc(list, func(b backup.Backup) bool { return b.Origin != "" && !e.on("pairs") }); len(list) < all {
		e.note("a pair has written %s here, which only that pair prunes, unless you give --pairs", backupCount(all-len(list)))
	}
	if len(list) > 0 && e.interactive() {
		question := fmt.Sprintf("Of %s in %s, those that the rules don't keep will be deleted. Continue?", backupCount(len(list)), dest)
		if err := e.ask(ctx, question); err != nil {
			return err
		}
	}
	deleted := 0
	slices.SortStableFunc(list, func(a, b backup.Backup) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Origin, b.Origin))
	})
	for _, b := range slices.CompactFunc(list, func(a, b backup.Backup) bool { return a.Name == b.Name && a.Origin == b.Origin }) {
		done, failed := backup.Pruning{Origin: b.Origin, Keep: keep}.Run(ctx, dest, b.Name)
		for _, note := range done.Notes {
			e.note("VM %s: %s", b.Name, note)
		}
		for _, id := range done.Removed {
			err = errors.Join(err, e.say("backup %s of %s is deleted", id, b.Name))
		}
		deleted, err = deleted+len(done.Removed), errors.Join(err, failed) // one VM's failure doesn't stop the others
	}
	if err == nil && deleted == 0 {
		return e.say("no backup is deleted")
	}
	return err
}

func lossOfBackups(r api.DeleteBackupsRequest) string {
	switch {
	case r.All:
		return fmt.Sprintf("All backups that are listed under %s will be deleted.", r.VM)
	case r.Dependents:
		return fmt.Sprintf("Backup %s of %s will be deleted, and so will all later backups that need it.", r.Backup, r.VM)
	}
	return fmt.Sprintf("Backup %s of %s will be deleted.", r.Backup, r.VM)
}

func deleteBackups(ctx context.Context, e env) error {
	r := api.DeleteBackupsRequest{VM: e.args[0], Backup: e.backupID(), Dependents: e.on("dependents"), All: e.on("all")}
	if strings.TrimSpace(r.VM) == "" { // a script's variable that isn't set
		return e.misuse("VM is empty")
	}
	if r.All == (r.Backup != "") {
		return e.misuse("it needs either --backup ID or --all")
	}
	if e.interactive() {
		if err := e.ask(ctx, lossOfBackups(r)+" Continue?"); err != nil {
			return err
		}
	}
	if len(e.args) == 1 {
		return e.runJob(ctx, func(ctx context.Context) (api.Job, error) { return e.client.DeleteBackups(ctx, r) })
	}
	dest, err := e.existingFolder(ctx, e.args[1])
	if err != nil {
		return err
	}
	defer dest.Close()
	j := api.Job{Kind: api.JobDeleteBackups, VM: r.VM, Target: r.Backup, Started: time.Now().UTC()} // the same output as a host's
	deletion, err := backup.FindDeletion(ctx, dest, r.VM, backup.Unwanted{ID: r.Backup, Dependents: r.Dependents})
	if errors.Is(err, backup.ErrNeeded) {
		return fmt.Errorf("%w; to delete them too, give --dependents", err)
	} else if err != nil {
		return err
	}
	removed, err := deletion.Run(ctx, dest)
	for _, id := range removed {
		e.note("backup %s of %s is deleted", id, r.VM)
	}
	if err != nil {
		return err
	}
	j.State, j.Ended, j.Text = api.JobDone, new(time.Now().UTC()), fmt.Sprintf("backups deleted: %d", len(removed))
	return e.tellJob(j)
}
