package target

import (
	"errors"
	"io"
)

const (
	// Reserved is how many bytes at the start of a Store the target keeps for its registrations.
	// They are zero in a new one. The logical unit begins behind them.
	Reserved = 1 << 20
	// MaxTransfer is the most bytes that one call of Read, Write, WriteDurably or Swap covers.
	MaxTransfer = 1 << 20
	// MaxZero is the same for Zero.
	MaxZero = 16 << 20
)

// ErrMedium is a Store's error for data that can't be read. Any other error of a Store leaves the
// command's outcome unknown, so the target ends the session instead of answering.
var ErrMedium = errors.New("the data can't be read from either disk")

// Store holds the target's data, behind a write cache. Its methods are called concurrently, with
// offsets and lengths that are multiples of the block size. Each call is atomic with respect to
// those that overlap it, and keeps no buffer after it has returned.
type Store interface {
	// Read returns n bytes, which then belong to the caller. With n = 0 it only confirms that this
	// store still serves. The target does that before any answer that has needed no other call.
	Read(off int64, n int) ([]byte, error)
	Write(off int64, data []byte) error
	// WriteDurably is a Write that survives a power cut. It makes no other write durable. It may
	// return earlier if what is then written to conn, the initiator's connection, never arrives
	// before the write is durable. Whatever its result, it calls over once when the write has ended,
	// from any goroutine. Calls that overlap the write take effect after that.
	WriteDurably(off int64, data []byte, conn io.Closer, over func()) error
	// Zero makes a range read as zeros.
	Zero(off, n int64) error
	// Swap writes data if the range holds old. It returns what the range held before.
	Swap(off int64, old, data []byte) (found []byte, err error)
	// Flush makes all writes durable that had returned before it was called.
	Flush() error
}
