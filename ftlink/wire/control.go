package wire

// Control is the payload of a Control frame on a VM's stream: what a secondary's host says beside the log. Fields are
// of version 3. A receiver skips those that it doesn't know.
type Control struct {
	// Points answers a SeedBegin, before any Have frame: whether the log that follows may have points, since the sender
	// finds them in the guest. Nil: the frame doesn't say.
	Points *bool `json:"points,omitempty"`
	// Answers comes with Points: whether the log may say when the guest's disks answer, and what the volume has (hvd/event's Answers and
	// Written). A host of the first releases of version 3 sends none, and knows neither.
	Answers *bool `json:"answers,omitempty"`
	// Resizes comes with Points: whether the sender can follow a guest whose disks grow (hvd/event's
	// Resize). Hosts of the first two releases send none, and can't.
	Resizes *bool `json:"resizes,omitempty"`
	// Checkpoints comes with Points, for a guest that takes them. Hosts of the first two releases
	// send none.
	Checkpoints *CheckpointReader `json:"checkpoints,omitempty"`
	// Recalled answers a Recall in the log, which only guests of machine version 5 have.
	Recalled *Recalled `json:"recalled,omitempty"`
	// Divergence is the last word of a copy.
	Divergence *Divergence `json:"divergence,omitempty"`
	// Port is sent by both hosts, as a stream begins and whenever it changes. Hosts up to release
	// 0.3.0 send none: they know no Detour frames, and undo no draw (hvd/internal/detour).
	Port *Port `json:"port,omitempty"`
}

// Port is the state of a replica's port to the clients' network.
type Port struct {
	Carrier bool `json:"carrier"` // the replica has a port, and its host has a link to a switch
	Detour  bool `json:"detour"`  // the guest is live, and uses the peer's port instead
}

// CheckpointReader says which checkpoints a host can read. The zero value is that of release 0.2.0.
type CheckpointReader struct {
	Format int    `json:"format"` // the newest version of their entries (hvd/internal/checkpoint)
	Layout string `json:"layout"` // of the devices' binary state; with another one it needs JSON
}

// Recalled says how far a secondary has come in a run that its primary had promised (hvd/lockstep).
type Recalled struct {
	Position uint64 `json:"position"`         // at which the run began
	Passed   bool   `json:"passed,omitempty"` // it has reached the run's exit
	Traps    uint64 `json:"traps"`            // else how many it has counted
	Pages    []int  `json:"pages,omitempty"`  // to a second Recall: those that the resync has to bring
}

// Divergence is what a secondary found to differ from its primary's log.
type Divergence struct {
	Kind     string `json:"kind"`     // what differs, in a word: exit, memory, cpu ...
	Position uint64 `json:"position"` // counted exits until it was found
	Detail   string `json:"detail"`   // a clause for people
	// Exits are those that the copy made since both were known to be equal. Only the primary can say which of them is the
	// first that differs.
	Exits []Exit `json:"exits"`
}

// Exit is a counted exit of the guest in short: enough to say where two executions differ first.
type Exit struct {
	Position    uint64 `json:"position"`
	Fingerprint uint64 `json:"fingerprint"` // behind the exit
	Reason      uint32 `json:"reason"`      // KVM's number; 0: a resync, 0xffffffff: a point
	Addr        uint64 `json:"addr"`        // port, address or MSR; an input has bit 16 set
	Data        uint64 `json:"data"`        // the first 8 bytes
	RIP         uint64 `json:"rip"`
	Traps       uint64 `json:"traps"` // counted traps so far
	Reads       uint64 `json:"reads"` // of the time-stamp counter since the log last set it
}

// Frame encodes c. The error says that it is longer than a frame of its type may be: a Divergence can have too many
// exits.
func (c Control) Frame() (Frame, error) { return jsonFrame(TypeControl, c) }

// ParseControl decodes a Control frame of a VM's stream. The error wraps ErrFrame.
func ParseControl(f Frame) (Control, error) {
	var c Control
	err := parseJSON(f, TypeControl, &c)
	return c, err
}
