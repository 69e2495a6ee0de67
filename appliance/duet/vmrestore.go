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
	"github.com/duet-ft/duet/hvd/settings"
	"github.com/spf13/pflag"
)

// restoreTarget returns the name that the restored VM gets, and whether a VM has it now.
func (e env) restoreTarget(ctx context.Context) (name string, exists bool, err error) {
	name = cmp.Or(e.text("name"), e.args[0])
	list, err := bounded(ctx, e.timeout, e.client.VMs)
	return name, slices.ContainsFunc(list, func(v api.VM) bool { return v.Name == name }), err
}

func lossByRestore(ctx context.Context, e env) (text string, err error) {
	name, exists, err := e.restoreTarget(ctx)
	if exists && e.on("replace") {
		text, err = e.lossByReplacing(ctx, name)
	}
	if err != nil {
		return "", err
	}
	warning, err := previewRestore(ctx, e)
	return strings.TrimSpace(text + " " + warning), err
}

func previewRestore(ctx context.Context, e env) (warning string, err error) {
	name, exists, err := e.restoreTarget(ctx)
	if err != nil || exists && !e.on("replace") { // The restore itself refuses that.
		return "", err
	}
	keyText, keys, err := readKey(e.text("key"))
	if err != nil {
		return "", err
	}
	r := api.PreviewRequest{Kind: api.JobRestore, VM: e.args[0], Name: name, Replace: exists}
	if len(e.args) == 1 {
		r.Backup, r.Key = e.backupID(), keyText
	} else {
		err = e.readFolder(ctx, name, keys, func(from stream.Source, _ *backup.Losses) (err error) {
			h := from.Header()
			r.Header, err = json.Marshal(stream.Header{VM: h.VM, UUID: h.UUID, Definition: h.Definition, Disks: h.Disks})
			return err
		})
	}
	if err != nil {
		return "", err
	}
	return e.preview(ctx, r)
}

// lossByReplacing names the very backup, and has the request carry its ID: another one may arrive
// while the user thinks.
func (e env) lossByReplacing(ctx context.Context, name string) (string, error) {
	vm, err := e.listedAs(ctx)
	if err != nil {
		return "", err
	}
	all, err := e.backups(ctx, e.args[1:], vm)
	if err != nil {
		return "", err
	}
	list := e.candidates(all)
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
	spared := ""
	for _, b := range all.Backups {
		if b.ID == c.ID && b.LeftOut != nil {
			spared = ", except on " + listed(*b.LeftOut) + ", which the backup leaves out"
		}
	}
	return fmt.Sprintf("VM %s will be replaced by backup %s of %s, made at %s by %s, and all data now on the disks that the backup knows is lost%s.",
		name, c.ID, e.args[0], moment(&c.Time, ""), c.Maker(), spared), e.flags.Set("backup", c.ID)
}

// candidates returns the backups of a listing that the restore may take.
func (e env) candidates(all api.VMBackups) (list []backup.Candidate) {
	if e.on("skip-damaged") && e.backupID() != "" {
		all.Backups = append(all.Backups, all.Unusable...)
	}
	for _, b := range all.Backups {
		list = append(list, backup.Candidate{ID: b.ID, UUID: b.UUID, Own: len(e.args) == 1 && !b.Foreign, Time: b.Time})
	}
	return list
}

