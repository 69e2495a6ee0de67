package volume

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	_ "time/tzdata" // for RTC: a host has no zone files
	"uuid"

	"github.com/duet-ft/duet/hvd/internal/timezone"
	"github.com/duet-ft/duet/hvd/nocloud"
	"github.com/duet-ft/duet/hvd/settings"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// AutoSlot lets Create choose a free slot.
const AutoSlot = -1

// Levels of the output rule.
const (
	OutputVerified = "verified"
	OutputReceived = "received"
)

// KernelUntouched boots the guest's kernel as it is. Otherwise it is kept from
// looking at accessed bits, where that is known how to (hvd/boot/young).
const KernelUntouched = "untouched"

// Ways to boot a guest.
const (
	// BootDirect has the host load the guest's Linux kernel. It is stored as the empty text, which every release knows.
	BootDirect = "direct"
	// BootFirmware starts UEFI firmware, which starts the guest's own boot loader.
	BootFirmware = "firmware"
	// BootBIOS starts a BIOS, which starts the boot sector of the first disk or of the CD.
	BootBIOS = "bios"
)

// Processors that a guest may have (hvd/vcpu).
const (
	// CPUBasic has no AVX, no AES and no defences against speculation. It is stored as the empty text, which every release knows.
	CPUBasic = "basic"
	// CPUV2 has AES and these defences, as far as the host does.
	CPUV2 = "x86-64-v2"
	// CPUV3 also has AVX2, BMI and FMA.
	CPUV3 = "x86-64-v3"
)

// MaxCPUs is how many processors a guest may have.
const MaxCPUs = vmfield.MaxCPUs

// Ways to protect a guest.
const (
	// ProtectionLockstep has the secondary replay the guest, which needs a single processor.
	ProtectionLockstep = "lockstep"
	// ProtectionCheckpoints sends the secondary what the guest has changed.
	ProtectionCheckpoints = "checkpoints"
)

