package api

import (
	"context"
	"time"
)

// Outdated describes a volume that lacks data which the pair had stored on it: it was rolled back,
// or it is an old or incomplete copy. No VM starts on it until the owner accepts that.
type Outdated struct {
	// Text is a sentence for people, without a full stop.
	Text string `json:"text"`
	// Incomplete means that it is a copy that broke off.
	Incomplete bool `json:"incomplete,omitempty"`
	// VMs are those of which it lacks data.
	VMs []string `json:"vms,omitempty"`
	// Has is the time of its last recorded write, and Had that of the last one that it lacks.
	Has time.Time `json:"has,omitzero"`
	Had time.Time `json:"had,omitzero"`
}

// Accepted is the result of accepting a volume's state.
type Accepted struct {
	// Outdated is what was given up. It is nil if the volume lacked nothing.
	Outdated *Outdated `json:"outdated,omitempty"`
	// Restarts are the VMs that boot from their disks then.
	Restarts []string `json:"restarts,omitempty"`
}

// ForcePlan is what a forced start of a mirror would do.
type ForcePlan struct {
	// Text is one or two sentences for people.
	Text string `json:"text"`
	// LastWrite is that of the disk that would be used, if it is known.
	LastWrite time.Time `json:"last_write,omitzero"`
	// Behind means that the other disk was used alone after that.
	Behind bool `json:"behind,omitempty"`
	// Device is the disk that would be used. It may be one that the host has used before.
	Device string `json:"device,omitempty"`
	// Partial means that a resync to it is unfinished, so that it holds a mixture of old and new data.
	Partial bool `json:"partial,omitempty"`
	Accepted
}

// AcceptVolume gives up what an outdated volume lacks, so that VMs can start on it.
func (c *Client) AcceptVolume(ctx context.Context) (Accepted, error) {
	return post[Accepted](ctx, c, "/v1/volume/accept", struct{}{})
}

// PlanForce returns what ForceMirror would do, or its refusal.
func (c *Client) PlanForce(ctx context.Context, off string) (ForcePlan, error) {
	return c.PlanForceWith(ctx, MirrorForce{Off: off})
}

// PlanForceWith returns what ForceMirrorWith would do, or its refusal.
func (c *Client) PlanForceWith(ctx context.Context, f MirrorForce) (ForcePlan, error) {
	return post[ForcePlan](ctx, c, "/v1/volume/mirror/force/plan", f)
}
