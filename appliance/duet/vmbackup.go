package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/spf13/pflag"
)

func backUpVM(ctx context.Context, e env) error {
	if len(e.args) > 1 {
		return backUpToFolder(ctx, e)
	}
	if slices.ContainsFunc([]string{"encrypt", "no-encrypt", "rate"}, e.flags.Changed) {
		return e.misuse("--encrypt, --no-encrypt and --rate need a FOLDER; the pair's destination has backup.encrypt and backup.rate_mib")
	}
	return e.runJob(ctx, func(ctx context.Context) (api.Job, error) {
		return e.client.BackUpVM(ctx, e.args[0], api.BackupRequest{Full: e.on("full"), SkipUnreadable: e.on("skip-unreadable")})
	})
}

func backUpToFolder(ctx context.Context, e env) error {
	vm := e.args[0]
	dest, err := e.folder(ctx, e.args[1])
	if err != nil {
		return err
	}
	defer dest.Close()
	if at := unmounted(e.args[1]); at != "" {
		return fmt.Errorf("%s looks as if its disk isn't mounted; if it is, make the folder %s yourself", at, e.args[1])
	}
	recipients, err := e.recipients(ctx, dest, vm)
	if err != nil {
		return err
	}
	o := backup.Options{Recipients: recipients, Full: e.on("full"), Keep: backup.Retention{Location: time.Local}}
	o.UUID, o.Pair = e.identify(ctx)
	answering, stop := e.whileAnswering(ctx)
	defer stop()
	live, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	defer context.AfterFunc(answering, func() { // so that what has arrived is kept, unless a user ends it
		if ctx.Err() == nil {
			interrupt(fmt.Errorf("%w: %w", stream.ErrInterrupted, context.Cause(answering)))
		}
	})()
	p := e.watch("VM " + vm + ": backup")
	defer p.end()
	begun := false
	m, err := backup.Write(live, dest, vm, func(ctx context.Context, mark string) (stream.Source, error) {
		from, err := e.client.StreamVM(ctx, vm, api.StreamRequest{Mark: mark, Rate: e.count("rate"), SkipUnreadable: e.on("skip-unreadable")})
		if err != nil {
			return nil, err
		}
		begun = true
		return stream.Counted(from, p.count), nil
	}, o)
	p.end()
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("VM %s: backup was interrupted, and isn't kept", vm)
	case errors.Is(err, backup.ErrFull):
		return fmt.Errorf("VM %s: backup failed: %w; to make room, use duet backup prune or duet backup delete", vm, err)
	case err != nil:
		if begun {
			e.note("run the command again to resume: it uses what has arrived")
		}
		return fmt.Errorf("VM %s: backup failed: %w", vm, cmp.Or(context.Cause(live), err))
	case e.json:
		return e.print(m.API())
	}
	if n := m.ResumedBytes(); n > 0 {
		e.note("%s had arrived by an earlier attempt", bytesText(n))
	}
	b := m.API()
	return e.say("VM %s: backup done: %s, %s, %s read, %s stored, %s; %s", vm, b.ID, backupKind(b), bytesText(m.ReadBytes),
		bytesText(b.StoredBytes), map[bool]string{true: "encrypted", false: "not encrypted"}[b.Encrypted], consistencyText(b.Consistency, b.Note)+b.Lacks())
}

func skipUnreadableFlag(f *pflag.FlagSet) {
	f.Bool("skip-unreadable", false, "put zeros in the place of sectors that the volume can't read, and name them")
}

// identify returns the VM's UUID and a name for its pair, by which its backups are found after a
// rename. If the host doesn't give them, the request for the stream will report why.
func (e env) identify(ctx context.Context) (uuid, pair string) {
	wanted, err := e.wantedBackup(ctx, "")
	if err != nil {
		return "", ""
	}
	h, err := bounded(ctx, e.timeout, e.client.Host)
	if err != nil {
		return "", ""
	}
	return wanted.UUID, min(h.Name, h.Peer) + " " + max(h.Name, h.Peer)
}

// mountRoots are where people mount disks. A test has its own.
var mountRoots = []string{"/mnt", "/media", "/run/media", "/Volumes"}

// unmounted returns the mount point that a new folder would be made in, if that is empty or
// missing, and nothing is mounted on the way to it. The backup would fill the system's disk then.
func unmounted(folder string) string {
	dir, _ := filepath.Abs(folder) // if it fails, no root matches
	for missing := 0; ; missing++ {
		entries, err := os.ReadDir(dir)
		below := slices.ContainsFunc(mountRoots, func(root string) bool {
			system := filepath.Dir(root)
			return strings.HasPrefix(dir, root+"/") && !onOtherDisks(root, system) && !onOtherDisks(dir, system)
		})
		switch parent := filepath.Dir(dir); {
		case below && missing > 0 && (err == nil && len(entries) == 0 || errors.Is(err, fs.ErrNotExist) && slices.Contains(mountRoots, parent)):
			return dir
		case !below || !errors.Is(err, fs.ErrNotExist):
			return ""
		default:
			dir = parent
		}
	}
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
	all, err := backup.ListAll(ctx, dest, vm)
	if err == nil && len(all.Backups)+len(all.Unusable) == 0 {
		all, err = backup.ListAll(ctx, dest, "")
	}
	newest := map[string]backup.Backup{}
	for _, b := range slices.Concat(all.Backups, all.Unusable) { // damage must not end the encryption
		if b.Order >= newest[b.Name].Order {
			newest[b.Name] = b
		}
	}
	for _, name := range slices.Sorted(maps.Keys(newest)) {
		if b := newest[name]; b.Encrypted {
			return nil, fmt.Errorf("the last backup of %s in %s is encrypted: give --encrypt RECIPIENT, or --no-encrypt", name, dest)
		}
	}
	return nil, err
}
