// Package api is what a host tells and what it can be told: the types of its
// HTTP interface.
//
// # Place
//
// hvd/daemon serves it to the world over TLS, with a token; hvd/vmproc, the
// process of one VM, serves the part about its VM to the daemon on a Unix
// socket, without. The command line, the demo and tests ask by a Client. It
// imports hvd/api/console, for the name of its protocol, hvd/diskimage, and
// ftlink/pair, for the reasons of events.
//
// # Resources
//
// All bodies are JSON; an error is {"error": "one line", "reason": "a Reason"}
// with a status of 4xx (the caller's fault) or 5xx. The token travels as "Authorization: Bearer". The
// host's page has a session instead. hvd/daemon/ops declares the routes, and api.md of the manual
// lists them.
//
// What is asked of a VM that runs on the other host is passed on to that host:
// console, screen, recording, vsock, and actions but for switchover and
// test-failover, which have a VM leave the host that is asked.
//
// Disks change only while their VM is stopped, and it can't be started
// meanwhile. What takes long goes on after the answer: Disk.Doing says so.
//
// A VM process serves, on its socket, what is below /v1/vms/{name} as /v1/vm:
// GET /v1/vm, POST /v1/vm/start, GET /v1/vm/console, GET /v1/vm/events and so
// on. Its vsock, console and screen are sockets of their own beside it
// (hvd/internal/vmsock).
package api

import "time"

// Port is where a host serves the interface, TLS over TCP.
const Port = 7443

// MaxRecording is the longest recording that can be asked for.
const MaxRecording = 24 * time.Hour

// Host is a host's own state.
type Host struct {
	Name    string `json:"name"`
	Version string `json:"version"`        // of the image
	KVM     string `json:"kvm"`            // "ok", or what is wrong in one line
	Volume  string `json:"volume"`         // the same
	Peer    string `json:"peer,omitempty"` // the peer's name
	// PeerFingerprint is that of the peer's key, which clients pin: see Fingerprint.
	PeerFingerprint string `json:"peer_fingerprint,omitempty"`
	// Build tells two builds of one Version apart.
	Build string `json:"build,omitempty"`
	// Session is the hosts' own session to the peer: "ok", or what is wrong in one line; empty without a peer.
	Session string `json:"session,omitempty"`
	// SessionReason is "partner-down" if nothing comes from the peer; empty: only Session tells.
	SessionReason Reason `json:"session_reason,omitempty"`
	// SessionSince is since when it is so: up, or down.
	SessionSince *time.Time `json:"session_since,omitempty"`
	// PeerProtocol is the highest version of the link's protocol that the peer speaks, as it said in the last session; 0: not known.
	PeerProtocol int `json:"peer_protocol,omitempty"`
	// Guests is the kind of virtual machine that the host runs: a running guest moves between hosts with the same one.
	Guests string `json:"guests"`
	// MaxCPUs is how many processors a VM can be given, and MaxCPUsWhy what sets that limit, one
	// line. A release without checkpoints tells neither.
	MaxCPUs    int    `json:"max_cpus,omitempty"`
	MaxCPUsWhy string `json:"max_cpus_why,omitempty"`
	// SATA is "ok" if a VM can be given SATA disks, or else why not, one line; empty before 0.4.0.
	SATA string `json:"sata,omitempty"`
	// Path is the one that the session takes: PathDirect or PathManagement.
	Path string `json:"path,omitempty"`

	Key     string `json:"key"`     // the host's public key: peer.key in the peer's host.json
	Locator string `json:"locator"` // how a guest is stopped at a position
	// LocatorWhy says why it is that one, one line.
	LocatorWhy string `json:"locator_why,omitempty"`
	Drained    bool   `json:"drained,omitempty"` // no VM is to be on it
	// Stuck says, in the answer to a drain, which VMs can't leave the host, and why, one line.
	Stuck   string `json:"stuck,omitempty"`
	Trouble string `json:"trouble,omitempty"` // what keeps VMs from being protected, one line
	// TroubleReason is Trouble for programs.
	TroubleReason Reason `json:"trouble_reason,omitempty"`
	// Unfit says why VMs shouldn't run on the host, one line; UnfitReason says it for programs.
	Unfit       string `json:"unfit,omitempty"`
	UnfitReason Reason `json:"unfit_reason,omitempty"`
	// ShuttingDown says why the host shuts down and what it waits for, one line; empty: it stays on.
	ShuttingDown string `json:"shutting_down,omitempty"`
	// UPS says how the host's UPS is, one line; empty: it has none. UPSReason is set if that needs
	// attention.
	UPS       string `json:"ups,omitempty"`
	UPSReason Reason `json:"ups_reason,omitempty"`
	// VolumeRisk names a setting of the target that can lose acknowledged writes, one line.
	VolumeRisk string `json:"volume_risk,omitempty"`
	// OnMirror says that its volume is the mirror on the hosts' own disks.
	OnMirror bool `json:"on_mirror,omitempty"`
	// InMemory says that all that the host keeps is gone with its next start, such as its name and its partner.
	InMemory bool `json:"in_memory,omitempty"`

	Usage *Usage `json:"usage,omitempty"` // of the daemon
	// AvailableBytes is the memory that is left on the host, OpenFiles how many files all its programs hold open.
	AvailableBytes uint64 `json:"available_bytes,omitempty"`
	OpenFiles      uint64 `json:"open_files,omitempty"`

	// Code is the pairing code that the host shows, and CodeUntil when it is over; empty if it shows none.
	Code      string     `json:"code,omitempty"`
	CodeUntil *time.Time `json:"code_until,omitempty"`
	// Heard are the hosts that were heard on NICs that may be the direct one.
	Heard []Heard `json:"heard,omitempty"`
}

