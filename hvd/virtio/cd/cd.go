// Package cd is a CD and DVD drive with a disc in it: a virtio SCSI controller (VIRTIO 1.2 section 5.6) whose only logical unit, 0 of target 0,
// knows the reading part of MMC. Firmware boots installers from it, and they find their packages there.
//
// # Place
//
// hvd/board treats it as a disk that only reads: the disc's blocks come out as blk.Requests, and their completions, in any order, go in by
// Complete. Of ours it imports hvd/virtio and hvd/virtio/blk. It is pure. hvd/internal/ahci has the same drive, as ATAPI.
//
// # A command's life
//
// All commands but reads are answered at the exit that made them, from the disc's size alone. A read waits in Reads and goes out in pieces:
//
//	guest notifies -> Reads -> pieces in flight (Requests out) -> Complete -> used ring, after the last piece
//	                              |  a piece fails, the guest aborts the command or resets the device
//	                              v
//	                           cancelled -> Complete -> forgotten
//
// No command is left in the queue for want of room, so that task management finds each one that the guest has made.
//
// # The disc
//
// It has one session with one data track, and is a DVD-ROM if it doesn't fit on a CD. The guest can open the tray and close it again; the disc
// stays in it. The host can change or remove it: see Insert.
// There is no audio, no hot plug, and nothing is sent by the event queue.
package cd

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// BlockSize is the unit of a disc, in bytes.
const BlockSize = 2048

// MaxInFlight is how many Requests are in flight at most, cancelled ones included. Each has at most blk.MaxPiece bytes.
const MaxInFlight = 16

const (
	deviceID = 8
	class    = 0x010000 // mass storage, SCSI

	controlQueue = 0
	requestQueue = 2
	queues       = 3

	sectorsPerBlock = BlockSize / blk.SectorSize
	serialMax       = 20 // as a disk's
	segMax          = 126
	// transferMax is the most data of one command, in bytes. edk2's VirtioScsiDxe uses half of what it is told, and that is to hold the
	// longest READ (10): it would learn of a lower limit by a failure at each read.
	transferMax = 256 << 20
	// fieldMax bounds the sizes of sense data and command that a driver may choose. SCSI has none as long.
	fieldMax = 1024
	chainMax = transferMax + requestHeader + responseHeader + 2*fieldMax
)

// Offsets in struct virtio_scsi_config (section 5.6.4), and what two of its fields are after a reset.
const (
	cfgQueues     = 0
	cfgSegMax     = 4
	cfgMaxSectors = 8
	cfgPerLUN     = 12
	cfgEventSize  = 16
	cfgSenseSize  = 20
	cfgCDBSize    = 24
	cfgMaxTarget  = 30
	cfgMaxLUN     = 32
	cfgSize       = 36

	defaultSenseSize = 96
	defaultCDBSize   = 32
)

var le, be = binary.LittleEndian, binary.BigEndian

// Device is the controller with its drive. The exported fields are its state.
type Device struct {
	Transport virtio.Transport
	SenseSize uint32 // bytes for sense data in a response, as the driver wants it
	CDBSize   uint32 // bytes for the command in a request
	Drive     drive
	NextID    uint64
	Begun     uint64  // how many reads there were
	Reads     []read  `json:",omitempty"` // that the guest waits for, oldest first
	InFlight  []piece `json:",omitempty"` // in order of their IDs

	out func(blk.Request)
}

// New returns a drive whose disc is the disk that cfg describes, up to its last whole block. It is never written, whatever cfg.ReadOnly says, and
// cfg.Shape isn't looked at. spec names its place on the bus; out takes the requests, which are reads of whole blocks, in sectors of 512 bytes.
//
// It is an error if the disc has no block or more than SCSI's 32 bits count, or if the serial is longer than a disk's.
func New(cfg blk.Config, spec virtio.Spec, bus virtio.Bus, out func(blk.Request)) (*Device, error) {
	v, err := newDrive(cfg)
	if err != nil {
		return nil, err
	}
	d := &Device{SenseSize: defaultSenseSize, CDBSize: defaultCDBSize, Drive: v, out: out}
	spec.DeviceID, spec.Class, spec.Queues, spec.Quiet, spec.Features = deviceID, class, queues, 0, 0
	spec.Config = make([]byte, cfgSize)
	le.PutUint32(spec.Config[cfgQueues:], 1)
	le.PutUint32(spec.Config[cfgSegMax:], segMax)
	le.PutUint32(spec.Config[cfgMaxSectors:], transferMax/blk.SectorSize)
	le.PutUint32(spec.Config[cfgPerLUN:], MaxInFlight)
	le.PutUint32(spec.Config[cfgEventSize:], 16)
	// These are the highest numbers to scan. Windows's vioscsi takes them for counts, and would find nothing with 0.
	le.PutUint16(spec.Config[cfgMaxTarget:], 1)
	le.PutUint32(spec.Config[cfgMaxLUN:], 1)
	d.Transport.Init(spec, bus, d)
	return d, nil
}

