package main

// topic is what duet help tells of a command. Which flags a command takes, and which arguments it needs, follows from args.
type topic struct {
	name, args string
	does       string // in the overview
	more       string // behind that in duet help COMMAND: sentences
	example    string
}

// section is a part of the overview.
type section struct {
	title  string
	topics []topic
}

const fromFile = `, or "-" for standard input`

// overview has all commands, in the order in which people need them.
var overview = []section{
	{"See first", []topic{
		{
			"status", "[--json]", "how the pair is, in a sentence, and its VMs",
			"Its exit status is 1 if something needs a look, for scripts that watch a pair.", "duet status",
		},
		{"vms", "[--json]", "all VMs", "", "duet vms"},
		{"vm", "NAME [--json]", "all about one VM", "", "duet vm db"},
		{
			"console", "NAME", "the last output of a VM's console",
			"With --peer it is found on whichever host the VM runs. To type there, use duet vm console.", "duet console db",
		},
		{"disks", "[NAME] [--json]", "all disks, or one VM's", "", "duet disks db"},
		{
			"events", "[--vm NAME] [--since 90m|TIME] [--details] [--json] [--follow]", "what happened on the host, or to one VM",
			"With --peer it shows both hosts' events, in the order of their clocks. A terminal gets sentences, and with --details a table of all steps, which is also what a pipe or a file gets. --json prints a line for each.", "duet events --vm db --since 90m",
		},
		{"outages", "[--json]", "when VMs were down or without protection", "It goes back as far as the events of both hosts.", "duet outages"},
		{"host", "[--json]", "the host's own state", "", "duet host"},
		{"help", "[COMMAND]", "this text, or more about a command", "", "duet help disk import"},
	}},
	{"Every day", []topic{
		{"create", "FILE", "define a VM, from a file of JSON" + fromFile, "", "duet create db.json"},
		{
			"vm import", "FILE [NAME] [FIELD=VALUE ...] [--mend]", "make a VM of an export or a disk image, from a file, a URL" + fromFile,
			"FILE is an OVA, an OVF with its disks beside it, or one disk: raw, qcow2, VMDK, VHD or VHDX. The VM gets the name, memory, network cards and disks that it had, and UEFI firmware if it had that, or if its first disk has an EFI system partition. FIELD=VALUE changes them, as in duet vm set, and size=40G is the size of the first disk. It tells what the system on that disk lacks in the VM; --mend cures what takes only kernel arguments or the old MAC address. After a break the same command goes on where it was.",
			"duet vm import server.ova db memory=4G",
		},
		{
			"vm set", "NAME [FIELD=VALUE ...] [--file FILE]", "change a VM's memory, network cards, way to boot and the like",
			"Without a FIELD it prints the VM's definition, as duet create takes it back. The fields are those of a definition. FIELD= without a value returns to what Duet chooses. --file takes a file of JSON with the fields to change" + fromFile + ". boot=firmware starts the guest's own boot loader, by UEFI. nic2=vlan=30,mtu=9000,mac=ADDRESS changes the second network card or adds it, nic2=new adds a plain one, and nic2= removes it; nic is the first one. hostname=NAME, ssh_keys=@FILE, user_data=@FILE and network=@FILE are for cloud-init in the guest, and cloud_init= removes them all. start_after=db,dns, start_delay=30s and start_timeout=5m say when the VM starts after a power cut, up_port=5432 by which port it counts as up, and restart_hung=2m has it restarted when it hangs, addresses=192.0.2.20,192.0.2.32/28 lists those that the guest may send from, and router=yes lets it speak for others; these count at once. cpu=x86-64-v3 gives it AVX2. Kernel arguments may change at any time, and count from the guest's next start on; the rest changes only while the VM is stopped.",
			`duet vm set db memory=4G cmdline="quiet root=/dev/vda2"`,
		},
		{
			"start", "NAME", "start a VM that is stopped", "It answers when the VM runs, and says on which host, or why it doesn't: within a minute. The VM waits for no other one, also if it was waiting for its turn.",
			"duet start db",
		},
		{
			"shutdown", "NAME [--wait]", "press a VM's power button",
			"The guest shuts itself down, in its own time. At a terminal, and with --wait in a script, the command waits for that, and says so if the guest seems not to obey. Ctrl-C ends the waiting only.",
			"duet shutdown db",
		},
		{
			"stop", "NAME [--yes]", "switch a VM off, now",
			"For the guest that is a power cut. duet shutdown lets it end in order.", "duet stop db",
		},
		{"delete", "NAME [--yes]", "remove a VM that is stopped, and its disks", "", "duet delete db"},
		{
			"vm console", "NAME", "type at a VM's console",
			"With --peer it goes on when the other host takes the VM over. On a terminal Ctrl-] ends it. With a pipe it ends when the input has ended and the guest is silent for a second.",
			"duet --peer 192.0.2.12 vm console db",
		},
		{
			"vm screen", "NAME [--listen ADDRESS]", "open a VM's screen for a VNC viewer",
			"It prints an address on 127.0.0.1 and a password, which hold until Ctrl-C. With --peer a viewer can connect again when a host has failed.",
			"duet vm screen db --listen 127.0.0.1:5901",
		},
		{"vm switchover", "NAME", "switch a protected VM over to the other host, with nothing lost", "", "duet vm switchover db"},
		{"agent", "NAME ping|info|shutdown|reboot [--json]", "talk to the agent in a guest", "--json goes with info.", "duet agent db info"},
		{"vsock", "NAME PORT", "connect standard input and output to a port of a guest", "", "duet vsock db 7"},
	}},
	{"Disks, of VMs that are stopped", []topic{
		{"disk create", "VM DISK SIZE", "add a disk of zeros to a VM", "SIZE is a number with K, M, G or T behind it.", "duet disk create db data 20G"},
		{"disk grow", "VM DISK SIZE", "make a disk larger", "SIZE is that of the whole disk.", "duet disk grow db data 40G"},
		{
			"disk import", "VM DISK FILE [--as-is] [--yes]", "make an image a disk's content, from a file" + fromFile,
			"FILE is a raw disk, a qcow2, VMDK, VHD or VHDX, or an OVA, of which the first disk is taken; server.ova/disk2.vmdk names another one. What the disk held before is lost. After a break the same command goes on where it was. A file that isn't a disk is refused; --as-is takes any, byte by byte.",
			"duet disk import db root debian.qcow2",
		},
		{
			"vm cd", "NAME FILE [--yes]", "put an ISO into a VM's CD drive, from a file, a URL" + fromFile,
			"The VM needs boot=firmware, and starts from the CD if none of its disks boots. The image becomes one of its disks, in place of a former CD. With --eject for FILE, that disk is deleted. After a break the same command goes on where it was.",
			"duet vm cd db debian-netinst.iso",
		},
		{"vm cd", "NAME --eject [--yes]", "take the CD out, and delete its disk", "", "duet vm cd db --eject"},
		{"disk export", "VM DISK FILE", "write a disk's content to a new file, or with \"-\" to standard output", "", "duet disk export db root db.raw"},
		{
			"disk copy", "VM DISK TO-VM TO-DISK [--yes]", "copy a disk onto another one",
			"The other disk is made if it isn't there; what it held before is lost.", "duet disk copy db root test root",
		},
		{"disk delete", "VM DISK [--yes]", "remove a disk", "", "duet disk delete db data"},
	}},
	{"Hosts", []topic{
		{"host pair", "[CODE] [--json]", "pair the host with the one that shows CODE", "Without CODE the host shows one itself.", "duet host pair 4711-0815"},
		{"host unpair", "[--yes]", "have the host forget its partner", "VMs run without protection from then on.", "duet host unpair"},
		{"host drain", "", "have all VMs leave the host, and keep every copy off it, over reboots, too", "", "duet host drain"},
		{"host undrain", "", "let VMs come to the host again", "", "duet host undrain"},
		{
			"host restart", "[--force]", "have its VMs leave the host, and restart it",
			"It is refused while it would end a VM. --force waits for nothing: a VM that isn't protected ends as by a power cut.", "duet host restart",
		},
		{
			"update", "[[--pair] [--again] FILE] [--json]", "have the host take the next release",
			"Its guests leave, it restarts, and it keeps the release if it is as well as before. With --pair the other host follows. Called again, the command goes on where it was. --again takes a bundle that was set aside. Without FILE it shows which release runs, and how far an update is.",
			"duet update --pair duet-1.5.gaf",
		},
		{
			"update schedule", "URL TIME", "have the host look for updates by itself",
			"duet update schedule off ends that.", `duet update schedule https://example.org/duet "Sun 03:00"`,
		},
		{"host clock", "[--json]", "how the host's clock is kept, and what each time server says", "", "duet host clock"},
		{
			"host backup", "FILE", "write what makes the host this host to a new file",
			"That is its name, keys, partner, volume and passwords, encrypted with a passphrase that is asked for.", "duet host backup a.backup",
		},
		{"host restore", "FILE [--yes]", "turn a new host into the one that a backup was made of", "It restarts for that.", "duet host restore a.backup"},
		{
			"host install", "[DISK] [--yes] [--json]", "put the host's system on another disk of its computer",
			"All that the host keeps comes along, and what was on that disk is gone. Without DISK it shows which disks there are.", "duet host install nvme0n1",
		},
		{
			"host invite", "[lan|show|stop] [--json]", "let new servers boot from the host for 15 minutes",
			"They boot over the direct cable, and with lan over the management network as well. show lists them, and stop ends it.", "duet host invite",
		},
	}},
	{"Users", []topic{
		{"users", "[--json]", "the host's users and their roles", "", "duet users"},
		{
			"user add", "NAME ROLE", "add a user, and print its token",
			"The token is also its password at the page. ROLE is viewer or operator. A viewer changes nothing, and sees nothing inside a VM. With --peer both hosts get the user.", "duet user add anna operator",
		},
		{"user remove", "NAME", "remove a user", "With --peer it is removed from both hosts.", "duet user remove anna"},
	}},
	{"When something breaks", []topic{
		{"host check", "[--json]", "what the host has and lacks", "Its exit status is 1 if something keeps the host from working.", "duet host check"},
		{
			"host test", "[show|stop] [--for 1h] [--out FILE] [--json]", "test a new kind of server for an hour, without a VM at stake",
			"A host with VMs needs duet host drain before, and duet host undrain afterwards. It prints a table, and writes a file that you can send us. Its exit status is 1 unless the host passes. Ctrl-C ends the waiting only: show follows the test again, and stop ends it, with status 0 unless a part has failed.", "duet host test",
		},
		{"volume check", "[--json]", "what the volume and its target are like", "Its exit status is 1 if no pair can work with them.", "duet volume check"},
		{
			"logs", "[--since 90m|TIME] [--program hvd] [--lines N] [--json] [--follow]", "what the host's programs and its kernel printed",
			"It goes back over reboots, and shows the last 1000 lines if nothing else is said. --json prints a line for each.", "duet logs --program hvd --since 10m",
		},
		{"logs --panics", "[--json]", "what the host's kernel said when it died, as far as the firmware kept that", "", "duet logs --panics"},
		{
			"force-start", "NAME [--yes]", "start a VM here although it was the other host's",
			"Make sure that the other host is off: a VM that runs twice destroys its disks.", "duet force-start db",
		},
		{"vm unprotect", "NAME", "have a VM run without a copy on the other host, over restarts, too", "", "duet vm unprotect db"},
		{"vm protect", "NAME", "let a VM have a copy on the other host again", "The command waits until it is there, and shows how far it is. Ctrl-C ends the waiting only.", "duet vm protect db"},
		{"vm test-failover", "NAME", "drop this host's copy of a protected VM, so that the other host takes over", "", "duet vm test-failover db"},
		{"vm record", "NAME --out FILE [--for 60s]", "record a running VM to a new file", "hvd replay executes it again.", "duet vm record db --out db.recording --for 10s"},
	}},
}
