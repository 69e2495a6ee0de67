package diskimage

import (
	"errors"
	"io"
)

// Put receives n bytes that belong at a byte of a disk: data, which is valid only during the call,
// or zeros if data is nil. at and n are multiples of 512, and n is at most 256 KiB.
type Put func(at, n int64, data []byte) error

// Layered is an image that is cheap to read only out of order. Within a process it takes the place
// of an image's reader.
type Layered struct {
	// Base is written first, from the disk's beginning. Its first HeaderSpan bytes are the image's.
	Base io.Reader
	// Changes passes what has to be written over Base to put, in any order and without overlaps.
	Changes func(put Put) error
	// ChangeBytes is an upper bound of their size.
	ChangeBytes int64
}

// Read always fails, so that a receiver that doesn't know of Changes can't take Base for the disk.
func (*Layered) Read([]byte) (int, error) {
	return 0, errors.New("an image with snapshots can't be sent as a stream")
}

// AsLayered returns an image's layers. One that is read in order has no changes.
func AsLayered(image io.Reader) *Layered {
	if l, ok := image.(*Layered); ok {
		return l
	}
	return &Layered{Base: image, Changes: func(Put) error { return nil }}
}
