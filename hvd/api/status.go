package api

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Whose a VM is, as the arbiter's block on the volume says.
const (
	OwnerThis   = "this"   // the host's that tells it
	OwnerOther  = "other"  // its partner's
	OwnerNobody = "nobody" // it is switched off
)

// Status is what a host knows of its pair, in words: what its web UI shows.
type Status struct {
	At time.Time `json:"at"`
	// Grade and Sentence say how things are. Since belongs to the sentence's end, if it is given; Text puts them together.
	// More is another sentence, or empty.
	Grade    Grade      `json:"grade"`
	Sentence string     `json:"sentence"`
	Since    *time.Time `json:"since,omitempty"`
	More     string     `json:"more,omitempty"`
	// State is StateFailed if VMs are down or can't run, else StateWarning if any VM or component
	// needs attention. Unlike Grade, it counts all components, a lagging secondary and a slowed guest.
	State string `json:"state,omitempty"`

	Host    Host       `json:"host"`
	Partner *Partner   `json:"partner,omitempty"` // nil: there is none, or it has told nothing yet
	VMs     []VMStatus `json:"vms"`
	// Components are the parts of both hosts and of the pair, in a stable order.
	Components []Component `json:"components,omitempty"`
	// Loads has an entry for each host that answers, from release 0.3.0 on.
	Loads []HostLoad `json:"loads,omitempty"`
	// VolumeBytes is the volume's size as last read, and VolumeFreeBytes what is left for new disks.
	VolumeBytes     uint64 `json:"volume_bytes,omitempty"`
	VolumeFreeBytes uint64 `json:"volume_free_bytes,omitempty"`
	// Spool is the part of that free space which is planned for backups.
	Spool *Spool `json:"spool,omitempty"`
	// Mirror is set if the hosts keep a volume on their own disks. Host.OnMirror says whether VMs use it.
	Mirror *Mirror `json:"mirror,omitempty"`
	// Outdated is set while the volume lacks data that the pair had stored on it.
	Outdated *Outdated `json:"outdated,omitempty"`
	// OnlyCopy says why this host must stay on: running VMs need its disk of the mirror.
	OnlyCopy string `json:"only_copy,omitempty"`
	// NoAlerts says that no channel for alerts is configured. Grade and State don't count that.
	NoAlerts bool `json:"no_alerts,omitempty"`
	// OldRelease is a sentence if this host's release is six months old by the host's clock, and else
	// empty. Grade and State don't count that.
	OldRelease string `json:"old_release,omitempty"`

	// User is who has asked; nil: somebody with the host's own token or password.
	User *User `json:"user,omitempty"`
}

// HostLoad is how busy a host is.
type HostLoad struct {
	Host string `json:"host"`
	// CPUPercent covers the last few seconds; 100 means that all processors were busy.
	CPUPercent int `json:"cpu_percent"`
	// MemoryBytes is the host's memory, and AvailableBytes what is left of it.
	MemoryBytes    uint64 `json:"memory_bytes"`
	AvailableBytes uint64 `json:"available_bytes"`
	// UptimeSeconds is the time since the host's boot. Release 0.3.0 doesn't report it.
	UptimeSeconds int64 `json:"uptime_seconds,omitempty"`
}

// VMStatus is a VM as both hosts know it, in words.
type VMStatus struct {
	VM               // this host's copy
	Grade Grade      `json:"grade"`
	Is    Condition  `json:"condition"` // what Line says, for programs
	Line  string     `json:"line"`      // how it is, as Sentence and Since
	Since *time.Time `json:"since,omitempty"`
	// Availability summarizes the condition. Releases up to 0.3.0 omit it.
	Availability Availability `json:"availability,omitempty"`
	// SurvivesHost is true if a secondary can take over, even of a guest that hangs or is stalled.
	SurvivesHost bool `json:"survives_host,omitempty"`
	// LastEnd is the guest's last crash, until a user starts or stops the VM.
	LastEnd *GuestEnd `json:"last_end,omitempty"`
	// State is one of State..., and Label its condition in a word or two, such as "unprotected".
	// Fix says what to do in StateWarning and StateFailed.
	State string `json:"state,omitempty"`
	Label string `json:"label,omitempty"`
	Fix   string `json:"fix,omitempty"`
	// Reason is "secondary-slow" while a protected VM's secondary lags, else the error_reason of the
	// replica that Line is based on.
	Reason Reason `json:"reason,omitempty"`
	// RunsOn and CopyOn name the hosts that run it and that follow; empty: none, or nobody knows.
	RunsOn string `json:"runs_on,omitempty"`
	CopyOn string `json:"copy_on,omitempty"`
	// CopyLagMS is how far the copy that follows is behind.
	CopyLagMS float64 `json:"copy_lag_ms,omitempty"`
	// LastBackup is the moment of its newest intact backup at the pair's destination, if known.
	LastBackup *time.Time `json:"last_backup,omitempty"`
	// Can are the actions that make sense now. Those on a VM that runs on the partner go there, by /v1/partner.
	Can []string `json:"can,omitempty"`
}