// Definition says what a virtual machine is made of. Its JSON form is what
// users write and what is on the volume.
type Definition struct {
	// Name has 1 to 32 of a-z, 0-9 and '-', and begins with a letter.
	Name string `json:"name" example:"\"db\""`
	// UUID identifies the VM. Create makes one if it is empty.
	UUID string `json:"uuid"`
	// Slot chooses the arbiter block, 0 to 63, or AutoSlot.
	Slot int `json:"slot" example:"0"`
	// MemoryMiB is the guest's memory, 32 MiB to 1 TiB.
	MemoryMiB int `json:"memory_mib" settings:"mib" example:"2048"`
	// CPU is CPUV2, CPUV3, or empty: CPUBasic in lockstep, else the best that both hosts have.
	CPU string `json:"cpu,omitempty" example:"\"x86-64-v3\""`
	// CPUs is the number of processors, up to MaxCPUs; 0 means 1.
	CPUs int `json:"cpus,omitempty" example:"4"`
	// Protection is ProtectionLockstep or ProtectionCheckpoints. Empty means lockstep for one
	// processor, and checkpoints for several.
	Protection string `json:"protection,omitempty" example:"\"checkpoints\""`
	// MAC is the address of the first network card. Create derives one from the
	// UUID if it is empty.
	MAC string `json:"mac" example:"\"02:12:34:56:78:9a\""`
	// VLAN, MTU and Disconnected are the first card's, as in NICDef, and MoreNICs are up to 7 further cards.
	VLAN         int      `json:"vlan,omitempty" example:"20"`
	MTU          int      `json:"mtu,omitempty" example:"9000"`
	Disconnected bool     `json:"disconnected,omitempty"`
	MoreNICs     []NICDef `json:"more_nics,omitempty" example:"[{\"vlan\": 20}]"`
	// Router lets the guest send from other MAC addresses than its cards', as a bridge does, advertise itself as a router of IPv6, and be the hosts' DHCP server.
	Router bool `json:"router,omitempty"`
	// RouterUndecided says that the VM may be older than the filter of frames, and that nobody has
	// set Router since. Frames that need Router are then reported, and pass.
	RouterUndecided bool `json:"-"`
	// Pending are the changes for its next start, or nil. They are no part of its JSON, and so of no
	// snapshot, clone or backup.
	Pending *Pending `json:"-"`
	// Addresses are the IP addresses and networks from which the guest may send; empty: all but the hosts' and the storage's.
	Addresses []string `json:"addresses,omitempty" example:"[\"192.0.2.20\"]"`
	// CID is the vsock address, from 3 on. Create takes 3 + Slot if it is 0.
	CID uint32 `json:"cid" example:"3"`
	// Disks, in the order in which the guest sees them; 1 to 16.
	Disks []DiskDef `json:"disks" example:"[{\"name\": \"root\", \"size_bytes\": 21474836480}]"`
	// DiskBus is BusSATA, or empty for BusVirtio. It holds for the disks, the CD and cloud-init's disk.
	DiskBus string `json:"disk_bus,omitempty" example:"\"sata\""`
	// Output is OutputVerified (also when empty) or OutputReceived.
	Output string `json:"output" example:"\"verified\""`
	// Kernel is empty or KernelUntouched.
	Kernel string `json:"kernel,omitempty" example:"\"untouched\""`
	// Cmdline is appended to the kernel's command line.
	Cmdline string `json:"cmdline,omitempty" example:"\"quiet root=/dev/vda2\""`
	// Boot is BootFirmware, BootBIOS, or empty for BootDirect.
	Boot string `json:"boot,omitempty" example:"\"firmware\""`
	// CD names the one of Disks that the guest sees as a CD, which it can only read; not with
	// BootDirect.
	CD string `json:"cd,omitempty" example:"\"installer\""`
	// CloudInit is what cloud-init in the guest is told, by a further disk; nil: nothing.
	CloudInit *nocloud.Config `json:"cloud_init,omitempty" example:"{\"ssh_keys\": [\"ssh-ed25519 AAAA...\"]}"`
	// Unprotected says that a user wants the VM to run without a secondary.
	Unprotected bool `json:"unprotected,omitempty"`
	// Start says when the VM starts where it comes back by itself; nil: at once.
	Start *Start `json:"start,omitempty" example:"{\"after\": [\"db\"], \"delay\": \"30s\"}"`
	// UpPort is the TCP port by whose answer the guest counts as up; 0: it does by its agent's. UpAddress is where that is tried; empty: at the
	// address that the guest tells by ARP or DHCP.
	UpPort    int    `json:"up_port,omitempty" example:"5432"`
	UpAddress string `json:"up_address,omitempty" example:"\"192.0.2.20\""`
	// RestartHung is for how long a guest may hang until it is restarted, from HungAfter on; empty: it never is.
	RestartHung string `json:"restart_hung,omitempty" example:"\"2m\""`
	// NoFreeze keeps backups, snapshots and clones from freezing the guest's file systems.
	NoFreeze bool `json:"no_freeze,omitempty"`
	// NoBackup names the disks that backups leave out, which can't be all.
	// Snapshots and clones have them.
	NoBackup []string `json:"no_backup,omitempty" example:"[\"scratch\"]"`
	// RTC is the time zone whose local time the real-time clock starts with; empty means UTC.
	RTC string `json:"rtc,omitempty" example:"\"Europe/Berlin\""`
	// Notes are the owner's text about the VM, of up to 4,096 characters.
	Notes string `json:"notes,omitempty" example:"\"Patient records. Call Anna before a restart.\""`
	// Locked refuses the deletion, rollback and replacement of the VM and of its disks.
	Locked bool `json:"locked,omitempty"`
}

// Processors is the number of the guest's processors.
func (d Definition) Processors() int { return max(1, d.CPUs) }

// OwnLoader reports whether the guest starts by its own boot loader, and so has a CD drive.
func (d Definition) OwnLoader() bool { return d.Boot == BootFirmware || d.Boot == BootBIOS }

// Checkpoints reports whether the guest is protected by checkpoints rather than by lockstep.
func (d Definition) Checkpoints() bool { return d.CPUs > 1 || d.Protection == ProtectionCheckpoints }

// Newer says that releases before machine version 3 can't read the definition. They read no other one on its volume either.
func (d Definition) Newer() bool {
	return d.NewerHardware() || d.CPU != "" || d.Start != nil || d.UpPort != 0 || d.UpAddress != "" || d.RestartHung != "" || d.filtered() || d.namesCPUs() || d.HasLargeSectors() || d.NoFreeze || d.RTC != "" || d.NewestFeature() != ""
}

