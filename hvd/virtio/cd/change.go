package cd

import "errors"

// Disc is what the host puts into a drive. The zero value is no disc.
type Disc struct {
	ID     uint32 // up to MaxDiscID; requests name their disc by it
	Blocks uint32
}

const (
	// MaxDiscID is the highest ID of a Disc. It is also a mask.
	MaxDiscID = 1<<(63-discShift) - 1
	// discShift is how many bits the sectors of the largest disc take.
	discShift = 34
)

// Locate splits the sector of a request into a Disc's ID and the sector on that disc. So a request
// that is served late, again, or on another host still reads the disc that it was made for. The ID
// is 0 for a disk, and for a disc that can't be changed.
func Locate(sector uint64) (id uint32, on uint64) {
	return uint32(sector >> discShift), sector & (1<<discShift - 1)
}

// Word packs a disc for the log.
func (d Disc) Word() uint64 { return uint64(d.ID)<<32 | uint64(d.Blocks) }

// DiscOf is the inverse of Word.
func DiscOf(word uint64) Disc { return Disc{ID: uint32(word >> 32), Blocks: uint32(word)} }

func (d Disc) check() error {
	if d.ID > MaxDiscID || (d.ID == 0) != (d.Blocks == 0) {
		return errors.New("impossible disc")
	}
	return nil
}

// Medium is the disc that the host has last put into a drive.
type Medium struct {
	Disc
	// Changes counts the calls of Insert. While it is 0, the drive has the disc that it was made with.
	Changes uint32
}

// size is the number of blocks of the disc, or 0 without one.
func (v *drive) size() uint32 {
	if v.Medium.Changes > 0 {
		return v.Medium.Blocks
	}
	return v.blocks
}

// absent is why there is no disc to read, or the zero value if there is one.
func (v *drive) absent() sense {
	switch {
	case v.Open:
		return senseNoDisc
	case v.size() == 0:
		return senseEmpty
	}
	return sense{}
}

// sector is where requests find a block of the disc.
func (v *drive) sector(block uint32) uint64 {
	return uint64(v.Medium.ID)<<discShift | uint64(block)*sectorsPerBlock
}

// reads reports whether a request can be for count sectors from first on. A cancelled one may be
// for an earlier disc.
func (v *drive) reads(first, count uint64, cancelled bool) bool {
	id, on := Locate(first)
	if id != v.Medium.ID {
		return cancelled && id != 0 && id <= MaxDiscID
	}
	sectors := uint64(v.size()) * sectorsPerBlock
	return on <= sectors && count <= sectors-on
}

// insert overrides the guest's lock, and closes the tray. It returns what unfinished reads fail with.
func (v *drive) insert(d Disc) (sense, error) {
	if err := d.check(); err != nil {
		return sense{}, err
	}
	v.Medium = Medium{d, v.Medium.Changes + 1}
	v.Open, v.Locked = false, false
	switch {
	case v.Medium.Changes == 1:
	case d.Blocks == 0:
		v.Event = eventRemoved
		if v.Attention == senseNewDisc {
			v.Attention = sense{}
		}
	default:
		v.Event, v.Attention = eventNewDisc, senseNewDisc
		return senseNewDisc, nil
	}
	return senseEmpty, nil
}

// Insert replaces the disc, also if the guest has locked the tray. Unfinished reads fail. The first
// call sets the disc that the guest starts with, and isn't reported to it.
func (d *Device) Insert(disc Disc) error {
	failure, err := d.Drive.insert(disc)
	if err != nil {
		return err
	}
	for len(d.Reads) > 0 {
		d.end(0, responseOK, failure, 0)
	}
	d.proceed()
	return nil
}

// Medium returns what Insert has last put in.
func (d *Device) Medium() Medium { return d.Drive.Medium }

// Insert is Device.Insert. If reading, the caller fails its command with the sense key.
func (a *ATAPI) Insert(disc Disc, reading bool) (senseKey uint8, err error) {
	failure, err := a.Drive.insert(disc)
	if err == nil && reading {
		a.Sense = failure
	}
	return failure.Key, err
}

// Medium returns what Insert has last put in.
func (a *ATAPI) Medium() Medium { return a.Drive.Medium }

// Sector is where requests find a block of the disc.
func (a *ATAPI) Sector(block uint32) uint64 { return a.Drive.sector(block) }

// Reads reports whether a request, cancelled or not, can be for count sectors from first on.
func (a *ATAPI) Reads(first, count uint64, cancelled bool) bool {
	return a.Drive.reads(first, count, cancelled)
}
