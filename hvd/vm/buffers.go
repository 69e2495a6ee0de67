package vm

import (
	"github.com/duet-ft/duet/hvd/diskref"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/transfer"
)

// What an engine's buffers hold at most, in bytes; they are part of confine.Budget.
const (
	LiveBuffers = maxQueuedBytes + maxFrameBytes + maxHeldBytes + diskref.MaxKept + maxLastPages*mem.PageSize
	// A replica unpacks a resync whole, to check it before it changes anything.
	ReplicaBuffers = lockstep.MaxIntake + transfer.MaxDelta*mem.PageSize + diskref.MaxHeld
	// With checkpoints a replica has less than a primary.
	CheckpointBuffers = LiveBuffers - diskref.MaxKept + checkpoint.MaxBuffers
)
