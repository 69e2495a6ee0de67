// Package board is the mainboard of a virtual machine: the devices of
// hvd/chipset and hvd/virtio wired together, as pure code.
//
// # Place
//
// The loop that runs the virtual CPU (hvd/machine) gives it the guest's
// accesses, guest time and the world's inputs, and takes effects and interrupts
// from it. Of ours it imports hvd/chipset, hvd/virtio and hvd/mem. A secondary
// that makes the same calls in the same order gets the same state, memory,
// effects and interrupts.
//
// # The machine that the guest sees
//
//	memory  fe000000h + slot*4000h  BAR0 of a virtio function, by the firmware
//	        fee00000h               local APIC
//	ports   20h 21h a0h a1h 4d0h 4d1h  PIC    40h-43h 61h  PIT
//	        70h 71h  RTC            3f8h-3ffh  UART       64h  reset pulse only
//	        600h-605h 608h  ACPI PM1a and timer    cf8h-cffh  PCI, cf9h  reset
//	        505h  pvpanic, from version 7 on
//	        c000h + slot*40h        BAR1 of a virtio function, by the firmware
//	slots   0  host bridge   2  net   3  vsock   4..19  disks   22..28  further network cards
//	        29  agent port, from version 5 on   30  AHCI, with a SATA disk; its BAR5 is where a BAR0 would be
//	IRQs    0  PIT   4  UART   8  RTC (version 5)   9  ACPI   5 10 11  PCI pins (without MSI-X)
//
// A machine with firmware has more (pc.go):
//
//	memory  fec00000h  I/O APIC     below 4 GiB  flash chip     the display's picture is wherever the firmware puts it
//	ports   60h 64h  keyboard and mouse    510h 511h 514h 518h  files for the firmware
//	slots   1  ISA bridge   20  random numbers   21  tablet
//	IRQs    1  keyboard   12  mouse; the I/O APIC has the PIT at pin 2, and PCI at 16 to 23
//
// With a BIOS (bios.go), PCI has IRQs 10 and 11, and the flash chip has no variables. Such a
// machine, and one with Config.Screen, has text at B8000h, with the ports 3d4h 3d5h 3dah; the
// latter also has the keyboard.
//
// Without firmware of its own, the firmware's work is done: BARs are assigned and decoded, pins of PCI are
// level-triggered, the PIC reaches the CPU through LINT0 (virtual wire mode).
//
// # Time and interrupts
//
// Advance sets guest time; devices do nothing between two calls. Deadline is
// when one next has something to do by itself. Pending says that an interrupt
// may be injected, as far as PIC and APIC see it; Ack takes it. TakeEOI and OfferEOI
// are for guests that end interrupts without an exit.
package board

import (
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/internal/agentport"
	"github.com/duet-ft/duet/hvd/internal/ahci"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/vsock"
)

// MaxDisks is how many disks a machine can have.
const MaxDisks = 16

const (
	slotNet   = 2
	slotVsock = 3
	slotDisk  = 4

	memBase = 0xfe000000
	ioBase  = 0xc000

	irqPIT  = 0
	irqUART = 4
	irqRTC  = 8
	irqACPI = 9
)

// pciIRQs are the interrupts that the pins of the slots share.
var pciIRQs = [3]int{5, 10, 11}

// Disk is what the guest sees of a virtual disk.
type Disk struct {
	Sectors  uint64 // of 512 bytes
	ReadOnly bool
	Serial   string // at most 20 bytes
	// Shape is how the disk wants to be used: of machines from version 2 on.
	Shape blk.Shape `json:",omitzero"`
	// CD has the guest see a CD in a drive on a SCSI controller of its own: of machines with firmware.
	// From version 7 on, Sectors is 0 for a drive that is empty at the start.
	CD bool `json:",omitempty"`
	// Native4K gives a disk logical blocks of 4096 bytes: from version 5 on.
	Native4K bool `json:",omitempty"`
	// SATA puts the disk or CD on the AHCI controller, where it can't grow: from version 7 on.
	SATA bool `json:",omitempty"`
}

