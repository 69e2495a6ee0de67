package vm

import (
	"github.com/duet-ft/duet/hvd/diskref"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/mem"
)

// What an engine's buffers hold at most, in bytes; they are part of confine.Budget.
const (
	LiveBuffers = maxQueuedBytes + maxHeldBytes + diskref.MaxKept + maxLastPages*mem.PageSize
	// A replica's intake can fill up again while it executes what it has taken.
	ReplicaBuffers = 2*lockstep.MaxIntake + diskref.MaxHeld
)
