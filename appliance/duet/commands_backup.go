package main

import (
	"github.com/duet-ft/duet/hvd/api"
	"github.com/spf13/pflag"
)

const withoutHost = "A FOLDER needs no host or login. Without one, the command uses the pair's destination. " + serverFile

const serverFile = "For a server, FOLDER is a file with the lines backup.url=URL and those of its login."

func vmFlag(f *pflag.FlagSet) { f.String("vm", "", "only the backups of this `VM`") }

func backupCommands() []command { return append(vmBackupCommands(), destinationCommands()...) }

func vmBackupCommands() []command {
	return []command{
		{
			name: "vm backup", args: "VM [FOLDER]", short: "Back up a running or stopped VM",
			long: "FOLDER is on this computer. " + serverFile + " Without it, a host writes to the pair's destination, as set by backup.url, " +
				"backup.encrypt and backup.rate_mib in duet host set. The first backup is full, and later ones store only what has changed. " +
				"Unless the guest's agent freezes its file systems, the backup is as after a power cut. Ctrl-C leaves nothing behind.",
			example: "duet vm backup db /srv/backups",
			flags: func(f *pflag.FlagSet) {
				f.Bool("full", false, "don't build on an earlier backup")
				f.StringArray("encrypt", nil, "encrypt to this age `RECIPIENT` (a public key, or its file); may be repeated")
				f.Bool("no-encrypt", false, "don't encrypt, although the folder's last backup is encrypted")
				f.Uint("rate", api.DefaultRate, "read at most `N` MiB/s; 0 is no limit")
				skipUnreadableFlag(f)
				noWaitFlag(f)
			},
			json: true, jobs: true, endless: true, run: backUpVM,
		},
		{
			name: "vm restore", args: "VM [FOLDER]", short: "Restore a VM from a backup",
			long: "VM is its name in the backup. Without FOLDER the backup comes from the pair's destination. " +
				"The restored VM is off. If the restore fails, a VM that it was to replace stays as it was.",
			example: "duet vm restore db /srv/backups --name db2",
			flags: func(f *pflag.FlagSet) {
				f.String("backup", "", "the backup with this `ID`, and not the newest")
				f.String("name", "", "restore it under this `NAME`")
				f.Bool("replace", false, "take the place of the stopped VM with that name")
				f.String("key", "", "the key `FILE`, for an encrypted backup")
				f.Bool("skip-damaged", false, "restore zeros in the place of damaged blocks, and name them")
				memoryFlag(f)
				linkFlags(f)
				noWaitFlag(f)
			},
			json: true, jobs: true, loss: lossByRestore, endless: true, run: restoreVM,
		},
	}
}

func destinationCommands() []command {
	return []command{
		{
			name: "backup list", args: "[FOLDER]", short: "List the backups", long: withoutHost,
			example: "duet backup list --vm db", flags: vmFlag,
			json: true, jobs: true, scope: unlessFolder, run: listBackups,
		},
		{
			name: "backup verify", args: "[FOLDER]", short: "Check backups against their checksums",
			long:    withoutHost + " It needs no key. Its exit status is 1 if a backup is damaged, or if there is none.",
			example: "duet backup verify /srv/backups",
			flags: func(f *pflag.FlagSet) {
				vmFlag(f)
				f.String("backup", "", "only the backup with this `ID`, and those that it builds on")
				noWaitFlag(f)
			},
			json: true, jobs: true, scope: unlessFolder, endless: true, run: verifyBackups,
		},
		{
			name: "backup prune", args: "FOLDER", short: "Delete old backups",
			long: "Each VM keeps the backups that any rule keeps, those that they read from, and always its newest. " +
				"Days, weeks and months without a backup don't count. The pair's destination is pruned by the settings backup.keep_*, " +
				"or from another computer with --pairs. " + serverFile,
			example: "duet backup prune /srv/backups --keep-daily 7 --keep-monthly 12",
			flags: func(f *pflag.FlagSet) {
				vmFlag(f)
				f.Uint("keep-last", 0, "keep the `N` newest backups")
				f.Uint("keep-daily", 0, "keep the newest backup of each of `N` days")
				f.Uint("keep-weekly", 0, "keep the newest backup of each of `N` weeks")
				f.Uint("keep-monthly", 0, "keep the newest backup of each of `N` months")
				f.Uint("keep-within", 0, "keep all backups of the last `N` days, by this computer's clock")
				f.Bool("pairs", false, "also prune the backups that pairs have made")
			},
			asks: true, scope: local, run: pruneBackups,
		},
		{
			name: "backup delete", args: "VM [FOLDER]", short: "Delete backups by hand",
			long:    withoutHost + " It needs no free space there.",
			example: "duet backup delete db --backup 20270104-020000-99aa7b38c0 --dependents",
			flags: func(f *pflag.FlagSet) {
				f.String("backup", "", "the backup with this `ID`")
				f.Bool("dependents", false, "also the later backups that need it")
				f.Bool("all", false, "all of the VM's backups, but for those of other pairs")
				noWaitFlag(f)
			},
			json: true, jobs: true, asks: true, scope: unlessFolder, endless: true, run: deleteBackups,
		},
		{
			name: "backup key", args: "FILE", short: "Make an age key, and print its public key",
			long:    "The public key encrypts backups. Only FILE can restore them.",
			example: "duet backup key backup.key", scope: local, run: makeKey,
		},
	}
}