// The paths between the hosts.
const (
	PathDirect     = "direct"     // the cable
	PathManagement = "management" // the management network, while the cable doesn't work
)

// Usage is what a program takes of its host.
type Usage struct {
	PID           int    `json:"pid"`
	ResidentBytes uint64 `json:"resident_bytes"`
	Files         int    `json:"files"` // file descriptors
	Goroutines    int    `json:"goroutines"`
}

// Heard is a host that was heard on a NIC. Until it is paired, what it says of itself isn't proven.
type Heard struct {
	Name  string `json:"name"`
	NIC   string `json:"nic"`
	Shows bool   `json:"shows,omitempty"` // a pairing code
}

// Grade is how good a finding is.
type Grade string

// The grades.
const (
	Fine    Grade = "ok"
	Missing Grade = "missing" // the host works, and not everything that a pair needs is there
	Broken  Grade = "broken"  // it keeps the host from working
)

// Finding is one line of a host's check of itself.
type Finding struct {
	What  string `json:"what"`
	Grade Grade  `json:"grade"`
	Line  string `json:"line"` // what there is, or what is wrong and what to do
}

// Disk is a virtual disk.
type Disk struct {
	VM        string  `json:"vm"`
	Name      string  `json:"name"`
	SizeBytes uint64  `json:"size_bytes"`
	State     string  `json:"state"`             // "ready", "new" (it isn't zeroed yet) or "partial" (an import or a copy is missing)
	Doing     string  `json:"doing,omitempty"`   // what a host does to it now: zeroing, importing ...
	Percent   float64 `json:"percent,omitempty"` // how far that is
	Error     string  `json:"error,omitempty"`   // why the last thing that this host did to it failed, one line
	// SectorBytes is the size of its sectors as the guest sees them: 512 or 4096. Older hosts omit it.
	SectorBytes int `json:"sector_bytes,omitempty"`
	// CD says that the guest sees it as a CD.
	CD bool `json:"cd,omitempty"`
	// SATA reports that it is on that bus, and not on virtio.
	SATA bool `json:"sata,omitempty"`
	// Note says, in the answer to an import onto the disk that the VM starts from, what it will start, or why it can't: one line.
	Note string `json:"note,omitempty"`
	// Findings say, in the same answer, what the system on the disk lacks in this VM, the worst first.
	Findings []DiskFinding `json:"findings,omitempty"`
}