func newDrive(cfg blk.Config) (drive, error) {
	blocks := cfg.Sectors / sectorsPerBlock
	if blocks == 0 || blocks >= math.MaxUint32 {
		return drive{}, fmt.Errorf("CD of %d sectors: it needs %d bytes at least, and less than 8 TiB", cfg.Sectors, BlockSize)
	}
	if len(cfg.Serial) > serialMax {
		return drive{}, fmt.Errorf("CD serial %q is longer than %d bytes", cfg.Serial, serialMax)
	}
	return drive{blocks: uint32(blocks), serial: cfg.Serial}, nil
}

// Ejected says that the guest has opened the tray, as installers do when they are done. A reset of the controller doesn't close it.
func (d *Device) Ejected() bool { return d.Drive.Open }

// ReadConfig implements virtio.ConfigReader.
func (d *Device) ReadConfig(config []byte) {
	le.PutUint32(config[cfgSenseSize:], d.SenseSize)
	le.PutUint32(config[cfgCDBSize:], d.CDBSize)
}

// WriteConfig implements virtio.ConfigWriter: a driver may write the two sizes, and nothing else.
func (d *Device) WriteConfig(off int, p []byte) {
	config := make([]byte, cfgSize)
	d.ReadConfig(config)
	copy(config[off:], p)
	d.SenseSize, d.CDBSize = le.Uint32(config[cfgSenseSize:]), le.Uint32(config[cfgCDBSize:])
}

// Notify implements virtio.Handler: it takes new commands, and requests of task management.
func (d *Device) Notify(q int) {
	if q != requestQueue && q != controlQueue {
		return
	}
	d.take(requestQueue, d.command) // in any case: task management may be about a command that wasn't notified yet
	if q == controlQueue {
		d.take(controlQueue, d.control)
	}
	d.proceed()
}

// take gives the chains of a queue to serve. It stops after a whole queue: answers that land in a ring could make ever more.
func (d *Device) take(q int, serve func(virtio.Chain) error) {
	t := &d.Transport
	for range virtio.MaxQueueSize {
		c, ok := t.Next(q, chainMax)
		if !ok {
			break
		}
		if err := serve(c); err != nil {
			t.Break(err)
		}
	}
	t.Looked(q)
}

// proceed hands out what there is room for, and interrupts for what was answered: for aborted commands first, then for what aborted them.
func (d *Device) proceed() {
	d.handOut()
	d.Transport.Signal(requestQueue)
	d.Transport.Signal(controlQueue)
}

// Reset implements virtio.Handler: it cancels what is in flight, and unlocks the tray.
func (d *Device) Reset() {
	for i := range d.InFlight {
		d.InFlight[i].Of = cancelled
	}
	d.Reads = nil
	d.SenseSize, d.CDBSize = defaultSenseSize, defaultCDBSize
	d.Drive.reset(sense{})
}

// Validate checks a restored state.
func (d *Device) Validate() error {
	if err := d.Transport.Validate(); err != nil {
		return err
	}
	if len(d.InFlight) > MaxInFlight || len(d.Reads) > virtio.MaxQueueSize {
		return errors.New("CD: more reads than possible")
	}
	if err := d.Drive.validate(); err != nil {
		return fmt.Errorf("CD: %w", err)
	}
	before := uint64(0)
	for i := range d.Reads {
		r := &d.Reads[i]
		if err := r.validate(d, before); err != nil {
			return fmt.Errorf("CD: read %d: %w", r.Name, err)
		}
		before = r.Name
	}
	for i := range d.InFlight {
		p := &d.InFlight[i]
		if err := p.validate(d); err != nil {
			return fmt.Errorf("CD request %d in flight: %w", p.ID, err)
		}
		if i > 0 && p.ID <= d.InFlight[i-1].ID {
			return errors.New("CD: requests in flight aren't in order")
		}
	}
	return nil
}
