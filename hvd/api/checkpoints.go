package api

// Values of VM.Protection.
const (
	ProtectionLockstep    = "lockstep"
	ProtectionCheckpoints = "checkpoints"
)

// Checkpoints describes a copy of a VM that is protected by checkpoints.
type Checkpoints struct {
	// CPUs is the number of processors that the guest runs with.
	CPUs int `json:"cpus"`
	// Count and Pages are the checkpoints that this copy has taken or applied, and their pages.
	Count uint64 `json:"count"`
	Pages uint64 `json:"pages"`
	// PauseMedianMS and PauseP99MS are how long the guest stood still for the last 1,024 of them.
	PauseMedianMS float64 `json:"pause_median_ms"`
	PauseP99MS    float64 `json:"pause_p99_ms"`
	// SlowedPercent is the share of the last 10 seconds in which the guest stood still because it
	// wrote faster than the link or the secondary could take it.
	SlowedPercent int `json:"slowed_percent"`
}
