package api

import "time"

// MirrorState sums up a volume that is mirrored on the hosts' own disks.
type MirrorState string

// The states of a mirror.
const (
	// MirrorMirrored means that both disks hold every acknowledged write.
	MirrorMirrored MirrorState = "mirrored"
	// MirrorResyncing means that a disk is catching up. The other one serves alone meanwhile, unless
	// the new disk is a MirrorDisk.Replacement beside two paired ones.
	MirrorResyncing MirrorState = "resyncing"
	// MirrorDegraded means that one disk serves, and the other one is missing or has failed.
	MirrorDegraded MirrorState = "degraded"
	// MirrorWaiting means that this host has no volume: see Mirror.WaitsFor.
	MirrorWaiting MirrorState = "waiting"
	// MirrorConflict means that both disks were used alone, after a forced start.
	MirrorConflict MirrorState = "conflict"
)

// MirrorWait is what a mirror that doesn't serve waits for.
type MirrorWait string

// What a mirror waits for.
const (
	// WaitPartnerOrWitness means that this disk may be current, and either could confirm that.
	WaitPartnerOrWitness MirrorWait = "partner-or-witness"
	// WaitPartner means that only the partner has the current data, or holds the vote.
	WaitPartner MirrorWait = "partner"
	// WaitDisk means that the disk with the current data is missing or has failed.
	WaitDisk MirrorWait = "disk"
)

// MirrorDiskState is the state of one host's disk.
type MirrorDiskState string

// The states of a mirror's disk.
const (
	DiskPaired  MirrorDiskState = "paired"  // it was current when the hosts last met
	DiskSole    MirrorDiskState = "sole"    // it has the only current data
	DiskBehind  MirrorDiskState = "behind"  // it needs a resync
	DiskMissing MirrorDiskState = "missing" // the host has no disk of this volume
	DiskUnknown MirrorDiskState = "unknown" // the host doesn't answer
)

// Mirror is a mirrored volume, as one host sees it.
type Mirror struct {
	State    MirrorState `json:"state"`
	WaitsFor MirrorWait  `json:"waits_for,omitempty"`
	// Leader is the host that serves the volume, or empty.
	Leader string `json:"leader,omitempty"`
	// Bytes is the volume's size.
	Bytes     int64 `json:"bytes,omitempty"`
	BlockSize int   `json:"block_size,omitempty"`
	// Disks are this host's disk and the partner's, in that order.
	Disks   []MirrorDisk  `json:"disks"`
	Witness MirrorWitness `json:"witness"`
	// Resync and Scrub are set while one runs.
	Resync *MirrorProgress `json:"resync,omitempty"`
	Scrub  *MirrorProgress `json:"scrub,omitempty"`
	// LastScrub is the result of the last complete comparison of both disks.
	LastScrub *MirrorScrub `json:"last_scrub,omitempty"`
	// Unreadable are the first ranges of the volume that keep a resync from ending.
	Unreadable []MirrorRange `json:"unreadable,omitempty"`
	// Disputed are the first of a scrub's mismatches that keep a resync from ending, since it would
	// overwrite a copy before the owner has chosen one.
	Disputed []MirrorRange `json:"disputed,omitempty"`
	// ScrubOverdue says that no scrub has ended for 45 days.
	ScrubOverdue bool `json:"scrub_overdue,omitempty"`
	// MaxBytes is the size to which the volume can grow on both disks, if that is more than Bytes.
	MaxBytes int64 `json:"max_bytes,omitempty"`
	// Growth is set while the disks' new space is zeroed. Bytes changes when that has ended.
	Growth *MirrorProgress `json:"growth,omitempty"`
	// Forced is set only in the answer to a forced start.
	Forced *ForcePlan `json:"forced,omitempty"`
}

// MirrorDisk is one host's half of a mirror.
type MirrorDisk struct {
	Host  string          `json:"host"`
	State MirrorDiskState `json:"state"`
	// Device is the disk's path on that host, such as /dev/nvme0n1.
	Device string `json:"device,omitempty"`
	// Fault says why the disk isn't used: it has failed, or is too slow.
	Fault string `json:"fault,omitempty"`
	// Partial says that a resync to this disk is unfinished, so its data is unusable.
	Partial bool `json:"partial,omitempty"`
	// Repaired counts the unreadable ranges that were rewritten since the host started, or this disk
	// replaced another.
	Repaired int64 `json:"repaired,omitempty"`
	// Stale says that the disk has gone back to an earlier state, as a restored image has. It
	// doesn't serve until a resync has compared all of it, or a person has forced its start.
	Stale bool `json:"stale,omitempty"`
	// LastWrite is when the volume was last written on this disk, to within a few seconds. It is
	// zero if that is unknown.
	LastWrite time.Time `json:"last_write,omitzero"`
	// Replacement is a device that is being filled beside this disk, and then takes its place.
	Replacement string `json:"replacement,omitempty"`
	// ReplacementFault says why the last replacement was given up. This disk stays in use.
	ReplacementFault string `json:"replacement_fault,omitempty"`
	// Slow says that the disk answers much later than its partner. It is dropped if that gets worse.
	Slow bool `json:"slow,omitempty"`
	// LatencySeconds is the mean time of its requests in the last seconds, with that in the queue.
	LatencySeconds float64 `json:"latency_seconds,omitempty"`
	// Errors counts its requests that have failed, since the same moment as Repaired.
	Errors int64 `json:"errors,omitempty"`
	// Health is the disk's own warning: see LocalDisk.Health.
	Health string `json:"health,omitempty"`
}

