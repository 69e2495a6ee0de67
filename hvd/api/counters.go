package api

// Counters count since this copy went live or became secondary.
type Counters struct {
	Exits       uint64 `json:"exits"`
	Ticks       uint64 `json:"ticks"`
	Inputs      uint64 `json:"inputs"`
	Resyncs     uint64 `json:"resyncs"`
	ResyncBytes uint64 `json:"resync_bytes"`
	Points      uint64 `json:"points"` // times that the guest was stopped at one
	LogBytes    uint64 `json:"log_bytes"`

	// How the inputs of a protected guest found their positions: at an exit that
	// the guest made, at a counted trap, at a point found by counted branches, or
	// by a resync. Only inputs that can
	// wait count, ticks and packets for instance.
	AtExit   uint64 `json:"at_exit"`
	AtTrap   uint64 `json:"at_trap"`
	AtPoint  uint64 `json:"at_point"`
	AtResync uint64 `json:"at_resync"`
	Traps    string `json:"traps"` // what is counted now, with commas between

	// Promises are the runs that the secondary could make beside the primary, Recalls those of them
	// that took too long.
	Promises uint64 `json:"promises"`
	Recalls  uint64 `json:"recalls"`

	Throttled   uint64 `json:"throttled"`
	Divergences uint64 `json:"divergences"`
	DiskReads   uint64 `json:"disk_reads"`
	DiskWrites  uint64 `json:"disk_writes"`
	// Reads that the log has and the bytes that they take in it; of them, those that
	// only say which blocks were read, and how many of these a secondary had to ask
	// for.
	LoggedReads  uint64 `json:"logged_reads"`
	ReadLogBytes uint64 `json:"read_log_bytes"`
	ReadRefs     uint64 `json:"read_refs"`
	RefLogBytes  uint64 `json:"ref_log_bytes"`
	RefsAsked    uint64 `json:"refs_asked"`
	FramesIn     uint64 `json:"frames_in"`
	FramesOut    uint64 `json:"frames_out"`
	// Of these, the frames that stood for several on the wire (segmentation offload).
	LargeFramesIn  uint64 `json:"large_frames_in"`
	LargeFramesOut uint64 `json:"large_frames_out"`
	// FramesLost came when the guest had no room for them. FramesDropped are the guest's own that
	// the frame filter has refused, or whose offload header was wrong, since its process started.
	FramesLost    uint64 `json:"frames_lost"`
	FramesDropped uint64 `json:"frames_dropped"`
	// What the guest has read from and written to its disks, and received and sent, in bytes.
	DiskReadBytes  uint64 `json:"disk_read_bytes,omitempty"`
	DiskWriteBytes uint64 `json:"disk_write_bytes,omitempty"`
	NetInBytes     uint64 `json:"net_in_bytes,omitempty"`
	NetOutBytes    uint64 `json:"net_out_bytes,omitempty"`
	// GuestThreadMS is the processor time of the threads that run the guest.
	GuestThreadMS float64 `json:"guest_thread_ms"`

	// How long effects waited for the output rule, of the last 1,024.
	DelayMedianMS float64 `json:"delay_median_ms"`
	DelayP99MS    float64 `json:"delay_p99_ms"`
	// Way is what a client's request waits for.
	Way Way `json:"way"`
	// Added is what Cost is made of.
	Added AddedDelay `json:"added,omitzero"`
}

// AddedDelay is how long the guest's packets of the last minute waited for the secondary. Of more
// than 1,024, the newest count.
type AddedDelay struct {
	Samples  int     `json:"samples"`
	MedianMS float64 `json:"median_ms"`
	P99MS    float64 `json:"p99_ms"`
	LogMS    float64 `json:"log_ms"` // of MedianMS, until the log was sent
	// Their wait for the volume afterwards, which an unprotected guest has too.
	VolumeMedianMS float64 `json:"volume_median_ms"`
	VolumeP99MS    float64 `json:"volume_p99_ms"`
}

// Way is what a client's request waits for, from its packet to the answer's: medians of the last
// 1,024, in ms. A live copy has all but the last.
type Way struct {
	GuestMS    float64 `json:"guest_ms"`    // the guest makes the answer
	LogMS      float64 `json:"log_ms"`      // until the log that explains it is sent
	AwayMS     float64 `json:"away_ms"`     // until the other host has acknowledged that
	VolumeMS   float64 `json:"volume_ms"`   // until the volume has what the guest flushed before
	OutMS      float64 `json:"out_ms"`      // until the packet is on the network
	ExecutedMS float64 `json:"executed_ms"` // of AwayMS, what the other copy took to execute the log; there
}
