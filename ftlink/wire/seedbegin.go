package wire

import "encoding/json"

// SeedBegin is the payload of a SeedBegin frame: what the receiver of a state transfer has to
// know before it makes a machine for it. A receiver that can't follow the sender answers by Bye.
//
// Fields are of version 3, where nothing else is said.
type SeedBegin struct {
	Seed   Seed   `json:"seed"`
	Memory uint64 `json:"memory"` // of the guest, in bytes
	Salt   uint64 `json:"salt"`   // random, for the hashes in Have frames (xxh3 with this seed)
	Host   Traits `json:"host"`   // the sender's, with the version of the guest's machine
	// Disks says where the guest's disks lie on the volume; both hosts must have the same.
	Disks string `json:"disks"`
	// Shapes has one entry for each disk. Guests of machine version 1 have none, and hosts that
	// know only that version skip the field.
	Shapes []DiskShape `json:"shapes,omitempty"`
	// Sectors are the disks' sizes when the guest booted; the state has those that have grown since.
	// Hosts of the first two releases send none, and skip it.
	Sectors []uint64 `json:"sectors,omitempty"`
	// Features are what the guest's processor has beyond the basic ones, by Linux's names; from machine version 4 on.
	Features []string `json:"features,omitempty"`
	// CPUName is the brand string of the guest's processor; from machine version 6 on.
	CPUName string `json:"cpu_name,omitempty"`
	// Processors are those of a guest that takes checkpoints (hvd/internal/smp); from machine version 5 on.
	Processors json.RawMessage `json:"processors,omitempty"`
}

// Traits are what two hosts must have in common for one to follow the other.
type Traits struct {
	Log       int    `json:"log"`       // version of the log's entries
	Machine   int    `json:"machine"`   // version of the guest's virtual hardware, or the newest that the host runs
	Counts    string `json:"counts"`    // what the host's kernel can count, a hexadecimal set of flags with 0x before
	CPU       string `json:"cpu"`       // the processor's name
	Microcode string `json:"microcode"` // its revision, as Linux shows it; only releases before machine version 4 need it equal
	Leaves    string `json:"leaves"`    // fingerprint of what the processor can do
}

// DiskShape is how a disk wants to be used, all in bytes. 0 stands for "not known", or for "no".
type DiskShape struct {
	Block   uint32 // what the storage writes at once, a power of two
	Offset  uint32 `json:",omitempty"` // where the first such block begins
	Optimal uint32 `json:",omitempty"` // size of the fastest requests
	Discard uint32 `json:",omitempty"` // what the storage takes back at once
}

// Frame encodes s. The error says that it is longer than a frame of its type may be.
func (s SeedBegin) Frame() (Frame, error) { return jsonFrame(TypeSeedBegin, s) }

// ParseSeedBegin decodes a SeedBegin frame. The error wraps ErrFrame.
func ParseSeedBegin(f Frame) (SeedBegin, error) {
	var s SeedBegin
	err := parseJSON(f, TypeSeedBegin, &s)
	return s, err
}