// DiskFinding is something that keeps a system from another machine from starting in a VM, or from having its network there.
type DiskFinding struct {
	Reason Reason `json:"reason"`
	Effect string `json:"effect"` // "no-start", "no-network", "slow-start" or "hint"
	Text   string `json:"text"`   // what was found, and what comes of it: one line, without a full stop
	Cure   string `json:"cure"`   // what helps, with a command at its end where there is one: one line
	// Mend is a patch of the VM's definition that is the whole cure, where there is one. Those of one answer don't contradict each other.
	Mend map[string]string `json:"mend,omitempty"`
}

// DiskSize is the size of a disk that is to be.
type DiskSize struct {
	SizeBytes uint64 `json:"size_bytes" settings:"bytes" example:"21474836480"`
}

// DiskName names a disk.
type DiskName struct {
	VM   string `json:"vm"`
	Disk string `json:"disk"`
}

// ImageCheck says what an image is that a disk takes.
type ImageCheck struct {
	What string `json:"what"`           // such as "a disk with 3 partitions"
	Note string `json:"note,omitempty"` // what its owner should know before it is copied, one line
}

// Report is what a look at the volume found.
type Report struct {
	Rows []ReportRow `json:"rows"`
	// Verdict says in a line whether a pair can work with the volume.
	Verdict string `json:"verdict"`
	OK      bool   `json:"ok"`

	// The volume's room: in all, what no disk takes, and the largest disk that could be made. All are 0 where the volume isn't Duet's.
	SizeBytes    uint64 `json:"size_bytes,omitempty"`
	FreeBytes    uint64 `json:"free_bytes,omitempty"`
	LargestBytes uint64 `json:"largest_bytes,omitempty"`
}

// ReportRow is one property of the volume.
type ReportRow struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	// Trouble is what follows for the pair, empty if nothing does.
	Trouble string `json:"trouble,omitempty"`
}

