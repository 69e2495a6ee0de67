package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
)

// restoreTarget returns the name that the restored VM gets, and whether a VM has it now.
func (e env) restoreTarget(ctx context.Context) (name string, exists bool, err error) {
	name = cmp.Or(e.text("name"), e.args[0])
	list, err := bounded(ctx, e.timeout, e.client.VMs)
	return name, slices.ContainsFunc(list, func(v api.VM) bool { return v.Name == name }), err
}

func lossByRestore(ctx context.Context, e env) (string, error) {
	name, exists, err := e.restoreTarget(ctx)
	if !exists || !e.on("replace") {
		return "", err
	}
	which := "the newest backup"
	if id := e.backupID(); id != "" {
		which = "backup " + id
	}
	return fmt.Sprintf("VM %s will be replaced by %s of %s, and all data now on its disks is lost.", name, which, e.args[0]), nil
}

func (e env) backupID() string { return strings.ToLower(strings.TrimSpace(e.text("backup"))) }

func restoreVM(ctx context.Context, e env) error {
	keyText, keys, err := readKey(e.text("key"))
	if err != nil {
		return err
	}
	name, exists, err := e.restoreTarget(ctx)
	switch {
	case err != nil:
		return err
	case exists && !e.on("replace"):
		return fmt.Errorf("VM %s exists: give --name NAME for a new VM, or --replace to take its place", name)
	case len(e.args) > 1:
		return restoreFromFolder(ctx, e, name, exists, keys)
	}
	return e.runJob(ctx, func(ctx context.Context) (api.Job, error) {
		return e.client.RestoreVM(ctx, api.RestoreRequest{VM: e.args[0], Backup: e.backupID(), Name: name, Replace: exists, Key: keyText})
	})
}

func restoreFromFolder(ctx context.Context, e env, name string, replace bool, keys backup.Keys) error {
	dest, err := e.existingFolder(e.args[1])
	if err != nil {
		return err
	}
	defer dest.Close()
	from, err := backup.Open(ctx, dest, e.args[0], e.backupID(), keys)
	if errors.Is(err, backup.ErrKey) && len(keys) == 0 {
		return fmt.Errorf("%w with --key FILE", err)
	} else if err != nil {
		return err
	}
	defer from.Close()
	h := from.Header()
	e.note("restoring the backup of %s; %s", moment(&h.Time, ""), consistencyText(h.Consistency, h.Note))
	live, stop := e.whileAnswering(ctx)
	defer stop()
	p := e.watch("VM " + name + ": restore")
	j, err := e.client.WriteVM(live, name, replace, stream.Counted(from, p.count))
	p.end()
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("VM %s: restore was interrupted; duet job list shows how it has ended", name)
	case err != nil:
		return fmt.Errorf("VM %s: restore failed: %w", name, cmp.Or(context.Cause(live), err))
	}
	return e.tellJob(j)
}
