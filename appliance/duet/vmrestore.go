package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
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

// lossByRestore names the very backup, and has the request carry its ID: another one may arrive
// while the user thinks.
func lossByRestore(ctx context.Context, e env) (string, error) {
	name, exists, err := e.restoreTarget(ctx)
	if !exists || !e.on("replace") {
		return "", err
	}
	list, err := e.candidates(ctx)
	if err != nil {
		return "", err
	}
	if id := e.backupID(); id != "" {
		list = slices.DeleteFunc(list, func(c backup.Candidate) bool { return c.ID != id })
	} else if wanted, err := e.wantedBackup(ctx, name); err != nil {
		return "", err
	} else if list, err = wanted.Narrow(list); err != nil {
		return "", err
	}
	if len(list) == 0 {
		return "", fmt.Errorf("there is no such backup of %s: see duet backup list", e.args[0])
	}
	c := list[len(list)-1]
	return fmt.Sprintf("VM %s will be replaced by backup %s of %s, made at %s by %s, and all data now on its disks is lost.",
		name, c.ID, e.args[0], moment(&c.Time, ""), c.Maker()), e.flags.Set("backup", c.ID)
}

// candidates lists the backups under the VM's name, in the folder or at the pair's destination.
func (e env) candidates(ctx context.Context) (list []backup.Candidate, err error) {
	if len(e.args) == 1 {
		all, err := e.client.VMBackups(ctx, e.args[0])
		for _, b := range all.Backups {
			list = append(list, backup.Candidate{ID: b.ID, UUID: b.UUID, Own: !b.Foreign, Time: b.Time})
		}
		return list, err
	}
	dest, err := e.existingFolder(e.args[1])
	if err != nil {
		return nil, err
	}
	defer dest.Close()
	all, err := backup.List(ctx, dest, e.args[0])
	for _, b := range all {
		list = append(list, backup.Candidate{ID: b.ID, UUID: b.UUID, Time: b.Time})
	}
	return list, err
}

// wantedBackup says whose backup a restore under that name is for.
func (e env) wantedBackup(ctx context.Context, name string) (backup.Wanted, error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	text, err := e.client.Definition(ctx, e.args[0])
	if refused, ok := errors.AsType[*api.Error](err); ok && refused.Status == http.StatusNotFound {
		return backup.Wanted{}, nil
	}
	var def struct{ UUID string }
	if err == nil {
		err = json.Unmarshal(text, &def)
	}
	return backup.Wanted{UUID: def.UUID, Replaces: name == e.args[0]}, err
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
	id := e.backupID()
	if id == "" {
		wanted, err := e.wantedBackup(ctx, name)
		if err == nil {
			id, err = wanted.Newest(ctx, dest, e.args[0], "")
		}
		if err != nil {
			return err
		}
	}
	from, err := backup.Open(ctx, dest, e.args[0], id, keys)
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
