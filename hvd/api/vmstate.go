package api

import (
	"context"
	"net/http"
	"time"
)

// VMState is what each host tells the other of its copy of a VM, and its users, beside the copy's role.
type VMState struct {
	// Booting says that the VM is being started here, and that there is no guest yet: its kernel is still being read from its disk.
	Booting bool `json:"booting,omitempty"`
	// CopyPercent is how far the state transfer to the other host is, while there is one.
	CopyPercent float64 `json:"copy_percent,omitempty"`
	// CopySecondsLeft is an estimate of how long that transfer still takes; 0: there is none yet.
	CopySecondsLeft int `json:"copy_seconds_left,omitempty"`
	// CopyQueued says that the other host is ready for the transfer, which waits for its turn.
	CopyQueued bool `json:"copy_queued,omitempty"`
	// CopyPending says that a secondary has the guest's state, but may not take over yet.
	CopyPending bool `json:"copy_pending,omitempty"`
	// PowerButton is when a user pressed the VM's power button, which its guest hasn't obeyed yet.
	PowerButton *time.Time `json:"power_button,omitempty"`
	// Parked says that the VM was shut down with its host, and starts again when a host can run it.
	Parked bool `json:"parked,omitempty"`
	// Heir says that the VM runs on the other host alone, and that this host starts it if the volume shows that host to be dead.
	Heir bool `json:"heir,omitempty"`
	// OwnerLives says that the other host isn't heard to run it, but that the volume shows that it does.
	OwnerLives bool `json:"owner_lives,omitempty"`
	// Orphaned says that the VM last ran on a host that has left the pair, and needs a forced start.
	Orphaned bool `json:"orphaned,omitempty"`
	// DiskWork is what keeps the VM, which is off, from being started; nil: nothing.
	DiskWork *DiskWork `json:"disk_work,omitempty"`
	// Waits is what a VM that is Booting waits for; nil: nothing.
	Waits *Wait `json:"waits,omitempty"`
	// Up says of a guest that runs here that its agent, or the port that its definition names, has answered since its boot, and that it doesn't hang.
	// UpSeconds is since when, and NotUpReason why it isn't.
	Up          bool   `json:"up,omitempty"`
	UpSeconds   int    `json:"up_seconds,omitempty"`
	NotUpReason Reason `json:"not_up_reason,omitempty"`
	// GuestAgent is the agent that answers in the guest: "qemu-guest-agent" or "duet-agent"; empty: none.
	GuestAgent string `json:"guest_agent,omitempty"`
	// GuestAddresses are the first few IP addresses that this agent reports, IPv4 first, without
	// loopback and link-local ones. They are at most a minute old.
	GuestAddresses *[]string `json:"guest_addresses,omitempty"`
	// Hung says that the guest, which runs here, hangs; nil: it doesn't.
	Hung *Hang `json:"hung,omitempty"`
	// ClockBehindSeconds is how far the guest's clock is behind that of the host that runs it; 0: a second at most.
	ClockBehindSeconds int `json:"clock_behind_seconds,omitempty"`
	// ChangesCD says that the guest's CD can be changed while it runs.
	ChangesCD bool `json:"changes_cd,omitempty"`
	// Offloads says that the guest's network cards have checksum and segmentation offload.
	Offloads bool `json:"offloads,omitempty"`
	// MemoryCycleSeconds is how long it takes until all memory of both copies has been compared.
	MemoryCycleSeconds int `json:"memory_cycle_seconds,omitempty"`
	// Checkpoints is nil for a guest in lockstep, and for a copy without a guest.
	Checkpoints *Checkpoints `json:"checkpoints,omitempty"`
	// Record is what this host remembers of the guest; nil: nothing.
	Record *GuestRecord `json:"record,omitempty"`
}

// DiskWork is what is being done to a VM's disk, or has still to be done.
type DiskWork struct {
	Disk    string  `json:"disk,omitempty"`  // empty: not just one
	State   string  `json:"state,omitempty"` // Disk.State, unless it is "ready"
	Doing   string  `json:"doing,omitempty"` // as Disk.Doing; empty: no host is at work on it
	Percent float64 `json:"percent,omitempty"`
}

// Condition is how a VM is, as a word for programs.
type Condition string

// The conditions.
const (
	IsDown       Condition = "down"       // it should run, and doesn't
	IsUnbootable Condition = "unbootable" // a user has started it, and it can't be booted
	IsUnseen     Condition = "unseen"     // it ran on a host that doesn't answer
	IsHindered   Condition = "hindered"   // it runs, and its disk or a device doesn't serve it
	IsMute       Condition = "mute"       // its process doesn't answer
	IsDeaf       Condition = "deaf"       // it hasn't obeyed its power button
	IsAlone      Condition = "alone"      // it runs without a secondary
	IsTaken      Condition = "taken over" // a failover is under way
	IsStopping   Condition = "stopping"
	IsStarting   Condition = "starting"
	IsCopying    Condition = "copying"     // it runs, and its state transfer is queued or under way
	IsChosen     Condition = "unprotected" // it runs without a secondary, as a user wants it
	IsUnfinished Condition = "unfinished"  // it is off, and a disk has only a part of an image
	IsPreparing  Condition = "preparing"   // it is off, and its disks are being changed
	IsProtected  Condition = "protected"
	IsOff        Condition = "off"
	IsWaiting    Condition = "waiting"   // it comes back by itself, and its turn hasn't come
	IsHung       Condition = "hung"      // it runs, and its guest shows no sign of life
	IsBootLoop   Condition = "boot-loop" // it is off, because it failed at boot again and again
	IsCrashed    Condition = "crashed"   // it is off, because its guest has crashed
)

// Availability is the summary of a VM's Condition from which outages, alerts and metrics follow.
type Availability string

// The availabilities.
const (
	VMProtected   Availability = "protected"   // it serves its clients, and survives a host's failure
	VMUnprotected Availability = "unprotected" // it serves its clients, but may not survive one
	VMDown        Availability = "down"        // it should serve its clients, and doesn't
	VMPending     Availability = "pending"     // it is starting or failing over, or doesn't respond
	VMOff         Availability = "off"         // it is off or stopping, as its guest or a user wants
)

// Outcome is what an action on a VM has led to.
type Outcome struct {
	// Line says how the VM is, behind its name: "runs on host a now".
	Line string `json:"line,omitempty"`
	// RunsOn names the host that runs it; empty: none.
	RunsOn string `json:"runs_on,omitempty"`
	VM            // as the host sees it that carried the action out
}

// Act has a VM do what the API's resource of that name is for, such as "start", and waits for the outcome. An older host
// gives no Line.
func (c *Client) Act(ctx context.Context, name, action string) (o Outcome, err error) {
	return o, c.call(ctx, http.MethodPost, vmPath(name)+"/"+action, nil, &o)
}

// Send sends a request without a body for a path such as "/v1/vms/db/console", and returns the answer, whatever its status.
// The caller closes its body, which may come for as long as ctx lasts.
func (c *Client) Send(ctx context.Context, method, path string) (*http.Response, error) {
	r, err := c.request(ctx, method, path, nil)
	if err != nil {
		return nil, err
	}
	a, err := c.http.Do(r)
	if err != nil {
		return nil, c.failure(err)
	}
	return a, nil
}
