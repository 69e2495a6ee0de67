package wire

import "encoding/binary"

// Pack appends a sequence of frames with each plain Log or Pages frame compressed, where that
// makes it smaller. Everything else is copied unchanged, even bytes that are no frame.
func Pack(dst, frames []byte) []byte {
	for len(frames) >= HeaderSize {
		size := HeaderSize + uint64(binary.LittleEndian.Uint32(frames[4:]))
		if size > uint64(len(frames)) {
			break
		}
		dst, frames = packFrame(dst, frames[:size]), frames[size:]
	}
	return append(dst, frames...)
}

func packFrame(dst, frame []byte) []byte {
	f := Frame{Type: Type(frame[0]), Payload: frame[HeaderSize:]}
	if [3]byte(frame[1:]) != [3]byte{} { // compressed already, or malformed
		return append(dst, frame...)
	}
	switch f.Type {
	case TypeLog:
		if lsn, log, err := ParseLog(f, nil); err == nil {
			return appendLog(dst, lsn, log)
		}
	case TypePages:
		start := len(dst)
		dst = packPages(appendHeader(dst, TypePages, 0, 0), f.Payload)
		binary.LittleEndian.PutUint32(dst[start+4:], uint32(len(dst)-start-HeaderSize))
		return dst
	}
	return append(dst, frame...)
}
