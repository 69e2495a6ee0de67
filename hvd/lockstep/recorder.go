package lockstep

import (
	"slices"

	"github.com/duet-ft/duet/hvd/event"
)

// Recorder writes the log of a primary. The zero value isn't usable; see
// NewRecorder.
type Recorder struct {
	enc      *event.Encoder
	buf      []byte // written, not yet taken
	lsn      uint64 // LSN behind buf
	marked   uint64 // LSN behind the last Mark; 0: none yet
	markedAt uint64 // its position

	// Counts by kind of entry, and their bytes, since NewRecorder. An Offloaded entry counts as a
	// Frame, a Promise or Recall as a Mark, a Resize or Disc as an Answers, an Agent as a Vsock,
	// and Links as an Announce.
	Entries [event.Kinds]uint64
	Bytes   [event.Kinds]uint64
}

// NewRecorder returns a recorder of the log that starts at base with LSN 0.
func NewRecorder(base event.Base) *Recorder {
	return &Recorder{enc: event.NewEncoder(base)}
}

// batchRoom is what a new batch has room for beside its first entry's data, in bytes: that entry's head, and some small ones behind it.
const batchRoom = 40

// Input writes an input that is applied at e.Pos. If e.Buffer has room for the batch so far, the
// batch moves there, and the data isn't copied.
func (r *Recorder) Input(e event.Entry) {
	if room := len(e.Buffer) - len(e.Data); room > 0 {
		n := len(r.buf)
		head := r.enc.AppendHeader(r.buf, e, len(e.Data))
		if len(head) <= room {
			r.buf = e.Buffer[room-len(head):]
			copy(r.buf, head)
		} else {
			r.buf = append(head, e.Data...)
		}
		r.count(e.Kind, len(r.buf)-n)
		return
	}
	if r.buf == nil {
		r.buf = make([]byte, 0, len(e.Data)+batchRoom)
	}
	n := len(r.buf)
	r.buf = r.enc.Append(r.buf, e)
	r.count(e.Kind, len(r.buf)-n)
}

// Resync writes a Resync entry at pos whose data capture appends, and returns the data's size.
// That may be hundreds of megabytes, which Input would copy. After an error nothing is written.
func (r *Recorder) Resync(pos uint64, capture func([]byte) ([]byte, error)) (int, error) {
	start := len(r.buf)
	buf, err := capture(r.buf)
	if err != nil {
		return 0, err
	}
	size := len(buf) - start
	r.buf = slices.Insert(buf, start, r.enc.AppendResyncHeader(nil, pos, size)...)
	r.count(event.Resync, len(r.buf)-start)
	return size, nil
}

func (r *Recorder) count(k event.Kind, bytes int) {
	switch k {
	case event.Offloaded:
		k = event.Frame
	case event.Promise, event.Recall:
		k = event.Mark
	case event.Resize, event.Disc:
		k = event.Answers
	case event.Agent:
		k = event.Vsock
	case event.Links:
		k = event.Announce
	}
	r.lsn += uint64(bytes)
	r.Entries[k]++
	r.Bytes[k] += uint64(bytes)
}

// Mark writes the machine's fingerprint at pos, unless the log ends with that
// very Mark, and returns the LSN behind it. Inputs at pos may follow.
func (r *Recorder) Mark(pos, fingerprint uint64) uint64 {
	if r.marked == 0 || r.marked != r.lsn || r.markedAt != pos {
		r.Input(event.Entry{Pos: pos, Kind: event.Mark, Hash: uint32(fingerprint)})
		r.marked, r.markedAt = r.lsn, pos
	}
	return r.lsn
}

// Base is where whoever reads the log from here on starts from.
func (r *Recorder) Base() event.Base { return r.enc.Base() }

// LSN is the length of the log so far.
func (r *Recorder) LSN() uint64 { return r.lsn }

// Pending is the number of bytes written and not yet taken.
func (r *Recorder) Pending() int { return len(r.buf) }

// Take returns the bytes written since the last Take and the LSN of the first
// of them. The caller owns them.
func (r *Recorder) Take() (lsn uint64, batch []byte) {
	b := r.buf
	r.buf = nil
	return r.lsn - uint64(len(b)), b
}