// Config is what a machine has. It isn't part of the state: a board can only
// be restored into one of the same configuration.
type Config struct {
	Disks   []Disk
	MAC     [6]byte
	CID     uint64    // of vsock, at least 3
	Wall    time.Time // wall clock at guest time 0, for the RTC
	NoNet   bool
	NoVsock bool
	// NICs are the network cards of a machine from version 3 on. Without any, there is one of the first versions, with MAC.
	NICs []NIC `json:",omitzero"`
	// Offloads stands for version 5: the cards offer checksum and segmentation offload, there is an
	// agent port, the RTC interrupts, and each processor has chipset.MSRs.
	Offloads bool `json:",omitempty"`
	// Indirect stands for version 6, and needs Offloads: the virtio devices take indirect descriptors.
	Indirect bool `json:",omitempty"`
	// PVPanic stands for version 7, and needs Indirect: the guest can report a panic. A processor in
	// lockstep also has a chipset.APICLink, and AMD's performance counters, which stay at zero.
	PVPanic bool `json:",omitempty"`
	// CPUs is the number of processors of a machine that takes checkpoints, and 0 in lockstep: see
	// concurrent.go. Such a machine always has the I/O APIC.
	CPUs int `json:",omitempty"`
	// Firmware are the files that the machine's firmware asks for; nil: the host loads the guest's kernel. hvd/boot makes them.
	Firmware []chipset.FirmwareFile `json:",omitzero"`
	// BIOS says that the firmware is SeaBIOS, not UEFI: from version 5 on.
	BIOS bool `json:",omitempty"`
	// Screen gives a machine without firmware a text screen and a keyboard: from version 5 on.
	Screen bool `json:",omitempty"`
	// The next two are how a machine with firmware begins, and a restored state has its own. Seed is the key of its random numbers.
	Seed      [32]byte `json:"-"`
	Untouched bool     `json:"-"` // see Kernel
}

// Board is a machine's devices. It isn't safe for concurrent use.
type Board struct {
	cfg Config
	mem *mem.Memory
	d   *devices

	reportMSR func(index uint32)
	unknown   []uint32 // MSRs that were reported; no state
}

// devices are the parts of a board; callbacks point here, so that Restore can
// swap them all at once.
type devices struct {
	now     uint64
	pins    uint32 // slots that drive their interrupt pin
	effects []Effect

	pic  *chipset.PIC
	pit  *chipset.PIT
	apic *chipset.APIC
	uart *chipset.UART
	rtc  *chipset.RTC
	pm   *chipset.PM
	pci  *chipset.PCI
	pc   *pc            // nil: the machine has no firmware
	bios bool           // see Config
	ps2  *chipset.I8042 // nil: it has no screen
	crtc *chipset.CRTC  // nil: it has no text at B8000h

	msrs []chipset.MSRs // one for each processor; nil before version 5

	panic *chipset.Panic    // nil before version 7
	link  *chipset.APICLink // nil before version 7, and in a concurrent board

	ioapic     *chipset.IOAPIC // or nil
	concurrent bool            // see Config.CPUs; apic stays as reset has left it
	messages   []chipset.Message

	picture Picture // as the firmware has set the display up

	drives []drive          // one for each of Config.Disks
	disks  []answerer       // those of them that are no CD
	sata   *ahci.Controller // or nil
	cards  []card
	vsock  *vsock.Device     // nil: none
	agent  *agentport.Device // or nil

	indirect  bool                // see Config
	functions []*virtio.Transport // all virtio functions
}

// New returns a machine as its firmware leaves it, at guest time 0, with m as
// its memory.
func New(cfg Config, m *mem.Memory) (*Board, error) {
	cfg.Disks = append([]Disk(nil), cfg.Disks...)
	d, err := newDevices(cfg, m)
	if err != nil {
		return nil, err
	}
	return &Board{cfg: cfg, mem: m, d: d}, nil
}

