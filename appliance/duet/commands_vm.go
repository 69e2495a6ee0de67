package main

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

func vmCommands() []command {
	return slices.Concat(definitionCommands(), guestCommands(), protectionCommands())
}

func definitionCommands() []command {
	return []command{
		{name: "vm list", old: "vms", short: "List all VMs", example: "duet vm list", json: true, run: showVMs},
		showCommand,
		{
			name: "vm create", old: "create", args: "NAME|FILE [FIELD=VALUE...]", short: "Define a VM",
			long: "It needs --disk. FIELD=VALUE is as in duet vm set. Without flags and fields, the argument is a file of JSON " +
				"with the whole definition; " + orInput,
			example: "duet vm create db --memory 4G --disk 40G --cd debian.iso",
			flags: func(f *pflag.FlagSet) {
				f.String("memory", "2G", "the `SIZE` of its memory")
				f.StringArray("disk", nil, "add a disk of this `SIZE`, or NAME=SIZE; the first one is called root")
				f.String("cd", "", "boot by firmware, with the ISO from this `FILE` or URL in the CD drive")
			},
			endless: true, run: create,
		},
		{
			name: "vm import", args: "FILE [NAME] [FIELD=VALUE...]", short: "Make a VM of an export or a disk image",
			long: "FILE, or a URL, is an OVA, an OVF with its disks beside it, or one disk: raw, qcow2, VMDK, VHD or VHDX. " + orInput +
				" The VM gets the name, memory, network cards and disks that it had, and UEFI firmware if it had that, " +
				"or if its first disk has an EFI system partition. FIELD=VALUE changes them, as in duet vm set, " +
				"and size=40G is the size of the first disk. It tells what the system on that disk lacks in the VM. " + resumes,
			example: "duet vm import server.ova db memory=4G",
			flags: func(f *pflag.FlagSet) {
				f.Bool("mend", false, "fix what takes only kernel arguments or the old MAC address")
			},
			endless: true, run: importVM,
		},
		{
			name: "vm set", args: "VM [FIELD=VALUE...]", short: "Change a VM's memory, network cards, way to boot and the like",
			long: "Without a FIELD it prints the VM's definition, as duet vm create takes it back. " +
				"FIELD= without a value returns to what Duet chooses. Kernel arguments may change at any time, " +
				"and count from the guest's next start on; the rest changes only while the VM is stopped.\n\n" +
				"boot=firmware starts the guest's own boot loader, by UEFI. cpu=x86-64-v3 gives it AVX2. " +
				"nic2=vlan=30,mtu=9000,mac=ADDRESS changes the second network card or adds it, nic2=new adds a plain one, " +
				"and nic2= removes it; nic is the first one. hostname=NAME, ssh_keys=@FILE, user_data=@FILE and network=@FILE " +
				"are for cloud-init in the guest, and cloud_init= removes them all.\n\n" +
				"These count at once: start_after=db,dns, start_delay=30s and start_timeout=5m say when the VM starts after a power cut, " +
				"up_port=5432 by which port it counts as up, and restart_hung=2m has it restarted when it hangs. " +
				"addresses=192.0.2.20,192.0.2.32/28 lists those that the guest may send from, and router=yes lets it speak for others.",
			example: `duet vm set db memory=4G cmdline="quiet root=/dev/vda2"`,
			flags:   func(f *pflag.FlagSet) { f.String("file", "", "take the fields from this `FILE` of JSON; "+orInput) },
			run:     set,
		},
		{name: "vm rename", args: "VM NEW-NAME", short: "Rename a VM that is stopped", example: "duet vm rename db orders", run: rename},
		{
			name: "vm delete", old: "delete", args: "VM", short: "Remove a VM that is stopped, and its disks",
			example: "duet vm delete db", loss: lossOfVM, run: remove,
		},
	}
}

