package screen

import (
	"encoding/binary"
	"fmt"
	"image"
	"io"
)

// The messages of a viewer (RFC 6143, 7.5). The last is QEMU's, whose only kind here is the Extended Key Event.
const (
	setPixelFormat           = 0
	setEncodings             = 2
	framebufferUpdateRequest = 3
	keyEvent                 = 4
	pointerEvent             = 5
	clientCutText            = 6
	qemuMessage              = 255
)

// fixedBytes is how many bytes each message has behind its type, without a list or a text that follows.
var fixedBytes = map[byte]int{
	setPixelFormat: 19, setEncodings: 3, framebufferUpdateRequest: 9, keyEvent: 7, pointerEvent: 5, clientCutText: 7, qemuMessage: 11,
}

const (
	encodingRaw         = 0
	encodingZRLE        = 16
	encodingDesktopSize = -223
	encodingScanCodes   = -258 // QEMU Extended Key Event
)

// encodings is what a viewer knows of ours.
type encodings struct {
	zrle                   bool // and likes it better than Raw
	desktopSize, scanCodes bool
}

// key is a key that a viewer's user has pressed or released.
type key struct {
	keysym uint32 // what it means, as in the X Window System
	code   uint8  // where it lies, as for Guest.Key; 0: not known
	down   bool
}

// pointer is where a viewer's pointer is.
type pointer struct {
	at      image.Point
	buttons uint8
}

// readMessage returns a viewer's next message: a format, encodings, a request, a key or a pointer; or nil for one that is
// skipped. After an error the stream is of no use, as messages don't tell their length.
//
// The protocol's own limits do, 65,535 encodings and a clipboard of 4 GiB: both are read as they come, and neither is kept.
func readMessage(r io.Reader) (any, error) {
	var buffer [20]byte
	if _, err := io.ReadFull(r, buffer[:1]); err != nil {
		return nil, err
	}
	n, known := fixedBytes[buffer[0]]
	if !known {
		return nil, fmt.Errorf("a message of the unknown type %d", buffer[0])
	}
	b := buffer[:1+n]
	if _, err := io.ReadFull(r, b[1:]); err != nil {
		return nil, err
	}
	short := func(at int) int { return int(binary.BigEndian.Uint16(b[at:])) }
	long := func(at int) uint32 { return binary.BigEndian.Uint32(b[at:]) }
	switch b[0] {
	case setPixelFormat:
		return parseFormat([16]byte(b[4:]))
	case setEncodings:
		return readEncodings(r, short(2))
	case framebufferUpdateRequest:
		m := request{asked: true, area: image.Rect(short(2), short(4), short(2)+short(6), short(4)+short(8))}
		if incremental := b[1] != 0; !incremental {
			m.anew = m.area
		}
		return m, nil
	case keyEvent:
		return key{keysym: long(4), down: b[1] != 0}, nil
	case pointerEvent:
		return pointer{image.Pt(short(2), short(4)), b[1]}, nil
	case clientCutText:
		// Viewers send their clipboard unasked, and it may hold a password that is meant for something else.
		_, err := io.CopyN(io.Discard, r, int64(long(4)))
		return nil, err
	}
	if b[1] != 0 {
		return nil, fmt.Errorf("a message of QEMU's of the unknown kind %d", b[1])
	}
	m := key{keysym: long(4), down: short(2) != 0}
	if code := long(8); code <= 0xff && code != extended {
		m.code = uint8(code)
	}
	return m, nil
}

// readEncodings reads a list of n, of which the viewer likes the first best.
func readEncodings(r io.Reader, n int) (e encodings, err error) {
	var b [4]byte
	raw := false
	for range n {
		if _, err := io.ReadFull(r, b[:]); err != nil {
			return e, err
		}
		switch int32(binary.BigEndian.Uint32(b[:])) {
		case encodingRaw:
			raw = true
		case encodingZRLE:
			e.zrle = e.zrle || !raw
		case encodingDesktopSize:
			e.desktopSize = true
		case encodingScanCodes:
			e.scanCodes = true
		}
	}
	return e, nil
}
