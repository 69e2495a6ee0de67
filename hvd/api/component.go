package api

// Component is the state of one part of the pair. The web UI draws components, alerts and metrics
// are derived from them. Kind, Host and Name together identify one.
type Component struct {
	Kind string `json:"kind"`           // Component...
	Host string `json:"host,omitempty"` // empty: it belongs to the pair
	Name string `json:"name,omitempty"` // where there are several of a kind, such as cables
	// State is one of State...
	State string `json:"state"`
	// Reason is set in StateWarning and StateFailed, and so is Fix, which says what to do.
	Reason Reason `json:"reason,omitempty"`
	Text   string `json:"text"`
	Fix    string `json:"fix,omitempty"`
}

// The kinds of components.
const (
	ComponentHost        = "host"        // it answers and can run VMs
	ComponentCable       = "cable"       // a direct link between the hosts
	ComponentNetwork     = "network"     // a host's connection to its clients
	ComponentPath        = "path"        // a host's connection to the volume
	ComponentVolume      = "volume"      // the shared volume
	ComponentSpace       = "space"       // free space on the volume or, with Host, on that host's /perm
	ComponentClock       = "clock"       // a host's clock
	ComponentUPS         = "ups"         // a host's UPS, if it has one
	ComponentCertificate = "certificate" // of a host's web UI
	ComponentUpdate      = "update"      // a host's last update
	ComponentSettings    = "settings"    // whether a host runs with the settings that it was given
	ComponentBackup      = "backup"      // the schedule of VMs' backups or, with the name "integrity", what it has stored
	ComponentAlerts      = "alerts"      // a host's delivery of alerts, named as AlertChannel.Kind
)

// The states of a component or a VM.
const (
	StateOK      = "ok"
	StateWarning = "warning" // it works, and needs attention
	StateFailed  = "failed"
	StateUnknown = "unknown" // the host that would know doesn't answer, or runs an older release
)

// Why a component of the pair needs attention. Components also have codes of the other groups.
const (
	ReasonCannotProtect       Reason = "cannot-protect"       // the partner can't protect VMs, and only the text says why
	ReasonNoAddress           Reason = "no-address"           // the host has no address on its network
	ReasonBondDegraded        Reason = "bond-degraded"        // a NIC of the host's bond has no link
	ReasonPathDown            Reason = "path-down"            // one portal or storage NIC can't be used
	ReasonNoVolume            Reason = "no-volume"            // no volume is set up
	ReasonVolumeUnsafe        Reason = "volume-unsafe"        // a setting of the target can lose acknowledged writes
	ReasonPermFull            Reason = "perm-full"            // the host's /perm is full
	ReasonPermUnwritable      Reason = "perm-unwritable"      // the host can't write to its /perm
	ReasonClockUnsynced       Reason = "clock-unsynced"       // the host's clock is wrong, or its time servers disagree
	ReasonCertificateExpiring Reason = "certificate-expiring" // the web UI's certificate expires within 30 days
	ReasonCertificateExpired  Reason = "certificate-expired"  // the web UI's certificate has expired
	ReasonUpdateFailed        Reason = "update-failed"        // the host's last update failed or was rolled back
	ReasonSettingsPending     Reason = "settings-pending"     // a change of the host's settings isn't applied yet
	ReasonSettingsDiffer      Reason = "settings-differ"      // the hosts differ in settings that should be alike
	ReasonBackupMissed        Reason = "backup-missed"        // a scheduled backup of a VM didn't happen
	ReasonBackupUnpruned      Reason = "backup-unpruned"      // old backups of a VM can't be deleted
	ReasonBackupDamaged       Reason = "backup-damaged"       // a stored backup of a VM is damaged
	ReasonBackupUnverified    Reason = "backup-unverified"    // the destination doesn't let a VM's backups be verified
	ReasonAlertsUndelivered   Reason = "alerts-undelivered"   // a host can't deliver alerts or its heartbeat
)

// Why the backup spool needs attention, or isn't planned.
const (
	ReasonSpoolRefused  Reason = "spool-refused"  // the storage has refused a write to the spool
	ReasonSpoolShort    Reason = "spool-short"    // the spool has less space than is planned
	ReasonPoolUnchecked Reason = "pool-unchecked" // somebody has to confirm that the storage's pool has room
)
