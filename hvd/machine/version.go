package machine

import (
	"fmt"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// Version is the newest version of the machine that a guest runs on, of what a state
// transfer of it holds, and of what two hosts must do alike to run it in lockstep.
// This build runs all versions from Oldest on. A guest keeps the one that it was started
// with, also in a recording, and runs wherever that is known.
//
//	1  what the first releases have
//	2  disks tell how they want to be used, and may take discards (blk.Shape)
//	3  may have several network cards in VLANs, and firmware with the rest of a PC: I/O APIC, screen, keyboard, pointer, CD (hvd/board)
//	4  has a vcpu.Processor, with fast strings and maybe AVX2; its digests leave out what is undefined in segment registers
//	5  has network offloads, a port for qemu-guest-agent, sweepRate, promises (hvd/lockstep) and long
//	   epochs (hvd/writecache); an RTC that interrupts, CR8, machine check, MTRRs and the clocks'
//	   rates in CPUID; a BIOS, or a screen for direct boot; or, in place of lockstep, it has up
//	   to 8 processors and takes checkpoints (hvd/internal/smp)
//	6  has indirect descriptors, a full SMBIOS, and maybe an RTC in local time; its processor has a
//	   name, a consistent topology, and tells its immunities
//	7  has pvpanic; with checkpoints, Hyper-V's crash MSRs; in lockstep, an APIC that can be disabled
//	   and can send its processor an NMI, and AMD's performance counters; disks may be on SATA;
//	   with firmware there is always a CD drive, whose disc can be changed
//
// It grows when an older build could not go on with a guest of this one: a device that
// a guest sees differently, another field in Snapshot, another thing that makes an
// exit. testdata has what can be written down of each version, so that
// nobody changes one unawares. Guests get the new one only where the partner runs it, too
// (hvd/hostcfg.Abilities). A release that raises Oldest, or event.Version, asks users
// to shut their guests down for the update.
const (
	Version = 7
	Oldest  = 1
)

// Kind names what two builds must have in common for guests to move between them
// while a pair is updated host by host.
func Kind() string { return fmt.Sprintf("%d.%d", Oldest, event.Version) }

// Runs says whether this build runs a version.
func Runs(version int) bool { return Oldest <= version && version <= Version }

const (
	// ShapedDisks is the first version whose disks have a blk.Shape.
	ShapedDisks = 2
	// OwnFirmware is the first version with firmware.
	OwnFirmware = 3
	// WholeProcessor is the first version with a vcpu.Processor.
	WholeProcessor = 4
	// WireSpeed is the first version with board.Config.Offloads, which stands for all that it adds.
	WireSpeed = 5
	// CompletePC is the first version with board.Config.Indirect, which stands for all that it adds.
	CompletePC = 6
	// PanicReports is the first version with board.Config.PVPanic, which stands for all that it adds.
	PanicReports = 7
)

// Version is that of the machine which the configuration describes.
func (c Config) Version() int {
	if c.Board.PVPanic {
		return PanicReports
	}
	if c.Board.Indirect {
		return CompletePC
	}
	if c.Board.Offloads {
		return WireSpeed
	}
	if c.Processor != nil {
		return WholeProcessor
	}
	if c.FlashBytes > 0 || c.Board.Firmware != nil || c.Board.NICs != nil {
		return OwnFirmware
	}
	for _, d := range c.Board.Disks {
		if d.Shape != (blk.Shape{}) {
			return ShapedDisks
		}
	}
	return Oldest
}
