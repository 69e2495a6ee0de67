package main

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

func vmCommands() []command {
	return slices.Concat(definitionCommands(), pendingCommands(), guestCommands(), protectionCommands())
}

func definitionCommands() []command {
	return []command{
		{name: "vm list", old: "vms", short: "List all VMs", example: "duet vm list", json: true, run: showVMs},
		showCommand,
		{
			name: "vm create", old: "create", args: "NAME|FILE [FIELD=VALUE...]", short: "Create a VM",
			long: "It needs --disk. FIELD=VALUE is as in duet vm set. Without flags and fields, the argument is a JSON file " +
				"with the whole definition; " + orInput,
			example: "duet vm create db --memory 4G --disk 40G --cd debian.iso --cpus 2",
			flags: func(f *pflag.FlagSet) {
				f.String("memory", "2G", "the `SIZE` of its memory")
				f.StringArray("disk", nil, "add a disk of this `SIZE`, or NAME=SIZE; the first one is called root")
				f.String("cd", "", "boot by firmware, with the ISO from this `FILE` or URL in the CD drive")
			},
			json: true, endless: true, vmFields: true, run: create,
		},
		{
			name: "vm import", args: "FILE [NAME] [FIELD=VALUE...]", short: "Import a VM from an OVA, OVF or .vmx, or a disk image",
			long: "FILE, or a URL, is an OVA, an OVF or .vmx with its disks beside it, or one disk: raw, qcow2, VMDK, VHD, VHDX or VDI. " +
				"It may be compressed by gzip, xz, zstd or bzip2. " + orInput +
				" The VM gets the name, memory, processors, network cards and disks that it had, and boots as it did, " +
				"by UEFI or a BIOS. FIELD=VALUE changes them, as in duet vm set, " +
				"and size=40G is the size of the first disk. Windows gets checkpoints, SATA disks and this computer's time zone, " +
				"and a Linux without virtio drivers gets SATA disks. It reports what the guest needs in order to run here, " +
				"and asks before it copies one that won't boot. " + resumes +
				"\n\nWith a URL such as https://esxi.example/folder/db/db.vmx?dsName=datastore1, a host fetches a stopped VM from ESXi, as a job. " +
				"The password is asked for, or read from standard input.",
			example: "duet vm import server.ova db memory=4G",
			flags: func(f *pflag.FlagSet) {
				f.Bool("fix", false, "apply the fixes that need only kernel arguments or the old MAC address")
				f.Bool("dry-run", false, "show what the VM would have and whether it would boot; needs a host only for ESXi")
				f.StringArray("map-network", nil, "put the cards that were on a network into a VLAN, as `NAME=VLAN`; once for each network")
				addSectorFlag(f)
				f.String("esxi-user", "root", "log in to ESXi by this `NAME`")
				f.String("esxi-fingerprint", "", "the SHA-256 of ESXi's certificate, in `HEX`; otherwise you are asked")
				f.Bool("no-wait", false, "only start the job that fetches from ESXi")
				f.Bool("mend", false, "") // the released name of --fix
				f.Lookup("mend").Hidden = true
			},
			offline: func(e env) bool { return e.on("dry-run") && !onESXi(e.args[0]) },
			asks:    true, endless: true, vmFields: true, run: importVM,
		},
		{
			name: "vm set", args: "VM [FIELD=VALUE...]", short: "Change a VM's memory, processors, network cards, boot method and other settings",
			long: "Without a FIELD it prints the VM's definition, in the form that duet vm create accepts. " +
				"A field may also be a flag, such as --cpus 2, --start-after db or --router=no. " +
				"FIELD= without a value resets it to the default. Lists have commas, and yes and no stand for true and false.\n\n" +
				"These change while the VM is stopped, or with --next-start as pending changes: " + settable(vmfield.WhileOff) +
				"These apply at its next start: " + settable(vmfield.NextStart) +
				"These apply at once: " + settable(vmfield.AtOnce) +
				"memory counts MiB unless it has a unit. Several cpus are protected by checkpoints. " +
				"boot=firmware starts the guest's own boot loader by UEFI, boot=bios by a BIOS. cpu=x86-64-v3 gives it AVX2. " +
				"disk_bus=sata is for a guest without a virtio driver, and data.bus=virtio makes an exception of the disk data. " +
				"rtc=Europe/Berlin starts its clock in that local time, as Windows expects. " +
				"nic2=vlan=30,mtu=9000,mac=ADDRESS changes the second network card or adds it, nic2=new adds a plain one, " +
				"and nic2= removes it; nic is the first one. hostname=NAME, ssh_keys=@FILE, user_data=@FILE and network=@FILE " +
				"are for cloud-init in the guest, and cloud_init= removes them all.\n\n" +
				"start_after=db,dns, start_delay=30s and start_timeout=5m say when the VM starts after a power cut, " +
				"up_port=5432 names the port that shows it is up, and restart_hung=2m restarts it when it hangs. " +
				"no_freeze=yes keeps backups from freezing its file systems, and no_backup=scratch,swap leaves those disks out of them. " +
				"addresses=192.0.2.20,192.0.2.32/28 lists those that the guest may send from, and router=yes lets it forward traffic for other addresses.",
			example: `duet vm set db memory=4G cmdline="quiet root=/dev/vda2"`,
			flags: func(f *pflag.FlagSet) {
				f.String("file", "", "read the fields from this JSON `FILE`; "+orInput)
				f.Bool(nextStart, false, "keep what can't apply at once pending, until duet vm apply or duet vm start")
			},
			vmFields: true, run: set,
		},
		{name: "vm rename", args: "VM NEW-NAME", short: "Rename a stopped VM", example: "duet vm rename db orders", run: rename},
		{
			name: "vm delete", old: "delete", args: "VM", short: "Delete a stopped VM, its disks and snapshots",
			example: "duet vm delete db", loss: lossOfVM, run: remove,
		},
	}
}

