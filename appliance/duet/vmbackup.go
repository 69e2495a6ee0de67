package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
)

func backUpVM(ctx context.Context, e env) error {
	if len(e.args) > 1 {
		return backUpToFolder(ctx, e)
	}
	if slices.ContainsFunc([]string{"encrypt", "no-encrypt", "rate"}, e.flags.Changed) {
		return e.misuse("--encrypt, --no-encrypt and --rate need a FOLDER; the pair's destination has backup.encrypt and backup.rate_mib")
	}
	return e.runJob(ctx, func(ctx context.Context) (api.Job, error) {
		return e.client.BackUpVM(ctx, e.args[0], api.BackupRequest{Full: e.on("full")})
	})
}

func backUpToFolder(ctx context.Context, e env) error {
	vm := e.args[0]
	dest, err := e.folder(e.args[1])
	if err != nil {
		return err
	}
	defer dest.Close()
	recipients, err := e.recipients(ctx, dest, vm)
	if err != nil {
		return err
	}
	live, stop := e.whileAnswering(ctx)
	defer stop()
	p := e.watch("VM " + vm + ": backup")
	defer p.end()
	m, err := backup.Write(live, dest, vm, func(ctx context.Context, mark string) (stream.Source, error) {
		from, err := e.client.ReadVM(ctx, vm, mark, e.count("rate"))
		if err != nil {
			return nil, err
		}
		return stream.Counted(from, p.count), nil
	}, backup.Options{Recipients: recipients, Full: e.on("full")})
	p.end()
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("VM %s: backup was interrupted, and isn't kept", vm)
	case err != nil:
		return fmt.Errorf("VM %s: backup failed: %w", vm, cmp.Or(context.Cause(live), err))
	case e.json:
		return e.print(m.API())
	}
	b := m.API()
	return e.say("VM %s: backup done: %s, %s, %s read, %s stored, %s; %s", vm, b.ID, backupKind(b), bytesText(m.ReadBytes),
		bytesText(b.StoredBytes), map[bool]string{true: "encrypted", false: "not encrypted"}[b.Encrypted], consistencyText(b.Consistency, b.Note))
}

// recipients returns those of --encrypt. Without any, it fails if the VM's last backup in the
// folder is encrypted or, before its first one, another VM's. The folder's own word on the
// recipients wouldn't do: whoever can write there could add one.
func (e env) recipients(ctx context.Context, dest backup.Destination, vm string) (backup.Recipients, error) {
	given, _ := e.flags.GetStringArray("encrypt") // it fails only for a flag of another type
	switch encrypt, plain := e.flags.Changed("encrypt"), e.on("no-encrypt"); {
	case encrypt && plain:
		return nil, e.misuse("give --encrypt or --no-encrypt, not both")
	case encrypt && len(given) == 0:
		return nil, e.misuse("--encrypt is empty")
	case encrypt:
		return ageRecipients(given...)
	case plain:
		return nil, nil
	}
	list, err := backup.List(ctx, dest, vm)
	if err == nil && len(list) == 0 {
		list, err = backup.List(ctx, dest, "")
	}
	for i, b := range list {
		if newest := i+1 == len(list) || list[i+1].VM != b.VM; newest && b.Encrypted {
			return nil, fmt.Errorf("the last backup of %s in %s is encrypted: give --encrypt RECIPIENT, or --no-encrypt", b.VM, dest)
		}
	}
	return nil, err
}
