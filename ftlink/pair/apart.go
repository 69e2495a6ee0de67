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
	rival uint64 // the peer's newest live epoch since this replica has had state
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

// A peer that is live at a later epoch has taken the VM over, or runs it on another volume. In the
// first case this replica's next swap fails, unless the volume has gone back to before the takeover.
// So from that swap on, the peer's epoch is part of DurableEpoch, and such a volume ends the replica.

// hearRival takes any message of the peer. Even a late one proves that its epoch was reached.
func (m *Machine) hearRival(msg Message) {
	// A yielding replica's peer goes live on a block that a failed flush can still undo.
	if msg.Role.Live() && m.role != Yielding && !m.witness.apart {
		m.witness.rival = max(m.witness.rival, msg.Epoch)
	}
	m.weighRival()
}

// weighRival follows each message, each read and the beginning of each swap.
func (m *Machine) weighRival() {
	switch {
	case !m.role.holds():
		m.witness.rival = 0
	case m.pending != nil:
		m.agreed = max(m.agreed, m.witness.rival)
	case m.role == Alone && m.witness.apart: // It has held the VM all along, and keeps it.
		m.witness.rival = 0
	}
}
