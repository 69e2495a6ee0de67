package moving

// Reason says for programs what was found.
type Reason string

// What an imported disk lacks, or expects of its old machine. The answer to an import has these in "findings".
const (
	InitrdDamaged  Reason = "initrd-damaged"  // the initrd can't be unpacked
	DiskDriver     Reason = "disk-driver"     // no driver for the VM's disks
	RootName       Reason = "root-name"       // root= names a missing disk
	MountName      Reason = "mount-name"      // so does fstab or crypttab
	SwapName       Reason = "swap-name"       // so does swap or resume=
	LVMDevices     Reason = "lvm-devices"     // LVM expects the old disks
	NetworkDriver  Reason = "network-driver"  // no driver for the VM's NIC
	NetworkName    Reason = "network-name"    // set up for another NIC name
	NetworkAddress Reason = "network-address" // set up for another MAC address
	ConsoleLogin   Reason = "console-login"   // no login on the console
	RootUnseen     Reason = "root-unseen"     // the root file system is unreadable
)