// VM is one VM as this host sees it.
type VM struct {
	Name      string `json:"name"`
	Role      string `json:"role"`             // pair.Role of this host's copy; without a process, "waiting" for one or "failed"
	Live      bool   `json:"live"`             // the guest runs here
	Silent    bool   `json:"silent,omitempty"` // its process runs and doesn't answer, so that it isn't known what the guest does
	Protected bool   `json:"protected"`        // primary with a secondary that can take over
	Owner     string `json:"owner,omitempty"`  // Owner...; empty: this copy hasn't read the volume yet
	// Replicated says that both replicas are in step, but that the VM isn't protected: its mirrored
	// volume has one copy, or no witness that can vote.
	Replicated bool `json:"replicated,omitempty"`
	// Unprotected says that a user wants it to run without a secondary.
	Unprotected bool   `json:"unprotected,omitempty"`
	Epoch       uint64 `json:"epoch"`
	Error       string `json:"error,omitempty"`        // why it doesn't run or isn't protected, one line
	ErrorReason Reason `json:"error_reason,omitempty"` // the same for programs; empty: only Error tells
	Output      string `json:"output"`                 // the level of the output rule

	// What the VM's definition says of the machine. The guest that runs has the same, but for Cmdline and Kernel, which count from
	// its next start on. A host of an older release tells none of it.
	MemoryMiB int    `json:"memory_mib,omitempty"`
	MAC       string `json:"mac,omitempty"`
	// Address is the IPv4 address that the guest last said it has, in ARP or DHCP; empty: it hasn't said any since it runs on its present host.
	Address string `json:"address,omitempty"`
	CID     uint32 `json:"cid,omitempty"`     // the vsock address
	Cmdline string `json:"cmdline,omitempty"` // appended to the kernel's command line
	Kernel  string `json:"kernel,omitempty"`  // "untouched", or empty
	CPU     string `json:"cpu,omitempty"`     // "x86-64-v2", "x86-64-v3", or empty for the default
	Boot    string `json:"boot,omitempty"`    // "firmware", "bios", or empty where the host loads the kernel
	// CPUs is the number of its processors, and Protection is "lockstep" or "checkpoints".
	CPUs       int    `json:"cpus,omitempty"`
	Protection string `json:"protection,omitempty"`
	// NICs are all its network cards, the one with MAC first; behind a pointer as Disks are.
	NICs *[]NIC `json:"nics,omitempty"`
	CD   string `json:"cd,omitempty"` // the one of Disks that is in its CD drive
	// CloudInit says that cloud-init in the guest is told something. What that is, only the definition says: it may have secrets.
	CloudInit bool `json:"cloud_init,omitempty"`
	// Locked is as in its definition. HasNotes reports whether that has notes, which viewers can't read.
	Locked   bool `json:"locked,omitempty"`
	HasNotes bool `json:"has_notes,omitempty"`
	// Screen says that it has a screen and a keyboard. With direct boot that is known only while it
	// runs.
	Screen bool `json:"screen,omitempty"`
	// Router and Addresses say which frames its guest may send: see volume.Definition.
	Router    bool      `json:"router,omitempty"`
	Addresses *[]string `json:"addresses,omitempty"`
	// RouterUndecided says that frames that need Router pass until somebody sets it.
	RouterUndecided bool `json:"router_undecided,omitempty"`
	// Start, UpPort, UpAddress and RestartHung say when it starts by itself, counts as up, and is restarted: see volume.Definition.
	Start       *Start `json:"start,omitempty"`
	UpPort      int    `json:"up_port,omitempty"`
	UpAddress   string `json:"up_address,omitempty"`
	RestartHung string `json:"restart_hung,omitempty"`
	// NoFreeze and RTC are as in its definition.
	NoFreeze bool   `json:"no_freeze,omitempty"`
	RTC      string `json:"rtc,omitempty"`
	// DiskBus is "sata", or empty for virtio. Single disks may differ.
	DiskBus string `json:"disk_bus,omitempty"`
	// NoBackup names the disks that backups leave out.
	NoBackup *[]string `json:"no_backup,omitempty"`
	// Disks are in the order in which the guest sees them. They are behind a pointer so that two VMs can be compared with ==.
	Disks *[]Disk `json:"disks,omitempty"`

	// Booted says, while there is a guest, which kernel it was started with, and which arguments were taken from the boot loader's
	// configuration on its disk, one line.
	Booted string `json:"booted,omitempty"`

	// Accessed says, while there is a guest, what was done so that the accessed
	// bits of its page tables can't make copies diverge: a word (steady, untouched
	// or unknown) and what follows from it, one line.
	Accessed string `json:"accessed,omitempty"`

	Position uint64  `json:"position"`       // counted exits; 0 with checkpoints
	ClockNS  uint64  `json:"clock_ns"`       // guest time
	LagMS    float64 `json:"lag_ms"`         // of the secondary's execution
	Path     string  `json:"path,omitempty"` // that the log takes to the other host: PathDirect or PathManagement; empty: there is no link
	LinkMS   float64 `json:"link_ms"`        // that path's round trip, without hvd at its ends; 0: not known
	EchoMS   float64 `json:"echo_ms"`        // the same from hvd to hvd, the median of the last; 0: not known
	LSN      uint64  `json:"lsn"`            // secondary: received; primary: written
	Verified uint64  `json:"verified"`       // LSN that the secondary has verified

	// Locator is how the guest is stopped where it makes no exit, and why so.
	Locator    string `json:"locator,omitempty"`
	LocatorWhy string `json:"locator_why,omitempty"`

	VMState

	Counters Counters  `json:"counters"`
	Seed     *Seed     `json:"seed,omitempty"`     // the last state transfer from here
	Failover *Failover `json:"failover,omitempty"` // the last time that this copy went live for its peer
	Usage    *Usage    `json:"usage,omitempty"`    // of the VM's process
}

// Seed is a state transfer.
type Seed struct {
	Pages   int     `json:"pages"`
	Known   int     `json:"known"` // pages that the other host had already
	Used    int     `json:"used"`  // pages of the guest that held anything but zeros
	Bytes   uint64  `json:"bytes"` // on the link
	Rounds  int     `json:"rounds"`
	TotalMS float64 `json:"total_ms"`
	PauseMS float64 `json:"pause_ms"` // the guest stood still
}