// MirrorWitness is the third vote of a mirror.
type MirrorWitness struct {
	// Address names the witness for people. It is empty if there is none.
	Address string `json:"address,omitempty"`
	// OK says that both hosts reach the witness, as far as they answer, and that it can vote.
	OK bool `json:"ok"`
	// Fault says why not.
	Fault string `json:"fault,omitempty"`
	// Holder is the host that votes instead of a witness. Its death needs a forced start.
	Holder string `json:"holder,omitempty"`
	// Forgot is when this host last found that the witness had lost its vote, as a restored one has.
	// The host then stores the vote again, and OK is false until that has worked.
	Forgot time.Time `json:"forgot,omitzero"`
}

// MirrorProgress is how far a resync or scrub is.
type MirrorProgress struct {
	Bytes     int64 `json:"bytes"`
	LeftBytes int64 `json:"left_bytes"`
	// SentBytes is how much data has crossed the link so far.
	SentBytes int64 `json:"sent_bytes"`
	// LeftSeconds is an estimate; 0 means that there is none yet.
	LeftSeconds int64 `json:"left_seconds,omitempty"`
}

// MirrorScrub is the result of a scrub.
type MirrorScrub struct {
	At time.Time `json:"at"`
	// Mismatches are the first ranges in which both disks are readable and differ.
	Mismatches []MirrorRange `json:"mismatches,omitempty"`
	// Unreadable are the first ranges that neither disk could read.
	Unreadable []MirrorRange `json:"unreadable,omitempty"`
	// Kept is the host whose copy of the mismatches the owner has chosen. Mismatches is empty once
	// the other disk has that copy as well.
	Kept string `json:"kept,omitempty"`
}

// MirrorRange is a part of the volume.
type MirrorRange struct {
	// Offset counts bytes from the volume's start. It is negative in the target's own records.
	Offset int64 `json:"offset"`
	Bytes  int64 `json:"bytes"`
	// VM, Disk and DiskOffset say what is stored there, if anything.
	VM         string `json:"vm,omitempty"`
	Disk       string `json:"disk,omitempty"`
	DiskOffset int64  `json:"disk_offset,omitempty"`
	// OlderCopy is set in Mirror.Unreadable if another disk can read the range, but may lack its
	// latest write. It is that disk's host.
	OlderCopy string `json:"older_copy,omitempty"`
}

// LocalDisk is a disk in a host, as a candidate for a mirror.
type LocalDisk struct {
	Host      string `json:"host,omitempty"`
	Device    string `json:"device"`
	Model     string `json:"model,omitempty"`
	Serial    string `json:"serial,omitempty"`
	Bytes     int64  `json:"bytes"`
	BlockSize int    `json:"block_size"`
	// Boot says that the host runs from this disk or keeps /perm on it. It is never erased.
	Boot bool `json:"boot,omitempty"`
	// Holds says what is on the disk, such as "a GPT partition table". Empty: it looks blank.
	Holds string `json:"holds,omitempty"`
	// Mirror is set if the disk holds a mirrored volume.
	Mirror *MirrorLabel `json:"mirror,omitempty"`
	// Health is a warning from the disk's NVMe health log or SMART verdict. Empty: it reports none.
	Health string `json:"health,omitempty"`
}

// MirrorLabel is what a disk's own header records of its mirror.
type MirrorLabel struct {
	// Volume is the mirror's ID, and Bytes its size.
	Volume string          `json:"volume"`
	Bytes  int64           `json:"bytes"`
	State  MirrorDiskState `json:"state"`
	// Partial, Stale and LastWrite are as in MirrorDisk.
	Partial   bool      `json:"partial,omitempty"`
	Stale     bool      `json:"stale,omitempty"`
	LastWrite time.Time `json:"last_write,omitzero"`
	// Conflict says that it has data which the other disk's history lacks.
	Conflict bool `json:"conflict,omitempty"`
	// Replaced says that another disk has taken its place. Only a forced start uses it again.
	Replaced bool `json:"replaced,omitempty"`
}