// Version is the oldest version of the volume's definitions that can hold it: 2 if it is Newer, 3 if it names a processor, 4 if it says which
// frames the guest may send, 5 if it has several processors, checkpoints, a BIOS or
// large sectors, 7 with NoFreeze or RTC, and 8 with a NewestFeature.
func (d Definition) Version() uint32 {
	switch {
	case d.NewestFeature() != "":
		return NewestVersion
	case d.NoFreeze, d.RTC != "":
		return DefinitionsVersion
	case d.namesCPUs(), d.Boot == BootBIOS, d.HasLargeSectors():
		return checkpointVersion
	case d.filtered():
		return filterVersion
	case d.CPU != "":
		return processorVersion
	case d.Newer():
		return newerVersion
	}
	return layoutVersion
}

// NewestFeature names something in the definition that needs NewestVersion, or returns "".
func (d Definition) NewestFeature() string {
	switch {
	case d.Pending != nil:
		return "pending changes"
	case len(d.NoBackup) > 0:
		return "no_backup"
	case d.NamesBus():
		return "SATA disks"
	case slices.ContainsFunc(d.NICs(), func(n NICDef) bool { return n.Disconnected }):
		return "disconnected network cards"
	case d.Notes != "":
		return "notes"
	case d.Locked:
		return "locked VMs"
	case d.CloudInit != nil && d.CloudInit.Address+d.CloudInit.Gateway+d.CloudInit.DNS != "":
		return "cloud-init's address"
	case slices.ContainsFunc(d.Disks, func(k DiskDef) bool { return k.Ejected }):
		return "empty CD drives"
	}
	return ""
}

// NewerHardware says that the guest has devices that these releases don't know. It changes only with Hardware.
func (d Definition) NewerHardware() bool {
	return d.Boot != "" || d.VLAN != 0 || d.MTU != 0 || len(d.MoreNICs) > 0 || d.CD != "" || d.CloudInit != nil
}

// DiskDef is a virtual disk.
type DiskDef struct {
	// Name has 1 to 32 of a-z, 0-9 and '-'.
	Name string `json:"name"`
	// SizeBytes is a multiple of 4096, from 1 MiB on.
	SizeBytes uint64 `json:"size_bytes" settings:"bytes" example:"21474836480"`
	// State is empty for a disk that can be used, or DiskNew or DiskPartial.
	// Create and Fill set it.
	State string `json:"state,omitempty"`
	// SectorBytes is LargeSectors, or 0 for 512. An import sets it to the image's.
	SectorBytes int `json:"sector_bytes,omitempty" example:"4096"`
	// Bus is BusVirtio or BusSATA where that differs from the VM's DiskBus, and else empty.
	Bus string `json:"bus,omitempty" example:"\"virtio\""`
	// Ejected marks the CD of a drive that was emptied while the guest ran. The disk is blank, and
	// only keeps the drive's place among the others.
	Ejected bool `json:"ejected,omitempty"`
}

// States of a disk that no guest may see.
const (
	// DiskNew may still hold another disk's former data.
	DiskNew = "new"
	// DiskPartial was to be filled or deleted, which hasn't ended, or was broken
	// off.
	DiskPartial = "partial"
	// DiskToImport is never stored. It has Create make a disk DiskPartial, so that no guest starts before an image is on it.
	DiskToImport = "to-import"
)

// Ready fails with ErrNotReady, in one line, if the disk can't be used.
func (k DiskDef) Ready(vm string) error {
	switch k.State {
	case "":
		return nil
	case DiskNew:
		return fmt.Errorf("disk %s of VM %s %w: it is being filled with zeros", k.Name, vm, ErrNotReady)
	}
	return fmt.Errorf("disk %s of VM %s %w: an import or copy onto it, or its deletion, hasn't ended; if none is under way, do it again, or delete the disk", k.Name, vm, ErrNotReady)
}

// Ready fails with ErrNotReady if one of the VM's disks can't be used.
func (d Definition) Ready() error {
	for _, k := range d.Disks {
		if err := k.Ready(d.Name); err != nil {
			return err
		}
	}
	return nil
}

const maxDisks = vmfield.MaxDisks

// MaxDefinition is the size of the longest definition that is read, in bytes.
const MaxDefinition = 1 << 20

