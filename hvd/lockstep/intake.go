package lockstep

import (
	"errors"
	"math"
	"slices"
)

// MaxIntake bounds the log that waits to be executed, in bytes.
const MaxIntake = 256 << 20

// ErrBehind says that a secondary has too much log waiting.
var ErrBehind = errors.New("the secondary is too far behind its primary")

// Intake is the log that a secondary has received and that its replay hasn't taken. The zero value is empty.
//
// A secondary that suspects its primary has to execute its log to the end. But the primary may still run, without its volume, and go on
// with the log: a secondary that is always a little behind would never come to the end. So log that comes after AskConsumed waits for GoOn.
// None of it may be acknowledged, since this copy may go live without it.
type Intake struct {
	pieces   []Piece
	bytes    int
	received uint64 // the LSN up to which log has come
	closed   bool
	over     bool // the guest has come to its end, as its primary did, at LSN end
	end      uint64
	consumed func(lsn uint64)
	holding  bool   // what lies behind upTo waits
	upTo     uint64 // what had come when consumed was asked for
}

// Piece is a part of a log.
type Piece struct {
	LSN   uint64
	Bytes []byte
}

// Add keeps a piece of the log. After Close it takes none, and taken is false. The error is an ErrBehind.
func (in *Intake) Add(lsn uint64, log []byte) (taken bool, err error) {
	switch {
	case in.closed:
		return false, nil
	case in.bytes+len(log) > MaxIntake:
		return false, ErrBehind
	}
	in.pieces = append(in.pieces, Piece{lsn, log})
	in.bytes += len(log)
	in.received = lsn + uint64(len(log))
	return true, nil
}

// Close says that no more will come.
func (in *Intake) Close() { in.closed = true }

// AskConsumed leaves f for Consumed. If the replay is over, AskConsumed returns the LSN at which it ended, and the caller has to call f.
func (in *Intake) AskConsumed(f func(lsn uint64)) (lsn uint64, over bool) {
	if !in.over {
		in.consumed, in.upTo, in.holding = f, in.received, true
	}
	return in.end, in.over
}

// GoOn has the replay follow its primary again.
func (in *Intake) GoOn() { in.consumed, in.holding = nil, false }

// Limit is the LSN up to which log may be acknowledged that has come.
func (in *Intake) Limit() uint64 {
	if !in.holding {
		return math.MaxUint64
	}
	return in.upTo
}

// due is how many pieces are to be executed now.
func (in *Intake) due() int {
	if !in.holding {
		return len(in.pieces)
	}
	n := 0
	for n < len(in.pieces) && in.pieces[n].LSN < in.upTo {
		n++
	}
	return n
}

// maxTake bounds the bytes of one Take, so that log isn't held both here and in the replay.
const maxTake = 4 << 20

// Take returns the next pieces that are to be executed now, and whether no more will follow them.
func (in *Intake) Take() (pieces []Piece, closed bool) {
	due, n, bytes := in.due(), 0, 0
	for n < due && (n == 0 || bytes+len(in.pieces[n].Bytes) <= maxTake) {
		bytes += len(in.pieces[n].Bytes)
		n++
	}
	pieces = in.pieces[:n:n]
	if n < len(in.pieces) { // the array lives on, and would keep what is taken
		pieces = slices.Clone(pieces)
		clear(in.pieces[:n])
		in.pieces = in.pieces[n:]
	} else {
		in.pieces = nil
	}
	in.bytes -= bytes
	return pieces, in.closed && n == due
}

// Consumed returns what AskConsumed has left, once, if the replay has taken all that had come by then. It is for a replay that
// has executed what it took.
func (in *Intake) Consumed() func(lsn uint64) {
	if in.due() > 0 {
		return nil
	}
	f := in.consumed
	in.consumed = nil
	return f
}

// Finish notes that the log ends at an LSN, with the guest's own end, and returns what AskConsumed has left.
func (in *Intake) Finish(lsn uint64) func(lsn uint64) {
	in.over, in.end = true, lsn
	f := in.consumed
	in.consumed = nil
	return f
}