// Failover says how a copy went live, in ms since it last heard of its peer.
type Failover struct {
	At          time.Time `json:"at"`
	Cause       string    `json:"cause"`
	CauseReason Reason    `json:"cause_reason,omitempty"` // the same for programs
	DetectionMS float64   `json:"detection_ms"`           // suspicion
	ClaimMS     float64   `json:"claim_ms"`               // the arbiter block is won
	LiveMS      float64   `json:"live_ms"`                // the guest runs, its network is open
	Reissued    int       `json:"reissued"`               // disk requests
}

// The kinds of events: what an event is about. One that changes the copy's role has From and Role as well.
const (
	EventRole       = "role"       // a change of role that is about nothing else, such as a start or a halt
	EventSuspicion  = "suspicion"  // the other host's copy is suspected, or no longer
	EventArbiter    = "arbiter"    // how an operation on the arbiter block ended, and what it decides
	EventFence      = "fence"      // how a fence ended
	EventDivergence = "divergence" // executions differ
	EventSeed       = "seed"       // a state transfer begins, ends or fails
	EventLink       = "link"       // which way the log takes from now on
	EventVolume     = "volume"     // the volume answers, or doesn't
	EventDisk       = "disk"       // a disk was made, changed or removed, or that failed
	EventCommand    = "command"    // what a user told the copy or the host, or why that is refused
	EventProcess    = "process"    // a VM's process, or the host's daemon, starts or ends
	EventGuest      = "guest"      // a guest waits for its turn, is up, hangs, or fails at boot
	EventHardware   = "hardware"   // a host is unfit or fit again, or its hardware reports errors
	EventUser       = "user"       // who has asked for something, or a user is new
	EventPartner    = "partner"    // another host is paired with, in session, or neither any more
)

// How much an event matters to the owner of a pair.
const (
	ImportantOutage = "outage" // a VM or a host doesn't do its work
	ImportantRisk   = "risk"   // one more failure would be an outage
	ImportantChange = "change" // something that people did, or that is well again
	ImportantDetail = "detail" // a step in between
)

// Event is something that happened.
type Event struct {
	At       time.Time `json:"at"`                 // by the clock of the host that tells it
	Host     string    `json:"host,omitempty"`     // that tells it
	VM       string    `json:"vm,omitempty"`       // empty: the host itself
	Kind     string    `json:"kind,omitempty"`     // Event...
	Epoch    uint64    `json:"epoch,omitempty"`    // of the arbiter block that the copy knows
	From     string    `json:"from,omitempty"`     // role before it, if it changes that
	Role     string    `json:"role,omitempty"`     // role after it
	Position uint64    `json:"position,omitempty"` // of the guest here, in counted exits; 0: there is none
	Cause    string    `json:"cause,omitempty"`    // why, one line; empty: What says no more than that
	What     string    `json:"what"`               // what the program says of it, one line

	// Reason says for programs what happened, and CauseReason why. Events that a host of an older release recorded get both from their lines.
	Reason      Reason `json:"reason,omitempty"`
	CauseReason Reason `json:"cause_reason,omitempty"` // empty: nothing caused it, or only Cause tells
	// Values are what the texts are made from, by name, such as "disk". Events of older releases
	// have none.
	Values Values `json:"values,omitzero"`

	// Text says it in a sentence for people, and Importance is one of Important... Meaning says what follows from it, and
	// Cure what to do, if there is anything. A host adds them when it lists events: hvd/api/eventtext.
	Text       string `json:"text,omitempty"`
	Importance string `json:"importance,omitempty"`
	Meaning    string `json:"meaning,omitempty"`
	Cure       string `json:"cure,omitempty"`

	// User and Address say who has asked for something, and from where. User is empty for the host's own token and password.
	User    string `json:"user,omitempty"`
	Address string `json:"address,omitempty"`

	Divergence *Divergence `json:"divergence,omitempty"`
}

// Divergence says how a secondary's execution differs from its primary's. The
// copy is repaired by a state transfer of what differs.
type Divergence struct {
	Kind     string `json:"kind"`     // what differs: exit, stop, memory, cpu, devices, pages ...
	Position uint64 `json:"position"` // where it was found, in counted exits
	Detail   string `json:"detail"`

	Exit  uint64 `json:"exit,omitempty"` // the first that differs; 0 if none does or it isn't known
	Here  string `json:"here,omitempty"` // how the primary made it
	There string `json:"there,omitempty"`
}
