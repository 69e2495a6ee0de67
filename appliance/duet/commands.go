package main

import (
	"slices"
	"time"

	"github.com/spf13/pflag"
)

const overview = `duet manages a pair of Duet hosts and their fault-tolerant VMs. Begin with: duet login ADDRESS

A protected VM runs on one host, the primary, and has a replica on the other, the secondary. If the
primary fails, the secondary fences it and takes over: a failover.

Commands go to whichever host answers. Those about one host take its name. Flags may go anywhere.

Exit status: 0; 1 if the command failed, or found something that needs attention; 2 for a usage error.`

// nouns group the commands.
var nouns = []struct{ name, short string }{
	{"vm", "Virtual machines"},
	{"disk", "Virtual disks"},
	{"backup", "VM backups, in a folder or at the pair's destination"},
	{"job", "Long operations, such as backups and clones"},
	{"host", "One host: status, settings and maintenance"},
	{"pair", "Both hosts at once, and the saved logins"},
	{"volume", "The volume that holds the disks: an iSCSI target, or a mirror"},
	{"user", "Users and their roles"},
	{"alert", "Alerts by mail, webhook and syslog"},
}

func commands() []command {
	return slices.Concat(loginCommands(), topCommands(), vmCommands(), diskCommands(), hostCommands(), userCommands(), accountCommands(), settingsCommands(),
		mirrorCommands(), alertCommands(), metricsCommands(), backupCommands(), snapshotCommands(), jobCommands())
}

const (
	orInput = `"-" is standard input.`
	resumes = "After an interruption the same command resumes."
)

func forceFlag(usage string) func(*pflag.FlagSet) {
	return func(f *pflag.FlagSet) { f.Bool("force", false, usage) }
}

func sinceFlag(f *pflag.FlagSet) {
	f.String("since", "", "start at this `TIME`: an age such as 90m, or 2026-01-02 15:04:05")
}

func followFlags(f *pflag.FlagSet) {
	sinceFlag(f)
	f.Bool("follow", false, "keep printing until Ctrl-C")
}

func loginCommands() []command {
	return []command{
		{
			name: "login", args: "ADDRESS", short: "Log in to a pair, by the address of one of its hosts",
			long: "It shows the host's fingerprint, asks for the host's password or a token, and discovers the partner. " +
				"With the host's own password or token it adds a user for this computer. " +
				"A script passes --fingerprint, and the secret on standard input or by --token.",
			example: "duet login 192.0.2.10 --name clinic",
			flags: func(f *pflag.FlagSet) {
				f.String("name", "", "save the login under this `NAME`, and not the address")
				f.String("user", "", "log in with this `NAME`, its password and, on a second line, its code")
				f.String("partner", "", "reach the partner at this `ADDRESS`, such as a forwarded port, and ignore the addresses that the hosts advertise")
			},
			asks: true, scope: local, run: logIn,
		},
		{
			name: "logout", args: "[LOGIN]", short: "Remove a saved login",
			long: "The user that duet login has added for this computer is removed from the pair.", example: "duet logout",
			scope: local, run: logOut,
		},
		{name: "pair list", short: "List the saved logins", example: "duet pair list", json: true, scope: local, run: listLogins},
		{
			name: "pair use", args: "LOGIN", short: "Choose the pair that commands go to",
			long: "--login or DUET_LOGIN chooses one for a single command.", example: "duet pair use clinic",
			scope: local, run: useLogin,
		},
	}
}

