package api

// ImportRequest is the first message on the WebSocket /v1/import, by which a host reads images of any format where they are: in a browser's files,
// or on a web server. The host answers with ImportSteps. All these messages are JSON, as text.
type ImportRequest struct {
	// Files are the client's: first the export or image, then those that it names.
	Files []ImportFile `json:"files,omitempty"`
	// URL takes their place. The host reads it, in ranges.
	URL string `json:"url,omitempty"`
	// CD says that it is the image of a CD.
	CD bool `json:"cd,omitempty"`
	// Insert, with CD and without Disks, puts it into the drive of VM, which runs.
	Insert bool `json:"insert,omitempty"`
	// VM, which is stopped, gets the images on these of its Disks, in their order. Without it the host only looks at them.
	VM    string   `json:"vm,omitempty"`
	Disks []string `json:"disks,omitempty"`
	// Create has the host define VM and fill all its disks, or resume such an import.
	Create *ImportOptions `json:"create,omitempty"`
	// Plan has the host only report what Create would do with these options.
	Plan *ImportOptions `json:"plan,omitempty"`
}

// ImportOptions are the user's changes to the plan of an import.
type ImportOptions struct {
	Patch     map[string]any `json:"patch,omitempty"`      // a merge patch of the definition
	SizeBytes uint64         `json:"size_bytes,omitempty"` // of the first disk
	Fix       bool           `json:"fix,omitempty"`        // apply the patches of findings
	// VLANs has a VLAN for networks that the VM was on, by their names; 0 is the hosts' network.
	VLANs map[string]int `json:"vlans,omitempty"`
	// TimeZone is that of the user's computer. Windows gets it as rtc, unless the patch has that.
	TimeZone string `json:"time_zone,omitempty"`
}

// ImportFile is a file of the client's.
type ImportFile struct {
	Name      string `json:"name"`
	SizeBytes int64  `json:"size_bytes"`
}

// ImportStep is a message of the host's. It has one of the fields; Found and Error are the last.
type ImportStep struct {
	// Read asks for a part of a file, which the client sends as one binary message.
	Read     *ImportRange    `json:"read,omitempty"`
	Progress *ImportProgress `json:"progress,omitempty"`
	// Filled is a disk that holds its image now.
	Filled *Disk `json:"filled,omitempty"`
	// Found is what the files have, and says that all is done.
	Found *ImportFound `json:"found,omitempty"`
	Error string       `json:"error,omitempty"`
}

// ImportRange is a part of one of ImportRequest.Files, which count from 0.
type ImportRange struct {
	File  int   `json:"file"`
	At    int64 `json:"at"`
	Bytes int   `json:"bytes"`
}

// ImportProgress is how much of an image has gone to a disk.
type ImportProgress struct {
	Disk      string `json:"disk"`
	DoneBytes int64  `json:"done_bytes"`
	SizeBytes int64  `json:"size_bytes"`
	// Verifying says that the bytes are those of the disk's files, which are compared with a manifest.
	Verifying bool `json:"verifying,omitempty"`
}

// ImportFound is the VM that an export describes. Of a single image only its disk is known.
type ImportFound struct {
	Name       string `json:"name,omitempty"`
	MemoryMiB  int    `json:"memory_mib,omitempty"`
	Processors int    `json:"processors,omitempty"`
	// UEFI says that it started so, by its description or else by its first disk.
	UEFI  bool         `json:"uefi,omitempty"`
	MACs  []string     `json:"macs,omitempty"` // one for each network card; "" where it wasn't exported
	Disks []ImportDisk `json:"disks"`
	// BIOS says likewise that it started by a BIOS.
	BIOS bool `json:"bios,omitempty"`
	// LeftOut names what the VM had and the import doesn't take, a phrase for each.
	LeftOut []string `json:"left_out,omitempty"`
	// Plan is the definition that an import would give it, and Notes explain that.
	Plan  map[string]any `json:"plan,omitempty"`
	Notes []string       `json:"notes,omitempty"`
	// Findings are what the guest would lack. With the effect no-start it wouldn't boot.
	Findings []DiskFinding `json:"findings,omitempty"`
	// Refusal says why an import with these options can't begin, one line.
	Refusal string `json:"refusal,omitempty"`

	System      string          `json:"system,omitempty"`       // windows or linux; empty: unknown
	OldFirmware string          `json:"old_firmware,omitempty"` // UEFI or BIOS, by its description alone
	BootWhy     string          `json:"boot_why,omitempty"`     // the reason for the plan's boot
	Starts      string          `json:"starts,omitempty"`       // what would start, or why that is unknown
	Networks    []ImportNetwork `json:"networks,omitempty"`
	// SnapshotBytes is the size of its snapshots' files on ESXi.
	SnapshotBytes int64 `json:"snapshot_bytes,omitempty"`
}

// The systems that an import recognizes.
const (
	SystemLinux   = "linux"
	SystemWindows = "windows"
)

// ImportNetwork is a network that such a VM was on.
type ImportNetwork struct {
	Name  string `json:"name"`
	Cards []int  `json:"cards"` // of the plan, from 1
}

// ImportDisk is a disk of such a VM.
type ImportDisk struct {
	SizeBytes int64  `json:"size_bytes"`
	Empty     bool   `json:"empty,omitempty"` // it has no image
	File      string `json:"file,omitempty"`  // as the description names it
	// SectorBytes is 4096, or 0 for 512.
	SectorBytes int `json:"sector_bytes,omitempty"`
}
