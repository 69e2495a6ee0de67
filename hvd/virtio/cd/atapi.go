package cd

import "github.com/duet-ft/duet/hvd/virtio/blk"

// ATAPI is the drive alone, for a SATA controller. That returns no sense data with a command, so the
// drive keeps it for REQUEST SENSE. The exported fields are its state.
type ATAPI struct {
	Drive drive
	Sense sense `json:",omitzero"` // of the last command
}

// Result is what a command leads to: a failure, data, blocks to read, or just success.
type Result struct {
	SenseKey      uint8 // 0 unless it has failed
	Data          []byte
	First, Blocks uint32
}

// NewATAPI returns a drive with a disc as that of New.
func NewATAPI(cfg blk.Config) (ATAPI, error) {
	v, err := newDrive(cfg)
	v.onSATA = true
	return ATAPI{Drive: v}, err
}

// Execute carries out a SCSI command, but for reading the disc.
func (a *ATAPI) Execute(command [16]byte) Result {
	var o outcome
	if command[0] == opRequestSense && a.Sense != (sense{}) {
		o = give(a.Sense.data(), int(command[4]))
	} else {
		o = a.Drive.execute(command)
	}
	a.Sense = o.sense
	return Result{o.sense.Key, o.data, o.first, o.count}
}

// ReadFailed notes that the blocks of the last command couldn't be read, and returns the sense key.
func (a *ATAPI) ReadFailed() uint8 {
	a.Sense = senseFailed
	return a.Sense.Key
}

// Reset unlocks the tray, and forgets the last command.
func (a *ATAPI) Reset() {
	a.Drive.reset(sense{})
	a.Sense = sense{}
}

// Validate checks a restored state.
func (a *ATAPI) Validate() error { return a.Drive.validate() }
