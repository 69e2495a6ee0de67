package api

import (
	"context"
	"time"
)

// JobSpool is the Job.Kind that gives the spool its size.
const JobSpool = "spool"

// Spool is the space on the volume in which backups keep what their guests overwrite.
type Spool struct {
	// PlannedBytes is the size that the owner has asked for; 0: none.
	PlannedBytes uint64 `json:"planned_bytes"`
	// Bytes is what the spool has. It is less than planned after disks have taken some.
	Bytes uint64 `json:"bytes"`
	// UsedBytes is what running backups have reserved.
	UsedBytes uint64 `json:"used_bytes"`
	// RefusedVM names the backup whose write the storage has refused. No backup uses the spool
	// then, until it is planned again.
	RefusedVM string     `json:"refused_vm,omitempty"`
	RefusedAt *time.Time `json:"refused_at,omitempty"`
}

// SpoolPlan gives the spool a size.
type SpoolPlan struct {
	Bytes uint64 `json:"bytes"` // 0 removes the spool
	// PoolHasRoom confirms that the storage can hold it. A target without UNMAP needs that.
	PoolHasRoom bool `json:"pool_has_room,omitempty"`
}

// PlanSpool starts the job that gives the spool a size.
func (c *Client) PlanSpool(ctx context.Context, p SpoolPlan) (Job, error) {
	return post[Job](ctx, c, "/v1/volume/spool", p)
}
