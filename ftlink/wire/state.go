package wire

import (
	"encoding/json"
	"fmt"
)

const (
	// MaxState is the largest encoded State, in bytes.
	MaxState = 256 << 20
	// StatePiece is how many bytes of an encoded State a frame should carry at most, so that the log of
	// other VMs doesn't wait long for it.
	StatePiece = 1 << 20
)

// State is the machine without its memory: what the payloads of a state transfer's State frames are
// together, as JSON of at most MaxState bytes. Snapshot is the type of the CPU's and the devices' state,
// which belongs to the hypervisor: Traits.Machine is its version.
//
// Fields are of version 3, where nothing else is said.
type State[Snapshot any] struct {
	Base     Base     `json:"base"` // where the log begins that follows
	Snapshot Snapshot `json:"snapshot"`
	Accessed Accessed `json:"accessed"` // for people: the patched kernel is in memory
	Points   bool     `json:"points"`   // the sender could follow a log with points, were it the secondary
	// Answers says the same of a log with hvd/event's Answers and Written. Hosts of the first releases of version 3 send none, and skip it.
	Answers bool `json:"answers,omitempty"`
	// Screen is of the guest's console. A host of the first releases of version 3 sends none, and skips it.
	Screen Screen `json:"screen"`
	// Booted says for people what the guest was started from. The same hosts send none, and skip it.
	Booted string `json:"booted"`
	// Stations are what the guest has sent from beside its cards' own addresses, the newest last.
	// Hosts of the first two releases send none, and skip it.
	Stations []Station `json:"stations,omitempty"`
	// Changes is where the secondary's changed block tracking starts (hvd/internal/cbt). The same
	// hosts send none, and skip it.
	Changes string `json:"changes,omitempty"`
	// Checkpoints is as in Control, were the sender the secondary.
	Checkpoints CheckpointReader `json:"checkpoints,omitzero"`
}

// Station is a source address that switches have learned from a guest.
type Station struct {
	MAC  [6]byte `json:"mac"`
	VLAN uint16  `json:"vlan,omitempty"` // 0: untagged
}

// Base is what the first entry of a log is relative to.
type Base struct {
	Pos   uint64 `json:"pos"`   // counted exits of the guest so far
	Now   uint64 `json:"now"`   // the guest's time, in ns
	Traps uint64 `json:"traps"` // counted traps so far
}

// Accessed says what was done about the accessed bits of the guest's page tables.
type Accessed struct {
	State string // "steady", "untouched" or "unknown"; empty where the sender doesn't know
	Why   string // unknown: the reason, one line
}

// Screen is the last output of the guest's console.
type Screen struct {
	Screen uint64 `json:"screen"` // number of the screen, random; 0: there is none
	End    uint64 `json:"end"`    // bytes that the guest has written on it so far: the offset behind Text
	Text   []byte `json:"text"`   // in base64
}

// Encode encodes s, to be sent in pieces.
func (s State[Snapshot]) Encode() ([]byte, error) { return json.Marshal(s) }

// DecodeState decodes the joined payloads of State frames. The error wraps ErrFrame.
func DecodeState[Snapshot any](b []byte) (State[Snapshot], error) {
	var s State[Snapshot]
	if err := json.Unmarshal(b, &s); err != nil {
		return s, fmt.Errorf("%w: %v: %w", ErrFrame, TypeState, err)
	}
	return s, nil
}
