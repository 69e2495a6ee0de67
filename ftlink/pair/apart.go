package pair

import "errors"

// A live peer's block is durable. So if a read that began after its message finds an earlier epoch,
// the two don't share a volume: one of them has a copy. This machine then counts the volume as
// lost, so it protects nothing, and it starts nothing unless a user forces it.

var errApart = errors.New("it lacks what the other host has written: one of the two hosts uses a copy of it")

// witness is the epoch that the volume must have reached, by the peer's word.
type witness struct {
	epoch uint64
	after uint64 // operations up to this one were issued before that was heard
	apart bool   // a later read didn't find it
}

// hear takes a message of the peer; ops is the last operation so far. An epoch falls when an
// administrator has restored the volume for both hosts.
func (w *witness) hear(msg Message, ops uint64) {
	if msg.Role.Live() && msg.Epoch > w.epoch || msg.Epoch != 0 && msg.Epoch < w.epoch {
		w.epoch, w.after = msg.Epoch, ops
	}
}

// read takes the block that an operation has found.
func (w *witness) read(op uint64, b Block) {
	if op > w.after {
		w.apart = b.Epoch < w.epoch
	}
}
