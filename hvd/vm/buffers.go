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
	// With checkpoints a primary has a copy of the pages, their entries if the link is slow, and the
	// cache. A replica has what a resync takes at most.
	CheckpointBuffers = LiveBuffers - diskref.MaxKept + (2*checkpoint.MaxPages+checkpoint.CachePages)*mem.PageSize
)