func guestCommands() []command {
	return []command{
		{
			name: "vm start", old: "start", args: "VM", short: "Power a VM on",
			long: "Within a minute it says on which host the VM runs, or why it doesn't. " +
				"It ignores the start order, and applies the VM's pending changes.",
			example: "duet vm start db", run: act("start", "starts"),
		},
		{
			name: "vm shutdown", old: "shutdown", args: "VM", short: "Shut a guest down by its ACPI power button",
			long: "If it still runs 10 seconds later, its agent is asked. At a terminal the command waits until the VM is off, " +
				"and says so if the guest ignores the button. Ctrl-C only stops waiting.",
			example: "duet vm shutdown db",
			flags:   func(f *pflag.FlagSet) { f.Bool("wait", false, "wait in a script, too") },
			run:     shutDown,
		},
		{
			name: "vm stop", old: "stop", args: "VM", short: "Power a VM off at once",
			long: "For the guest that is a power cut. duet vm shutdown shuts it down cleanly.", example: "duet vm stop db",
			loss: lossByPowerCut, run: act("stop", "is switched off"),
		},
		{
			name: "vm reboot", args: "VM", short: "Reboot a guest cleanly",
			long:    "Duet's agent in the guest does that. Without it, the command presses the power button, waits until the VM is off, and starts it.",
			example: "duet vm reboot db", endless: true, run: reboot,
		},
		{
			name: "vm cd", args: "VM [FILE]", short: "Insert an ISO into a VM's CD drive, or eject it",
			long: "FILE may be a URL; " + orInput + " The VM must have boot=firmware or boot=bios, and may run. It boots from the CD if none of its disks boots. " +
				"The image becomes one of its disks, in place of a former CD. For a stopped VM, the same command resumes after an interruption.",
			example: "duet vm cd db debian-netinst.iso",
			flags:   func(f *pflag.FlagSet) { f.Bool("eject", false, "eject the CD, and delete its disk") },
			loss:    lossOfCD, endless: true, run: changeCD,
		},
		{
			name: "vm console", args: "VM", short: "Open a VM's serial console",
			long: "The session survives a failover. On a terminal Ctrl-] ends it. " +
				"With a pipe it ends when the input has ended and the guest is silent for a second.",
			example: "duet vm console db", scope: bothHosts, endless: true, run: typeConsole,
		},
		{
			name: "vm logs", old: "console", args: "VM", short: "Print the last output of a VM's console",
			example: "duet vm logs db", run: showConsole,
		},
		{
			name: "vm screen", args: "VM", short: "Open a VM's screen for a VNC viewer",
			long:    "It prints an address on 127.0.0.1 and a password, which are valid until Ctrl-C. A viewer can reconnect after a failover.",
			example: "duet vm screen db --listen 127.0.0.1:5901",
			flags:   func(f *pflag.FlagSet) { f.String("listen", "", "listen at this `ADDRESS`") },
			scope:   bothHosts, endless: true, run: serveScreen,
		},
		{
			name: "vm agent", old: "agent", args: "VM ping|info|shutdown|reboot", short: "Send a command to Duet's guest agent",
			long: "--json goes with info.", example: "duet vm agent db info", json: true, run: agent,
		},
		{
			name: "vm vsock", old: "vsock", args: "VM PORT", short: "Connect standard input and output to a vsock port of a guest",
			example: "duet vm vsock db 7", endless: true, run: vsock,
		},
	}
}