func newDevices(cfg Config, m *mem.Memory) (*devices, error) {
	if len(cfg.Disks) > MaxDisks {
		return nil, fmt.Errorf("%d disks: a machine has at most %d", len(cfg.Disks), MaxDisks)
	}
	level := uint16(1 << irqACPI)
	for _, irq := range pciIRQs {
		level |= 1 << irq
	}
	d := &devices{
		pic: chipset.NewPIC(level), pit: chipset.NewPIT(), apic: chipset.NewAPIC(),
		uart: chipset.NewUART(uint64(cfg.Wall.UnixNano())), rtc: chipset.NewRTC(cfg.Wall), pm: chipset.NewPM(), pci: chipset.NewPCI(),
	}
	if d.concurrent = cfg.CPUs > 0; d.concurrent || cfg.Firmware != nil {
		d.ioapic = chipset.NewIOAPIC(d.msi)
		d.apic.OnLevelEOI(d.ioapic.EOI)
	}
	d.bios, d.indirect = cfg.BIOS, cfg.Indirect
	if cfg.Firmware != nil || cfg.Screen {
		d.ps2 = chipset.NewI8042(d.setIRQ)
	}
	if cfg.BIOS || cfg.Screen {
		d.crtc = &chipset.CRTC{}
	}
	if cfg.Firmware != nil {
		if err := d.attachPC(cfg, m); err != nil {
			return nil, err
		}
	}
	if err := d.attachNICs(cfg, m); err != nil {
		return nil, err
	}
	if !cfg.NoVsock {
		var err error
		d.vsock, err = vsock.New(cfg.CID, d.spec(slotVsock), d.bus(m, slotVsock), func(pkt []byte) {
			d.effects = append(d.effects, Effect{Kind: Vsock, Data: pkt})
		})
		if err != nil {
			return nil, err
		}
		d.attach(slotVsock, &d.vsock.Transport)
	}
	if err := d.attachDrives(cfg, m); err != nil {
		return nil, err
	}
	if cfg.Offloads {
		d.attachAgentPort(m)
	}
	if cfg.Offloads || d.concurrent {
		d.rtc.EnableInterrupts()
		d.attachMSRs(cfg)
	}
	if cfg.PVPanic {
		d.panic = &chipset.Panic{}
	}
	if cfg.PVPanic && !d.concurrent {
		d.link = &chipset.APICLink{}
	}
	return d, nil
}

// spec is a slot's part of a function's description.
func (d *devices) spec(slot int) virtio.Spec {
	return virtio.Spec{
		IRQ: uint8(d.slotIRQ(slot)), WideIO: d.bios, Indirect: d.indirect,
		Mem: memBase + uint32(slot)*virtio.MemSize,
		IO:  ioBase + uint16(slot)*virtio.IOSize,
	}
}

func (d *devices) slotIRQ(slot int) int {
	if d.bios {
		return BIOSSlotIRQ(slot)
	}
	return SlotIRQ(slot)
}

// bus wires a slot's interrupts.
func (d *devices) bus(m *mem.Memory, slot int) virtio.Bus {
	return virtio.Bus{Mem: m, MSI: d.msi, Fence: d.fence(), INTx: func(high bool) {
		if high {
			d.pins |= 1 << slot
		} else {
			d.pins &^= 1 << slot
		}
		if irq, high := d.slotIRQ(slot), d.driven(slot, d.slotIRQ); d.bios {
			d.setIRQ(irq, high) // its MP table has the same number at the I/O APIC
		} else {
			d.pic.Set(irq, high)
		}
		if d.ioapic != nil {
			d.ioapic.Set(SlotPin(slot), d.driven(slot, SlotPin))
		}
	}}
}

// driven says whether a slot drives its pin, or another one that shares a line with it.
func (d *devices) driven(slot int, line func(slot int) int) bool {
	for s := range chipset.PCISlots {
		if d.pins>>s&1 == 1 && line(s) == line(slot) {
			return true
		}
	}
	return false
}

func (d *devices) attach(slot int, t *virtio.Transport) {
	d.pci.Attach(slot, t)
	d.functions = append(d.functions, t)
}

// Faults says which devices rest because the guest's driver broke a rule, and
// which rule, one line each.
func (b *Board) Faults() []string {
	var out []string
	for _, p := range b.d.parts() {
		if p.transport != nil && p.transport.Fault != "" {
			out = append(out, p.name+": "+p.transport.Fault)
		}
	}
	return out
}