func topCommands() []command {
	return []command{
		{
			name: "pair shutdown", short: "Shut all guests down in reverse start order, then power both hosts off",
			long: "The VMs that ran start again with the hosts.", example: "duet pair shutdown",
			flags: forceFlag("continue if the other host can't take part"), json: true, loss: lossByPairShutdown, run: shutDownPair,
		},
		{
			name: "status", short: "Show the health of the pair and its VMs",
			long: "Its exit status is 1 if something needs attention.", example: "duet status", json: true, run: showStatus,
		},
		{
			name: "events", args: "[VM]", short: "Show the events of both hosts, such as failovers, or those of one VM",
			long:    "It prints sentences. A script that names its host gets the table of all steps. --json prints a line for each event.",
			example: "duet events db --since 90m",
			flags: func(f *pflag.FlagSet) {
				followFlags(f)
				f.String("vm", "", "only the events of this `VM`")
				f.Bool("details", false, "the table of all steps")
			},
			json: true, scope: bothHosts, endless: true, run: showEvents,
		},
		{
			name: "outages", short: "Show when VMs were down or unprotected",
			long: "It goes back as far as the events of both hosts.", example: "duet outages", json: true, run: showOutages,
		},
		{
			name: "audit", args: "[VM]", short: "Show the audit log of both hosts: user, request and outcome",
			long: "It includes logins and denied requests, and needs an operator.", example: "duet audit --user anna --since 24h",
			flags: func(f *pflag.FlagSet) {
				sinceFlag(f)
				f.String("user", "", "only the requests of this `USER`")
				f.Int("lines", 0, "only the last `N` entries")
			},
			json: true, run: showAudit,
		},
		{
			name: "logs", args: "[HOST]", short: "Show a host's system log",
			long:    "It includes earlier boots. --json prints one object per line.",
			example: "duet logs a --program hvd --since 10m",
			flags: func(f *pflag.FlagSet) {
				followFlags(f)
				f.String("program", "", "only the lines of the program with this `NAME`")
				f.Int("lines", 0, "only the last `N` lines; without --since, 1000")
				f.Bool("panics", false, "the kernel panics that the firmware has stored")
			},
			json: true, scope: firstHost, endless: true, run: showLogs,
		},
		{
			name: "update", args: "[HOST] [FILE]", short: "Update a host, or the pair, to the next release",
			long: "The host is drained and restarts. It rolls back unless it is as healthy as before. " + resumes +
				" Without FILE it shows which release runs, and the progress of an update.",
			example: "duet update --pair duet-1.5.gaf",
			flags: func(f *pflag.FlagSet) {
				f.Bool("pair", false, "update both hosts, one after the other")
				f.Bool("again", false, "retry a bundle that has failed before")
			},
			json: true, scope: firstHost, endless: true, run: update,
		},
		{
			name: "update schedule", args: "[HOST] URL|off [TIME]", short: "Schedule automatic updates of a host",
			example: `duet update schedule a https://example.org/duet "Sun 03:00"`, scope: oneHost, run: scheduleUpdates,
		},
		witnessCommand,
		{
			name: "version", short: "Print the version of this program",
			long: "duet host show prints a host's version.", example: "duet version", scope: local, run: showVersion,
		},
	}
}

func diskCommands() []command {
	const overwritten = "will be overwritten, and its data lost"
	return []command{
		{
			name: "disk list", old: "disks", args: "[VM]", short: "List all disks, or one VM's",
			example: "duet disk list db", json: true, run: showDisks,
		},
		{
			name: "disk create", args: "VM DISK SIZE", short: "Add an empty disk to a VM",
			long: "SIZE is a number followed by K, M, G or T.", example: "duet disk create db data 20G",
			flags: func(f *pflag.FlagSet) {
				f.String("bus", "", "put it on this `BUS`, virtio or sata, instead of the VM's disk_bus")
				f.Bool(nextStart, false, "reserve it now, also for a running VM, and add it at the VM's next start")
			},
			endless: true, run: nowOrPending(createDisk, stageDisk),
		},
		{
			name: "disk grow", args: "VM DISK SIZE", short: "Resize a disk to a larger size",
			long:    "SIZE is the new total. The VM may be running, but sees a SATA disk grow only at its next start. Partitions and file systems are left to the guest.",
			example: "duet disk grow db data 40G", endless: true, run: growDisk,
		},
		{
			name: "disk import", args: "VM DISK FILE", short: "Import an image, overwriting a disk",
			long: "FILE is a raw disk, a qcow2, VMDK, VHD, VHDX or VDI, or an OVA, of which the boot disk is taken; " +
				"server.ova/disk2.vmdk names another one. It may be compressed by gzip, xz, zstd or bzip2. " + orInput + " " + resumes,
			example: "duet disk import db root debian.qcow2",
			flags: func(f *pflag.FlagSet) {
				f.Bool("as-is", false, "copy any file byte by byte, even if it isn't a disk image")
				addSectorFlag(f)
			},
			loss: lossOfDisk(0, overwritten), endless: true, run: importDisk,
		},
		{
			name: "disk export", args: "VM DISK FILE", short: "Export a disk to a new raw image file",
			long: `"-" is standard output. --copy also works while the mirror waits or the VM runs, ` +
				"but the image of a running VM is not consistent.",
			example: "duet disk export db root db.raw", endless: true, run: exportDisk,
			flags: func(f *pflag.FlagSet) { f.String("copy", "", "read the copy on this `HOST`'s disk of the mirror") },
		},
		{
			name: "disk copy", args: "VM DISK TO-VM TO-DISK", short: "Clone a disk",
			long: "TO-DISK is created, or overwritten if it exists.", example: "duet disk copy db root test root",
			loss: lossOfDisk(2, overwritten), endless: true, run: copyDisk,
		},
		{
			name: "disk delete", args: "VM DISK", short: "Delete a disk", example: "duet disk delete db data",
			flags: func(f *pflag.FlagSet) {
				f.Bool(nextStart, false, "delete it at the next start of the VM, which may be running")
			},
			loss: lossOfDisk(0, "will be deleted, with all its data"), run: nowOrPending(deleteDisk, stageDeletion),
		},
	}
}