// CantStart begins VM.Error of a VM that a user has started and that can't be booted. It is off then. Programs know it by VM.ErrorReason, which is
// "guest-unbootable".
const CantStart = "the VM can't start: "

// Partner is what the other host last told of itself.
type Partner struct {
	Name      string   `json:"name"`
	Version   string   `json:"version"`
	Addresses []string `json:"addresses,omitempty"` // of its page and API, on the management network
	Drained   bool     `json:"drained,omitempty"`
	Trouble   string   `json:"trouble,omitempty"` // as Host.Trouble
	Volume    string   `json:"volume,omitempty"`  // the ID of the one that it uses
	VMs       []Copy   `json:"vms,omitempty"`
	// Renews says that its copies of VMs follow a changed definition. Those of the first release keep the one that they began with.
	Renews bool `json:"renews,omitempty"`
	// Names says that its VMs have initiator names of their own on the volume's target, and Machine is the newest kind of virtual machine that
	// it runs. The first releases tell neither.
	Names   bool `json:"names,omitempty"`
	Machine int  `json:"machine,omitempty"`
	// Jails says that its VMs' processes are jailed, and that it filters their guests' frames.
	Jails bool `json:"jails,omitempty"`
	// CPUs is how many processors it has, and Features what they can do. A release without
	// checkpoints tells neither.
	CPUs     int    `json:"cpus,omitempty"`
	Features string `json:"features,omitempty"`
	// Extents says that it reads a volume with snapshots and with disks in several pieces.
	Extents bool `json:"extents,omitempty"`
	// Definitions is the newest version of the volume's definitions that it reads, from 7 on.
	Definitions int `json:"definitions,omitempty"`
	// Mirrors says that it has kept a release that can mirror the volume.
	Mirrors bool `json:"mirrors,omitempty"`
	// MAC and LinkLocal are its other addresses on the management network.
	MAC       string   `json:"mac,omitempty"`
	LinkLocal []string `json:"link_local,omitempty"`
	// Serves says that it takes requests about VMs that this host's users make.
	Serves bool `json:"serves,omitempty"`
	// Unfit and UnfitReason are as in Host.
	Unfit       string `json:"unfit,omitempty"`
	UnfitReason Reason `json:"unfit_reason,omitempty"`
	// ShuttingDown, UPS and UPSReason are as in Host.
	ShuttingDown string `json:"shutting_down,omitempty"`
	UPS          string `json:"ups,omitempty"`
	UPSReason    Reason `json:"ups_reason,omitempty"`
	// PoweredOff says why it was shut down, until it is back.
	PoweredOff string `json:"powered_off,omitempty"`

	// At is when this host heard that, by its own clock.
	At time.Time `json:"at,omitzero"`
}

// Copy is a host's copy of a VM, in short. The fields are VM's.
type Copy struct {
	Name      string `json:"name"`
	Role      string `json:"role"`
	Owner     string `json:"owner,omitempty"`
	Live      bool   `json:"live,omitempty"`
	Protected bool   `json:"protected,omitempty"`
	Error     string `json:"error,omitempty"`
	// ErrorReason is VM's, too. Hosts of older releases tell none.
	ErrorReason Reason  `json:"error_reason,omitempty"`
	LagMS       float64 `json:"lag_ms,omitempty"`
	Address     string  `json:"address,omitempty"`
	VMState
}

// Copy is the VM in short.
func (v VM) Copy() Copy {
	// The copies of all VMs must fit into one frame of the link.
	if len(v.Error) > 256 {
		v.GuestAddresses = nil
	}
	if v.Record != nil {
		short := *v.Record
		short.LastEnd.Console, v.Record = "", &short
	}
	return Copy{
		Name: v.Name, Role: v.Role, Owner: v.Owner, Live: v.Live, Protected: v.Protected, LagMS: v.LagMS,
		Error: v.Error, ErrorReason: v.ErrorReason, Address: v.Address, VMState: v.VMState,
	}
}

// Text is the status in a sentence or two, with times in the zone of now.
func (s Status) Text(now time.Time) string {
	text := Sentence(s.Sentence, s.Since, now)
	if s.More != "" {
		text += " " + Sentence(s.More, nil, now)
	}
	return text
}

// Sentence joins what a line says and since when, with times in the zone of now; the day is told unless it is now's.
func Sentence(line string, since *time.Time, now time.Time) string {
	if since != nil {
		at, layout := since.In(now.Location()), "15:04"
		if at.YearDay() != now.YearDay() || at.Year() != now.Year() {
			layout = "2 January, 15:04"
		}
		line += " since " + at.Format(layout)
	}
	return strings.TrimSuffix(line, ".") + "."
}

// PartnerAct has the host's partner shut down, stop or switch over a VM that runs there.
func (c *Client) PartnerAct(ctx context.Context, name, action string) error {
	return c.call(ctx, http.MethodPost, "/v1/partner/vms/"+url.PathEscape(name)+"/"+action, nil, nil)
}

// Status returns what the host knows of its pair, in words.
func (c *Client) Status(ctx context.Context) (s Status, err error) {
	return s, c.call(ctx, http.MethodGet, "/v1/status", nil, &s)
}