func guestCommands() []command {
	return []command{
		{
			name: "vm start", old: "start", args: "VM", short: "Start a VM that is stopped",
			long: "It answers when the VM runs, and says on which host, or why it doesn't: within a minute. " +
				"The VM waits for no other one, also if it was waiting for its turn.",
			example: "duet vm start db", run: act("start", "starts"),
		},
		{
			name: "vm shutdown", old: "shutdown", args: "VM", short: "Press a VM's power button",
			long: "The guest shuts itself down, in its own time. At a terminal the command waits for that, " +
				"and says so if the guest seems not to obey. Ctrl-C ends the waiting only.",
			example: "duet vm shutdown db",
			flags:   func(f *pflag.FlagSet) { f.Bool("wait", false, "wait in a script, too") },
			run:     shutDown,
		},
		{
			name: "vm stop", old: "stop", args: "VM", short: "Switch a VM off, now",
			long: "For the guest that is a power cut. duet vm shutdown lets it end in order.", example: "duet vm stop db",
			loss: lossByPowerCut, run: act("stop", "is switched off"),
		},
		{
			name: "vm reboot", args: "VM", short: "Reboot a VM's guest in order",
			long:    "The guest's agent does that. Without an agent, the command presses the power button, waits until the VM is off, and starts it.",
			example: "duet vm reboot db", endless: true, run: reboot,
		},
		{
			name: "vm cd", args: "VM [FILE]", short: "Put an ISO into a VM's CD drive, or eject it",
			long: "FILE may be a URL; " + orInput + " The VM must be stopped and have boot=firmware. It starts from the CD if none of its disks boots. " +
				"The image becomes one of its disks, in place of a former CD. " + resumes,
			example: "duet vm cd db debian-netinst.iso",
			flags:   func(f *pflag.FlagSet) { f.Bool("eject", false, "take the CD out, and delete its disk") },
			loss:    lossOfCD, endless: true, run: changeCD,
		},
		{
			name: "vm console", args: "VM", short: "Type at a VM's console",
			long: "It goes on when the other host takes the VM over. On a terminal Ctrl-] ends it. " +
				"With a pipe it ends when the input has ended and the guest is silent for a second.",
			example: "duet vm console db", scope: bothHosts, endless: true, run: typeConsole,
		},
		{
			name: "vm logs", old: "console", args: "VM", short: "Print the last output of a VM's console",
			example: "duet vm logs db", run: showConsole,
		},
		{
			name: "vm screen", args: "VM", short: "Open a VM's screen for a VNC viewer",
			long:    "It prints an address on 127.0.0.1 and a password, which hold until Ctrl-C. A viewer can connect again when a host has failed.",
			example: "duet vm screen db --listen 127.0.0.1:5901",
			flags:   func(f *pflag.FlagSet) { f.String("listen", "", "listen at this `ADDRESS`") },
			scope:   bothHosts, endless: true, run: serveScreen,
		},
		{
			name: "vm agent", old: "agent", args: "VM ping|info|shutdown|reboot", short: "Talk to the agent in a guest",
			long: "--json goes with info.", example: "duet vm agent db info", json: true, run: agent,
		},
		{
			name: "vm vsock", old: "vsock", args: "VM PORT", short: "Connect standard input and output to a port of a guest",
			example: "duet vm vsock db 7", endless: true, run: vsock,
		},
	}
}

func protectionCommands() []command {
	return []command{
		{
			name: "vm switchover", args: "VM", short: "Move a protected VM to the other host, with nothing lost",
			example: "duet vm switchover db", scope: vmHost, run: switchOver,
		},
		{
			name: "vm test-failover", args: "VM", short: "Drop the running copy of a protected VM, so that the other host takes over",
			example: "duet vm test-failover db", scope: vmHost, run: testFailover,
		},
		{
			name: "vm protect", args: "VM", short: "Let a VM have a copy on the other host again",
			long: "It waits until the copy is there, and shows how far it is. Ctrl-C ends the waiting only.", example: "duet vm protect db",
			run: protect,
		},
		{
			name: "vm unprotect", args: "VM", short: "Have a VM run without a copy on the other host, over restarts, too",
			example: "duet vm unprotect db", run: unprotect,
		},
		{
			name: "vm force-start", old: "force-start", args: "VM [HOST]", short: "Start a VM on HOST although it was the other host's",
			long: "Make sure that the other host is off: a VM that runs twice destroys its disks.", example: "duet vm force-start db b",
			loss: lossByTwoCopies, scope: oneHost, run: act("force-start", "starts"),
		},
		{
			name: "vm record", args: "VM", short: "Record a running VM to a new file",
			long: "It needs --out. hvd replay executes the recording again.", example: "duet vm record db --out db.recording --for 10s",
			flags: func(f *pflag.FlagSet) {
				f.String("out", "", "the `FILE` to write")
				f.Duration("for", time.Minute, "how long to record")
			},
			endless: true, run: record,
		},
	}
}

var showCommand = command{
	name: "vm show", old: "vm", args: "VM", short: "Show all about one VM", example: "duet vm show db", json: true, run: showVM,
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
