package vmproc

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/trapset"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/cd"
	"github.com/duet-ft/duet/hvd/volume"
)

// hardware is what a guest keeps from its boot on, whatever the hosts could give it by now.
type hardware struct {
	shapes    []blk.Shape // of its disks
	sizes     []uint64    // of its disks at its boot, from version 7 on; nil: it boots now
	processor *vcpu.Processor
	offloads  bool // and all else of machine.WireSpeed
	complete  bool // it has all of machine.CompletePC
	pvpanic   bool // and of machine.PanicReports
	// processors are those of a guest that takes checkpoints; nil: it runs in lockstep.
	processors *smp.Processors
}

// hardware is that of a guest that starts now: the newest that the partner can run, too.
func (p *Process) hardware(ctx context.Context, def volume.Definition) (hardware, error) {
	processor, err := p.processor(def)
	if err != nil {
		return hardware{}, err
	}
	partner := p.outside().Partner
	if def.NamesBus() { // no older host reads the definition
		partner.Machine = max(partner.Machine, machine.PanicReports)
	}
	common := smp.Common(p.leaves, partner.Features)
	hw := hardware{shapes: p.shapes(ctx), processor: processor, offloads: true, pvpanic: partner.Machine >= machine.PanicReports}
	hw.shapes = withDrive(p, p.drive(hw.pvpanic), hw.shapes, blk.Shape{})
	if hw.complete = partner.Machine >= machine.CompletePC; hw.complete {
		processor.Complete(common)
	}
	if def.Checkpoints() {
		hw.processors = &smp.Processors{Count: def.Processors(), Leaves: smp.Leaves(processor, common)}
	}
	return hw, nil
}

// hardwareOf is that of a guest whose state arrives.
func hardwareOf(b wire.SeedBegin) hardware {
	var shapes []blk.Shape
	for _, s := range b.Shapes {
		shapes = append(shapes, blk.Shape(s))
	}
	processors, _ := processorsOf(b) // unfit has checked them
	version := b.Host.Machine
	var sizes []uint64
	if version >= machine.PanicReports {
		sizes = b.Sectors
	}
	return hardware{
		shapes: shapes, sizes: sizes, processor: processorOf(b), processors: processors,
		offloads: version >= machine.WireSpeed, complete: version >= machine.CompletePC, pvpanic: version >= machine.PanicReports,
	}
}

// computer is what SMBIOS tells a guest, or nil before machine.CompletePC. Both hosts make the same.
func (p *Process) computer(hw hardware, def volume.Definition) *boot.Computer {
	if !hw.complete {
		return nil
	}
	leaves := hw.processor.Leaves(p.leaves)
	if hw.processors != nil {
		leaves = hw.processors.Leaves
	}
	id, _ := volume.ParseGUID(def.UUID) // the volume has checked it
	c := &boot.Computer{
		UUID: id, RAM: uint64(def.MemoryMiB) << 20, CPUs: def.Processors(),
		CPUMaker: smp.FeaturesOf(leaves).Maker, CPUName: hw.processor.Name,
	}
	for _, l := range leaves {
		if l.Function == 1 {
			c.CPUID = uint64(l.EDX)<<32 | uint64(l.EAX)
		}
	}
	return c
}

// newGuest makes a machine with that memory, or with empty memory for nil. def is the newest
// definition that is known, with the hardware of the process' own.
func (p *Process) newGuest(memory *mem.Memory, hw hardware, def volume.Definition) (*guest, error) {
	cfg, err := p.board(hw, def)
	if err != nil {
		return nil, err
	}
	made := machine.Config{
		MemoryBytes: uint64(def.MemoryMiB) << 20, FlashBytes: p.flashBytes(), Memory: memory, Board: cfg, Traps: trapset.Initial,
		Processor: hw.processor,
	}
	if memory == nil {
		u, _ := p.warden.Usage() // then it isn't known
		if err := room(made.MemoryBytes+made.FlashBytes, u.FreeBytes); err != nil {
			return nil, err
		}
	}
	limitHeap(made.MemoryBytes)
	g := &guest{made: made}
	if err := p.newPlacedMachine(g, hw.processors); err != nil {
		return nil, err
	}
	g.board().OnUnknownMSR(func(index uint32) {
		p.say(fmt.Sprintf("the guest has tried MSR %#x, which its processor lacks; systems probe for some", index))
	})
	p.stations.reset()
	p.tellUnlocked(p.surround(g))
	return g, nil
}

// flashBytes is the size of the machine's flash chip.
func (p *Process) flashBytes() uint64 {
	return map[string]uint64{volume.BootFirmware: boot.FlashBytes, volume.BootBIOS: boot.BIOSFlashBytes}[p.def.Boot]
}

// board says which devices the machine has.
func (p *Process) board(hw hardware, def volume.Definition) (board.Config, error) {
	cfg := board.Config{CID: uint64(def.CID), Wall: time.Now(), Offloads: hw.offloads, Indirect: hw.complete, PVPanic: hw.pvpanic}
	if hw.processors != nil {
		cfg.CPUs = hw.processors.Count
	}
	cards := cardsOf(def)
	if cfg.MAC = cards[0].MAC; def.NewerHardware() || cfg.CPUs > 0 {
		cfg.NICs = cards
	}
	drive := p.drive(hw.pvpanic)
	for i, d := range withDrive(p, drive, p.disks, nil) {
		disk := board.Disk{ReadOnly: true, Serial: seedName, SATA: def.DiskBus == volume.BusSATA}
		switch {
		case i != drive:
			disk.Sectors = d.Sectors()
		case i < len(hw.sizes): // the firmware's files depend on whether it booted with a disc
			disk.Sectors = hw.sizes[i]
		default:
			disk.Sectors = uint64(discOf(p.share).Blocks) * cd.BlockSize / blk.SectorSize
		}
		if i == drive && def.CD == "" {
			_, disk.Serial = def.Drive()
			disk.CD = true
		}
		if i < len(def.Disks) {
			name := def.Disks[i].Name
			disk.Serial, disk.CD, disk.ReadOnly = name[:min(20, len(name))], name == def.CD, name == def.CD
			disk.Native4K = def.Disks[i].SectorBytes == volume.LargeSectors
			disk.SATA = def.Bus(name) == volume.BusSATA
		}
		if i < len(hw.shapes) {
			disk.Shape = hw.shapes[i]
		}
		cfg.Disks = append(cfg.Disks, disk)
	}
	if !def.OwnLoader() {
		cfg.Screen = hw.offloads
		return cfg, nil
	}
	id, err := volume.ParseGUID(def.UUID)
	if err != nil {
		return cfg, err
	}
	files := boot.FirmwareFilesFor
	if cfg.BIOS = def.Boot == volume.BootBIOS; cfg.BIOS {
		files = boot.BIOSFiles
	}
	cfg.Firmware = files(max(1, cfg.CPUs), uint64(def.MemoryMiB)<<20, id, cfg.Disks)
	boot.DescribeBoard(cfg)
	if c := p.computer(hw, def); c != nil {
		c.Describe(cfg.Firmware)
	}
	cfg.Untouched = def.Kernel == volume.KernelUntouched
	_, err = rand.Read(cfg.Seed[:])
	return cfg, err
}

// cardsOf are the network cards of a definition, which the volume has checked.
func cardsOf(def volume.Definition) (cards []board.NIC) {
	for _, n := range def.NICs() {
		c := board.NIC{VLAN: uint16(n.VLAN), MTU: uint16(n.MTU)}
		mac, _ := net.ParseMAC(n.MAC)
		copy(c.MAC[:], mac)
		cards = append(cards, c)
	}
	return cards
}
