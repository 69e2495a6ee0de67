// Package moving finds what keeps the system of another machine from starting as a virtual machine of Duet, or from having its network there, and
// says what helps.
//
// # Place
//
// hvd/boot asks it about a disk that was just copied to a VM, before its first start. Pure: files come by Files. Of ours it imports initrd.
//
// # What Duet's machine has
//
// Disks are virtio-blk, /dev/vda and so on, or SATA, /dev/sda and so on.
// The network card is virtio-net in slot 2 of the only PCI bus (hvd/board), and the firmware names no slots
// (the ACPI tables of hvd/boot). So systemd calls it by its place, enp0s2: see systemd.net-naming-scheme(7), ID_NET_NAME_PATH. Names by place came to
// virtio cards with systemd 227; RHEL 7 has 219, and calls it eth0. SUSE keeps eth0, too, unless net.ifnames=1 is given.
//
// # Files that people wrote
//
// Files may be missing, damaged, of any encoding and from Windows. What can't be understood gives no finding: a false alarm is worse than none.
package moving

import (
	"cmp"
	"slices"
)

// Files are the guest's, each where the running guest has it. Symbolic links are followed.
type Files interface {
	// ReadFile returns a regular file's content. A file that is missing, or has more than limit bytes, is an error.
	ReadFile(name string, limit int64) ([]byte, error)
	// Names returns what is in a directory, in any order; nil if there is none.
	Names(dir string) []string
}

// Guest is what will start.
type Guest struct {
	Files   Files  // of the root file system and /boot; nil if the root file system can't be read
	Kernel  string // its path, for people
	Version string // its directory in /lib/modules, if that is known
	Initrd  []byte // empty if there is none
	Args    string // all of the kernel's arguments
}

// Machine is what the VM's definition says.
type Machine struct {
	Name    string // the VM's, for commands; NAME if it is empty
	MAC     string // the network card's address
	Cmdline string // kernel arguments
	Disks   int    // how many there are
	// Firmware says that the guest's own boot loader starts it, so that Cmdline has no effect, and that the VM has a screen.
	Firmware bool
	// MoreMACs are the addresses of further network cards.
	MoreMACs []string
	// SATA says that its disks are on the AHCI controller, and OnlyVirtio that they can't be moved there.
	SATA, OnlyVirtio bool
}

// Effect is what a finding means for the guest.
type Effect string

// Effects, the worst first.
const (
	NoStart   Effect = "no-start"   // the guest stops while it starts
	NoNetwork Effect = "no-network" // it starts, and nobody reaches it
	SlowStart Effect = "slow-start" // it starts, after it has waited for something
	Hint      Effect = "hint"       // good to know
)

// Finding is one thing that was found.
type Finding struct {
	Reason Reason
	Effect Effect
	Text   string // what was found and what comes of it, for people: one line
	Cure   string // what helps, ending with a command where one does: one line
	// Mend has the fields of the VM's definition with the values that are the whole cure; nil if it takes more than that.
	Mend map[string]string

	set change // what duet vm set is to change; it is appended to Cure
}

// Find looks at a guest, and returns what was found, the worst first.
func Find(g Guest, m Machine) []Finding {
	s := newSystem(g)
	all := s.drivers(m)
	// If SATA is the cure, the other findings are about the guest as it will be then.
	m.SATA = m.SATA || slices.ContainsFunc(all, func(f Finding) bool { return f.Mend["disk_bus"] != "" })
	all = append(all, s.rootArgument(m)...)
	if g.Files == nil {
		all = append(all, Finding{
			Reason: RootUnseen, Effect: Hint,
			Text: "Duet can't read the guest's root file system, so it didn't look at /etc/fstab and the network's settings there",
			Cure: "If the guest starts without its network, look at the VM's console how the card is called (ip link): systemd calls it " + cardName,
		})
	} else {
		all = append(all, s.fileSystems(m)...)
		all = append(all, s.network(m)...)
		if !m.Firmware { // else it has its login on the screen
			all = append(all, s.login()...)
		}
	}
	order := []Effect{NoStart, NoNetwork, SlowStart, Hint}
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Compare(slices.Index(order, a.Effect), slices.Index(order, b.Effect))
	})
	return commands(all, m)
}
