package vmfield

// The limits that other code calculates with.
const (
	MaxName, MaxCmdline        = 32, 2048
	MaxNotes                   = 4096
	MaxCPUs, MaxNICs, MaxDisks = 8, 8, 16
	MinDisk, MaxDisk, DiskUnit = 1 << 20, 1 << 60, 4096 // in bytes
	MaxAddresses, MaxAfter     = 64, 16
	Slots                      = 64
	HungSeconds, day           = 60, 24 * 3600
)

// All are the fields, in the order in which they are shown.
var All = []Field{
	{Name: "name", Min: 1, Max: MaxName},
	{
		Name: "memory_mib", Word: "memory", Type: Size, Min: 32, Max: 1 << 20, Change: WhileOff,
		Label: "Memory in MiB", Hint: "Each host needs that much free.",
	},
	{
		Name: "cpu", Choices: []string{"basic", "x86-64-v2", "x86-64-v3"}, Change: WhileOff, Row: "processor",
		Default: "basic; with checkpoints, the best of both hosts", Label: "CPU type",
		Hint: "x86-64-v2 adds AES and defences against Spectre. x86-64-v3 adds AVX2, which RHEL 10 and MongoDB need.",
	},
	{Name: "cpus", Type: Number, Min: 1, Max: MaxCPUs, Change: WhileOff, Default: "1", Row: "vCPUs", Label: "vCPUs"},
	{
		Name: "protection", Choices: []string{"lockstep", "checkpoints"}, Change: WhileOff, Default: "lockstep", Row: "protection",
		Label: "Protected by", Hint: "Lockstep sends little and compares the replicas, but needs one vCPU and hosts of one " +
			"CPU model. Checkpoints send the memory that changes, and reset the output level to verified.",
	},
	{Name: "output", Choices: []string{"verified", "received"}, Change: WhileOff, Default: "verified"},
	{Name: "unprotected", Type: Bool, Change: AtOnce, Default: "false"},
	{Name: "disks", Type: Object, Min: 1, Max: MaxDisks},
	{Name: "disks.name", Min: 1, Max: MaxName},
	{Name: "disks.size_bytes", Type: Size, Min: MinDisk, Max: MaxDisk},
	{Name: "disks.sector_bytes", Type: Number, Default: "512"},
	{Name: "disks.bus", Choices: []string{"virtio", "sata"}, Change: WhileOff, Default: "disk_bus"},
	{Name: "disks.state"},
	{Name: "disks.ejected", Type: Bool},
	{
		Name: "disk_bus", Choices: []string{"virtio", "sata"}, Change: WhileOff, Default: "virtio", Row: "disk bus", Label: "Disk bus",
		Hint: "virtio is faster. sata is for systems without a virtio driver, such as Windows.",
	},
	{Name: "mac", Change: WhileOff, Default: "a new one", Row: "MAC address", Label: "MAC address"},
	{Name: "vlan", Type: Number, Min: 1, Max: 4094, Change: WhileOff, Default: "none", Label: "VLAN"},
	{Name: "mtu", Type: Number, Min: 1280, Max: 9000, Change: WhileOff, Default: "1500", Label: "MTU"},
	{Name: "disconnected", Type: Bool, Change: AtOnce, Default: "false"},
	{Name: "more_nics", Type: Object, Max: MaxNICs - 1, Change: WhileOff},
	{Name: "router", Type: Bool, Change: AtOnce, Default: "false", Row: "router"},
	{Name: "addresses", Type: List, Max: MaxAddresses, Change: AtOnce, Row: "own IP addresses"},
	{
		Name: "boot", Choices: []string{"direct", "firmware", "bios"}, Change: WhileOff, Default: "direct", Row: "boots by",
		Label: "How it boots", Hint: "With direct, the host loads its Linux kernel. With firmware (UEFI) or bios, its own boot " +
			"loader starts it, and it has a CD drive. UEFI needs an EFI system partition, a BIOS a boot sector.",
	},
	{Name: "cd", Change: WhileOff},
	{
		Name: "cmdline", Max: MaxCmdline, Change: NextStart, Row: "kernel arguments", Label: "Kernel arguments",
		Hint: "Such as root=/dev/vda2. Most systems need none, and with firmware they have no effect.",
	},
	{Name: "kernel", Choices: []string{"untouched"}, Change: NextStart, Default: "patched", Row: "kernel"},
	{
		Name: "rtc", Change: NextStart, Default: "UTC", Row: "RTC time zone",
		Label: "Time zone of its clock", Hint: "Such as Europe/Berlin. Windows expects local time.",
	},
	{Name: "cloud_init", Type: Object, Change: WhileOff},
	{Name: "cloud_init.hostname", Word: "hostname", Change: WhileOff, Default: "the VM's name", Label: "Host name"},
	{Name: "cloud_init.ssh_keys", Word: "ssh_keys", Type: List, Change: WhileOff, Label: "Public SSH keys, one a line"},
	{Name: "cloud_init.user_data", Word: "user_data", Change: WhileOff, Label: "User data (#cloud-config)"},
	{Name: "cloud_init.network", Word: "network", Change: WhileOff, Label: "Network configuration (version: 2)"},
	{
		Name: "cloud_init.address", Word: "address", Change: WhileOff, Default: "DHCP", Label: "IP address",
		Hint: "Of the first network card, such as 192.0.2.20/24.",
	},
	{Name: "cloud_init.gateway", Word: "gateway", Change: WhileOff, Default: "none", Label: "Gateway"},
	{Name: "cloud_init.dns", Word: "dns", Change: WhileOff, Default: "none", Label: "DNS servers", Hint: "With commas between."},
	{Name: "start", Type: Object, Change: AtOnce},
	{
		Name: "start.after", Word: "start_after", Type: List, Max: MaxAfter, Change: AtOnce, Default: "none", Row: "starts after",
		Label: "After a power cut it starts after", Hint: "Names of VMs, with commas between. If you start it yourself, it waits for none.",
	},
	{
		Name: "start.delay", Word: "start_delay", Type: Time, Max: day, Change: AtOnce, Default: "none", Row: "start delay",
		Label: "Delay", Hint: "How long they have to be up before it starts, such as 30s.",
	},
	{
		Name: "start.timeout", Word: "start_timeout", Type: Time, Min: 1, Max: day, Change: AtOnce, Default: "5m", Row: "start timeout",
		Label: "Longest wait for them", Hint: "Then it starts without them.",
	},
	{
		Name: "up_port", Type: Number, Min: 1, Max: 65535, Change: AtOnce, Default: "none", Label: "It counts as up by the TCP port",
		Hint: "For those that start after it. Without a port it is up when its agent answers.",
	},
	{Name: "up_address", Change: AtOnce, Default: "the one that it announces", Label: "Address at which the hosts try that port"},
	{
		Name: "restart_hung", Type: Time, Min: HungSeconds, Max: day, Change: AtOnce, Default: "never",
		Label: "If it hangs, restart it after", Hint: "Such as 2m. It needs the agent.",
	},
	{
		Name: "no_freeze", Type: Bool, Change: AtOnce, Default: "false", Row: "no freeze for backups",
		Label: "Don't freeze its file systems for backups and snapshots",
	},
	{Name: "no_backup", Type: List, Change: AtOnce, Default: "none", Row: "left out of backups"},
	{Name: "notes", Max: MaxNotes, Change: AtOnce, Default: "none", Label: "Notes"},
	{
		Name: "locked", Type: Bool, Change: AtOnce, Default: "false", Row: "locked",
		Label: "Lock it against deletion, rollback and replacement",
	},
	{Name: "uuid", Default: "random"},
	{Name: "slot", Type: Number, Max: Slots - 1, Default: "the first free one"},
	{Name: "cid", Type: Number, Min: 3, Max: 1<<32 - 2, Change: WhileOff, Default: "3 + slot"},
}