// ParseDefinition decodes a definition that a person wrote, see hvd/settings. A
// slot that isn't mentioned is AutoSlot. Errors wrap ErrInvalid.
func ParseDefinition(text []byte) (Definition, error) {
	if len(text) > MaxDefinition {
		return Definition{}, fmt.Errorf("%w: it has %d bytes, and may have %d", ErrInvalid, len(text), MaxDefinition)
	}
	d := Definition{Slot: AutoSlot, CPUs: 1}
	if err := settings.Decode(text, &d); err != nil {
		return Definition{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	texts := []*string{&d.Name, &d.UUID, &d.MAC, &d.Output, &d.Kernel, &d.CD}
	for i := range d.Disks {
		texts = append(texts, &d.Disks[i].Name)
		d.Disks[i].SectorBytes = storedSectors(d.Disks[i].SectorBytes)
	}
	for i := range d.MoreNICs {
		texts = append(texts, &d.MoreNICs[i].MAC)
	}
	if len(d.MoreNICs) == 0 {
		d.MoreNICs = nil
	}
	for _, s := range texts {
		*s = strings.TrimSpace(*s)
	}
	if d.Boot = strings.ToLower(strings.TrimSpace(d.Boot)); d.Boot == BootDirect {
		d.Boot = ""
	}
	if err := d.parseCPUs(); err != nil {
		return Definition{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	zone, err := timezone.Name(d.RTC)
	if err != nil {
		return Definition{}, fmt.Errorf("%w: rtc takes the guest's time zone: %w", ErrInvalid, err)
	}
	if d.RTC = zone; zone == "UTC" {
		d.RTC = ""
	}
	d.tidyStart()
	d.tidyAddresses()
	d.tidyNoBackup()
	d.tidyBuses()
	d.tidyNotes()
	return d, nil
}

// complete fills in what Create chooses.
func (d Definition) complete(others []Definition) (Definition, error) {
	if d.UUID == "" {
		d.UUID = strings.ToLower(randomGUID().String())
	}
	if d.Slot == AutoSlot {
		taken := map[int]bool{}
		for _, o := range others {
			taken[o.Slot] = true
		}
		for d.Slot = 0; taken[d.Slot]; d.Slot++ {
		}
		if d.Slot >= MaxVMs {
			return d, fmt.Errorf("%w: it has %d VMs, which is the limit", ErrFull, MaxVMs)
		}
	}
	d.tidyCPUs()
	d.tidyBuses()
	d.completeNICs()
	if d.CID == 0 {
		taken := func(o Definition) bool { return o.CID == d.CID }
		for d.CID = 3 + uint32(d.Slot); slices.ContainsFunc(withNext(others...), taken); d.CID++ {
		}
	}
	if d.Output == "" {
		d.Output = OutputVerified
	}
	return d, nil
}

// Check says what Create would refuse on an empty volume of any size.
func (d Definition) Check() error {
	d, err := d.complete(nil)
	return cmp.Or(err, d.check())
}

// check tests a complete definition by itself.
func (d Definition) check() error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: VM %.40q: %s", ErrInvalid, d.Name, fmt.Sprintf(format, args...))
	}
	if !validName(d.Name) || d.Name[0] < 'a' {
		return bad("name: expected 1 to 32 of a-z, 0-9 and '-', a letter first, such as db")
	}
	if _, err := ParseGUID(d.UUID); err != nil {
		return bad("uuid: %v", err)
	}
	if len(d.Cmdline) > vmfield.MaxCmdline || strings.ContainsFunc(d.Cmdline, func(r rune) bool { return r < ' ' || r > '~' }) {
		return bad("cmdline: expected up to %d printable characters", vmfield.MaxCmdline)
	}
	if d.CPU == CPUBasic || d.Boot == BootDirect || d.Output == "" {
		return bad("cpu %q and boot %q are stored as empty texts, and output never is", CPUBasic, BootDirect)
	}
	if err := cmp.Or(
		vmfield.CheckNumber("slot", d.Slot), vmfield.CheckNumber("memory_mib", d.MemoryMiB), vmfield.CheckChoice("cpu", d.CPU),
		d.checkCPUs(), d.checkNICs(), d.checkAddresses(), vmfield.CheckNumber("cid", d.CID), vmfield.CheckChoice("output", d.Output),
		vmfield.CheckChoice("kernel", d.Kernel), vmfield.CheckChoice("boot", d.Boot), d.checkBoot(), d.checkStart(), d.checkNoBackup(),
		d.checkBuses(), d.checkNotes(),
	); err != nil {
		return bad("%v", err)
	}
	if len(d.Disks) < 1 || len(d.Disks) > maxDisks {
		return bad("%d disks: expected 1 to %d", len(d.Disks), maxDisks)
	}
	names := map[string]bool{}
	for _, k := range d.Disks {
		switch {
		case !validName(k.Name):
			return bad("disk %.40q: name: expected 1 to 32 of a-z, 0-9 and '-'", k.Name)
		case names[k.Name]:
			return bad("two disks are called %q", k.Name)
		case k.SizeBytes < vmfield.MinDisk || k.SizeBytes > vmfield.MaxDisk:
			return bad("disk %q: size_bytes %d: expected a multiple of 4096, at least 1 MiB", k.Name, k.SizeBytes)
		case k.SizeBytes%vmfield.DiskUnit != 0:
			return bad("disk %q: size_bytes %d: expected a multiple of 4096, such as %d", k.Name, k.SizeBytes, roundUp(k.SizeBytes, 4096))
		case k.SectorBytes != 0 && k.SectorBytes != LargeSectors:
			return bad("disk %q: sector_bytes %d: expected %d or %d", k.Name, k.SectorBytes, SectorSize, LargeSectors)
		case k.State != "" && k.State != DiskNew && k.State != DiskPartial:
			return bad("disk %q: state %.40q is not known", k.Name, k.State)
		}
		names[k.Name] = true
	}
	return nil
}

// checkBoot says what is wrong with what the guest boots by and from.
func (d Definition) checkBoot() error {
	switch {
	case d.CD != "" && !d.OwnLoader():
		return fmt.Errorf("cd: only a VM with boot=%s or boot=%s has a drive", BootFirmware, BootBIOS)
	case d.CD != "" && d.find(d.CD) < 0:
		return fmt.Errorf("cd %.40q: expected the name of one of its disks", d.CD)
	case d.CloudInit == nil:
		return nil
	case len(d.Disks) >= maxDisks:
		return fmt.Errorf("cloud_init takes the place of a disk, and the VM has %d already", maxDisks)
	}
	if err := d.CloudInit.Check(); err != nil {
		return fmt.Errorf("cloud_init: %w", err)
	}
	return nil
}

// conflict tests a definition against another one on the same volume, now and at their next starts.
func (d Definition) conflict(o Definition) (err error) {
	for _, d := range withNext(d) {
		for _, o := range withNext(o) {
			err = cmp.Or(err, d.conflictNow(o))
		}
	}
	return err
}

func (d Definition) conflictNow(o Definition) error {
	for _, c := range []struct {
		what string
		same bool
		v    any
	}{
		{"name", d.Name == o.Name, d.Name},
		{"UUID", strings.EqualFold(d.UUID, o.UUID), d.UUID},
		{"slot", d.Slot == o.Slot, d.Slot},
		{"MAC address", strings.EqualFold(d.MAC, o.MAC), d.MAC},
		{"CID", d.CID == o.CID, d.CID},
	} {
		if c.same {
			return fmt.Errorf("VM %q: %s %v %w by VM %q", d.Name, c.what, c.v, ErrExists, o.Name)
		}
	}
	for i, n := range d.NICs() {
		if i == 0 && (Definition{MoreNICs: o.MoreNICs}).hasMAC(n.MAC) || i > 0 && o.hasMAC(n.MAC) {
			return fmt.Errorf("VM %q: MAC address %s %w by VM %q", d.Name, n.MAC, ErrExists, o.Name)
		}
	}
	return nil
}

func validName(s string) bool {
	return len(s) >= 1 && len(s) <= vmfield.MaxName && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}

// partitionID derives the GUID of a disk's partition (in the form of UUID
// version 8, RFC 9562).
func partitionID(volume GUID, vm, disk string) GUID {
	sum := sha256.Sum256(fmt.Appendf(nil, "duet disk %s %s %s", volume, strings.ToLower(vm), disk))
	g := GUID(sum[:16])
	g[6], g[8] = g[6]&0xf|0x80, g[8]&0x3f|0x80
	return g
}

// randomGUID is a UUID of version 4.
func randomGUID() GUID { return GUID(uuid.NewV4()) }
