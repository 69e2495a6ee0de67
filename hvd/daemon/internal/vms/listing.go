package vms

import (
	"context"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// Listing is a result of VMs. Its slice must not be changed.
type Listing struct {
	At  time.Time
	VMs []api.VM
	Err error
}

// VMs implements ops.ListVMs, and keeps the result for Last and Recent.
func (s *Definitions) VMs(ctx context.Context) ([]api.VM, error) {
	list, err := s.list(ctx)
	if ctx.Err() == nil { // After a cancellation, the processes would seem not to answer.
		s.listed.Store(&Listing{time.Now(), slices.Clone(list), err})
	}
	return list, err
}

// Last returns the latest listing without waiting.
func (s *Definitions) Last() Listing { return *s.listed.Load() }

// Recent returns a listing that is no older than age, unless ctx has ended. It saves monitoring its
// own requests to the processes, since the link lists the VMs every 2 s anyway.
func (s *Definitions) Recent(ctx context.Context, age time.Duration) Listing {
	if time.Since(s.Last().At) > age {
		_, _ = s.VMs(ctx) // The listing has the error.
	}
	return s.Last()
}