func hostCommands() []command {
	return []command{
		{
			name: "host show", old: "host", args: "[HOST]", short: "Show a host's details",
			example: "duet host show b", json: true, scope: firstHost, run: showHost,
		},
		{
			name: "host check", args: "[HOST]", short: "Check a host's hardware, network and storage",
			long: "Its exit status is 1 if something keeps the host from working.", example: "duet host check b",
			json: true, scope: firstHost, run: check,
		},
		{
			name: "host clock", args: "[HOST]", short: "Show a host's time synchronization (NTP)",
			example: "duet host clock b", json: true, scope: firstHost, run: showClock,
		},
		{
			name: "host pair", args: "[HOST] [CODE]", short: "Pair a host with the one that shows CODE",
			long: "Without CODE the host shows one itself.", example: "duet host pair 4711-0815",
			json: true, scope: oneHost, run: pair,
		},
		{
			name: "host unpair", args: "[HOST]", short: "Remove a host's pairing with its partner",
			long: "VMs run without protection from then on.", example: "duet host unpair a",
			loss: lossOfPartner, scope: oneHost, run: unpair,
		},
		{
			name: "host drain", args: "[HOST]", short: "Enter maintenance mode: move all VMs off a host, and keep them off",
			long: "The host stays drained across reboots.", example: "duet host drain b", scope: oneHost, run: drain,
			flags: func(f *pflag.FlagSet) { f.Bool("force", false, "also if the other host is less fit") },
		},
		{
			name: "host undrain", args: "[HOST]", short: "Exit maintenance mode: let a host run VMs again",
			example: "duet host undrain b", scope: oneHost, run: undrain,
		},
		{
			name: "host restart", args: "[HOST]", short: "Move all VMs off a host, and reboot it",
			long: "It is refused if that would stop a VM.", example: "duet host restart b",
			flags: forceFlag("don't wait: an unprotected VM stops as in a power cut"),
			scope: oneHost, endless: true, run: restartHost,
		},
		{
			name: "host shutdown", args: "[HOST]", short: "Move all VMs off a host, and power it off",
			long: "It is refused if a VM can't be moved.", example: "duet host shutdown b",
			flags: forceFlag("shut down the VMs that can't be moved"),
			json:  true, loss: lossByHostShutdown, scope: relayed, run: shutDownHost,
		},
		{
			name: "host backup", args: "[HOST] FILE", short: "Back up a host's configuration to a new file",
			long:    "The file has its name, keys, partner, volume and passwords, encrypted with a passphrase that you enter.",
			example: "duet host backup a a.backup", scope: oneHost, endless: true, run: backUp,
		},
		{
			name: "host restore", args: "[HOST] FILE", short: "Restore a host's configuration backup onto a new host",
			long: "The host restarts.", example: "duet host restore a.backup",
			loss: lossOfIdentity, scope: oneHost, endless: true, run: restore,
		},
		{
			name: "host install", args: "[HOST] [DISK]", short: "Install a host's system on one of its local disks",
			long:    "The settings and logs are copied, and the disk is erased. Without DISK it lists the disks.",
			example: "duet host install b nvme0n1", json: true, asks: true, scope: oneHost, endless: true, run: install,
		},
		{
			name: "host invite", args: "[HOST] [lan|show|stop]", short: "Let new servers network-boot (PXE) from a host for 15 minutes",
			long:    "They boot over the direct cable, and with lan over the management network as well. show lists them, and stop ends it.",
			example: "duet host invite", json: true, scope: oneHost, run: invite,
		},
		{
			name: "host test", args: "[HOST] [show|stop]", short: "Test a new server model before it runs VMs",
			long: "A host with VMs needs duet host drain before, and duet host undrain afterwards. " +
				"It prints a table, and writes a file that you can send us. Its exit status is 1 unless the host passes. " +
				"Ctrl-C only stops waiting: show follows the test again, and stop ends it, with status 0 unless a part has failed.",
			example: "duet host test b",
			flags: func(f *pflag.FlagSet) {
				f.Duration("for", time.Hour, "how long the test takes")
				f.String("out", "", "write the result to this `FILE`")
			},
			json: true, scope: oneHost, endless: true, run: testHost,
		},
	}
}

func userCommands() []command {
	return []command{
		{name: "user list", old: "users", short: "List the users and their roles", example: "duet user list", json: true, run: showUsers},
		{
			name: "user add", args: "NAME viewer|operator", short: "Add a user, and print its token",
			long:    "The token also opens the web UI, without a name. A viewer changes nothing, and sees nothing inside a VM.",
			example: "duet user add anna operator", json: true, run: addUser,
		},
		{name: "user remove", args: "USER", short: "Remove a user", example: "duet user remove anna", run: removeUser},
	}
}