// listedAs returns the name under which a folder has the backup to restore. That is the VM's old
// one until its first backup after a rename. A host knows that by itself.
func (e env) listedAs(ctx context.Context) (string, error) {
	if len(e.args) == 1 {
		return e.args[0], nil
	}
	dest, err := e.existingFolder(ctx, e.args[1])
	if err != nil {
		return "", err
	}
	defer dest.Close()
	wanted, err := e.wantedBackup(ctx, "")
	if err != nil {
		return "", err
	}
	if e.backupID() == "" {
		return wanted.Name(ctx, dest, e.args[0])
	}
	vm, _, err := wanted.Locate(ctx, dest, e.args[0], "", e.backupID())
	return vm, err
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

func memoryFlag(f *pflag.FlagSet) {
	f.String("memory", "", "give it this `SIZE` of memory, such as 2G, if the hosts can't hold the original twice")
}

// memory is that flag in MiB, or 0.
func (e env) memory() (int, error) {
	if !e.flags.Changed("memory") {
		return 0, nil
	}
	text, _ := json.Marshal(map[string]string{"memory_mib": e.text("memory")}) // of strings
	var def struct {
		MiB int `json:"memory_mib" settings:"mib"`
	}
	if settings.Decode(text, &def) != nil || def.MiB <= 0 {
		return 0, e.misuse("--memory %.40q: expected a size such as 2G", e.text("memory"))
	}
	return def.MiB, nil
}

func restoreVM(ctx context.Context, e env) error {
	keyText, keys, err := readKey(e.text("key"))
	if err != nil {
		return err
	}
	memory, err := e.memory()
	if err != nil {
		return err
	}
	disconnected, err := e.disconnects(ctx, previewRestore)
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
		return e.readFolder(ctx, name, keys, func(from stream.Source, losses *backup.Losses) error {
			err := from.Header().SetMemory(memory)
			if err == nil && disconnected {
				err = from.Header().Disconnect()
			}
			if err != nil {
				return err
			}
			return e.upload(ctx, name, exists, from, losses)
		})
	}
	return e.runJob(ctx, func(ctx context.Context) (api.Job, error) {
		return e.client.RestoreVM(ctx, api.RestoreRequest{
			VM: e.args[0], Backup: e.backupID(), Name: name, Replace: exists, Key: keyText, SkipDamaged: e.on("skip-damaged"), MemoryMiB: memory,
			Disconnected: disconnected,
		})
	})
}

// readFolder calls use with the folder's backup for a restore under that name.
func (e env) readFolder(ctx context.Context, name string, keys backup.Keys, use func(stream.Source, *backup.Losses) error) error {
	dest, err := e.existingFolder(ctx, e.args[1])
	if err != nil {
		return err
	}
	defer dest.Close()
	wanted, err := e.wantedBackup(ctx, name)
	if err != nil {
		return err
	}
	vm, id, err := wanted.Locate(ctx, dest, e.args[0], "", e.backupID())
	if err != nil {
		return err
	}
	var from stream.Source
	var losses *backup.Losses
	if e.on("skip-damaged") {
		from, losses, err = backup.Salvage(ctx, dest, vm, id, keys)
	} else {
		from, err = backup.Open(ctx, dest, vm, id, keys)
	}
	if errors.Is(err, backup.ErrKey) && len(keys) == 0 {
		return fmt.Errorf("%w with --key FILE", err)
	} else if err != nil {
		return err
	}
	defer from.Close()
	return use(from, losses)
}

// upload restores a backup that this computer reads.
func (e env) upload(ctx context.Context, name string, replace bool, from stream.Source, losses *backup.Losses) error {
	h := from.Header()
	e.note("restoring the backup of %s; %s", moment(&h.Time, ""), consistencyText(h.Consistency, h.Note))
	live, stop := e.whileAnswering(ctx)
	defer stop()
	p := e.watch("VM " + name + ": restore")
	read := &watched{Source: stream.Counted(from, p.count)}
	j, err := e.client.WriteVM(live, name, replace, read)
	p.end()
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("VM %s: restore was interrupted; duet job list shows how it has ended", name)
	case err != nil:
		if errors.Is(read.err, backup.ErrDamaged) {
			e.note("--skip-damaged restores what is intact")
		}
		return fmt.Errorf("VM %s: restore failed: %w", name, cmp.Or(context.Cause(live), err))
	case losses != nil:
		for _, line := range losses.Lines() {
			e.note("skipped: %s", line)
		}
		j.Text = losses.Summary() + "; " + j.Text
	}
	if gaps := stream.GapsText(h.Gaps); !strings.Contains(j.Text, gaps) { // a host with 0.3.0 doesn't name them
		j.Text += "; " + gaps
	}
	return e.tellJob(j)
}

// watched is a stream that remembers its error, of which a host passes on only the text.
type watched struct {
	stream.Source
	err error
}

func (w *watched) Next(ctx context.Context) (r stream.Run, _ error) {
	r, w.err = w.Source.Next(ctx)
	return r, w.err
}