func protectionCommands() []command {
	return []command{
		{
			name: "vm switchover", args: "VM", short: "Migrate a protected VM live: primary and secondary swap roles",
			example: "duet vm switchover db", scope: vmHost, run: switchOver,
		},
		{
			name: "vm test-failover", args: "VM", short: "Test a failover: kill a VM's primary, so that its secondary takes over",
			example: "duet vm test-failover db", scope: vmHost, run: testFailover,
		},
		{
			name: "vm protect", args: "VM", short: "Turn fault tolerance on: give a VM a secondary on the other host",
			long: "It shows the progress of the state transfer. Ctrl-C only stops waiting.", example: "duet vm protect db",
			run: protect,
		},
		{
			name: "vm unprotect", args: "VM", short: "Turn fault tolerance off: run a VM without a secondary",
			long: "The setting persists across restarts.", example: "duet vm unprotect db", run: unprotect,
		},
		{
			name: "vm force-start", old: "force-start", args: "VM [HOST]", short: "Fence the other host, and start its VM on HOST",
			long: "The VM boots from its disks, and only once fencing has succeeded. Make sure that the other host is off: " +
				"if it still runs the VM, that VM loses its memory, and both may answer on the network for a while.",
			example: "duet vm force-start db b",
			loss:    lossByFencing, scope: oneHost, run: act("force-start", "starts"),
		},
		{
			name: "vm record", args: "VM", short: "Record a running VM to a new file",
			long: "It needs --out. hvd replay executes the recording again. Only a VM in lockstep can be recorded.", example: "duet vm record db --out db.recording --for 10s",
			flags: func(f *pflag.FlagSet) {
				f.String("out", "", "the `FILE` to write")
				f.Duration("for", time.Minute, "how long to record")
			},
			endless: true, run: record,
		},
	}
}

var showCommand = command{
	name: "vm show", old: "vm", args: "VM", short: "Show a VM's details", example: "duet vm show db", json: true, run: showVM,
}

// shadowedVM returns the name of the VM that "duet vm WORD" showed before WORD became a verb, if
// there is such a VM. "vm list" means something else now, so only a script with DUET_HOST keeps it.
func (c command) shadowedVM(ctx context.Context, e env) string {
	verb, isVM := strings.CutPrefix(c.name, "vm ")
	if !isVM || len(e.args) > 0 || !strings.HasPrefix(e.synopsis, "duet vm ") {
		return ""
	}
	if c.least() == 0 {
		if t, err := findTarget(e); err != nil || t.saved != nil || terminal(e.out) {
			return ""
		}
	}
	ctx, cancel := context.WithTimeout(ctx, min(e.timeout, hostLimit))
	defer cancel()
	quiet := e
	quiet.notes = io.Discard
	if !slices.Contains(vmNames(ctx, quiet), verb) {
		return ""
	}
	e.note("this shows the VM named %s, as duet vm show %[1]s does; duet vms lists all", verb)
	return verb
}
