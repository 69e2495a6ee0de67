package vmimport

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	_ "time/tzdata" // a computer with Windows has no zone files

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/boot/moving"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/internal/timezone"
)

// sight is what the first disk has shown. It is zero until Inspect has seen that disk.
type sight struct {
	diskimage.Installed
	seen       bool
	uefi, bios bool              // as formats.Machine.Firmware reports them
	needsSATA  bool              // its Linux has drivers for SATA, and none for virtio
	starts     string            // what would start, or why that is unknown
	unchecked  string            // why its drivers and configuration weren't read
	findings   []api.DiskFinding // of the disk itself
}

// windows returns the evidence that the guest is Windows, or "". The disk counts for more than the
// description, which is only what somebody once chose from a list.
func (p Plan) windows() string {
	switch d := p.sight; {
	case d.Windows != "" && !d.Linux:
		return "its first disk has " + d.Windows
	case p.was.Windows && (d.Windows != "" || !d.Linux):
		return "its description says so"
	}
	return ""
}

// System is api.SystemWindows, api.SystemLinux, or "" if the guest is unknown.
func (p Plan) System() string {
	switch {
	case p.windows() != "":
		return api.SystemWindows
	case p.sight.Linux:
		return api.SystemLinux
	}
	return ""
}

// derive works out all that depends on the guest's system: Fields, Notes and Findings. It is pure,
// and runs again when the first disk has shown more.
func (p *Plan) derive() {
	p.Fields, p.Notes, p.Findings = maps.Clone(p.fields), slices.Clone(p.notes), slices.Clone(p.sight.findings)
	p.derived = nil
	p.giveCPUs()
	p.giveNotes()
	if p.sight.needsSATA {
		p.give("disk_bus", "sata", sataForLinux)
	}
	if p.windows() == "" {
		return
	}
	p.note("the guest is Windows, as %s. Windows was never tried on Duet: read windows.md in the manual", p.windows())
	if !p.wishes("output", "received") {
		p.give("protection", api.ProtectionCheckpoints, "it is protected by checkpoints, as lockstep is made for Linux")
	}
	p.giveWindowsDisks()
	p.giveLocalTime()
	p.note("it has no network until it has the driver NetKVM from the virtio-win ISO")
	if p.sight.BitLocker {
		p.note("it uses BitLocker, and has no TPM here: have the recovery key at hand for each start, or turn BitLocker off before the import")
	}
}

const sataForLinux = "its disks are on SATA, as its Linux has drivers for that at boot, and none for virtio"

func (p *Plan) note(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

// told reports whether the user has set a field, even if only to its default.
func (p Plan) told(field string) bool {
	_, told := p.wished[field]
	return told
}

// wishes reports whether the user has set a field to one of its choices.
func (p Plan) wishes(field, choice string) bool {
	wish, _ := p.wished[field].(string)
	return strings.EqualFold(strings.TrimSpace(wish), choice)
}

// give sets a field for the guest's sake, unless the user has set it.
func (p *Plan) give(field, value, note string) {
	if !p.told(field) {
		p.Fields[field], p.derived = value, append(p.derived, field)
		p.note("%s", note)
	}
}

// noSATA says why the pair can't give a VM SATA disks; "" if it can.
func (p Plan) noSATA() string {
	if p.host.SATA == "ok" {
		return ""
	}
	return cmp.Or(p.host.SATA, "this host's release has no SATA disks")
}

func (p *Plan) giveWindowsDisks() {
	const needs = "Windows starts from a virtio disk only if it has done so before"
	switch {
	case p.wishes("disk_bus", "sata"):
	case p.told("disk_bus"):
		p.note("%s", needs)
	case p.noSATA() != "":
		p.Findings = append(p.Findings, p.waitsForSATA(needs))
	default:
		p.give("disk_bus", "sata", "its disks are on SATA, as "+needs)
	}
}

// waitsForSATA is the finding for a guest that needs SATA on a pair without it.
func (p Plan) waitsForSATA(why string) api.DiskFinding {
	return api.DiskFinding{
		Reason: api.Reason(moving.DiskDriver), Effect: string(moving.NoStart),
		Text: why + ". It needs SATA disks, but " + p.noSATA(),
		Cure: "Update both hosts before the import, or after it and then: duet vm set " + p.Name + " disk_bus=sata",
	}
}

// giveLocalTime takes the zone of the user's computer: neither a description nor a host knows the
// guest's, and people mostly work where their servers are.
func (p *Plan) giveLocalTime() {
	zone, err := timezone.Name(p.TimeZone)
	switch {
	case p.told("rtc"):
	case err != nil || zone == "" || zone == "UTC" || zone == "Etc/UTC":
		p.note("its clock has UTC, which Windows takes for local time; duet vm set %s rtc=ZONE names the guest's time zone", p.Name)
	default:
		p.give("rtc", zone, fmt.Sprintf("its clock has the local time of %s, the time zone of your computer; duet vm set %s rtc=ZONE names another", zone, p.Name))
	}
}

// giveCPUs gives an imported VM the processors that it had, as far as the pair allows and unless
// the user says otherwise.
func (p *Plan) giveCPUs() {
	if p.told("cpus") || p.was.Processors <= 1 {
		return
	}
	most, why := max(1, p.host.MaxCPUs), cmp.Or(p.host.MaxCPUsWhy, "this host's release has no VMs with several")
	for _, field := range [][2]string{{"protection", api.ProtectionLockstep}, {"output", "received"}} {
		if p.wishes(field[0], field[1]) {
			most, why = 1, fmt.Sprintf("%s=%s allows no more", field[0], field[1])
		}
	}
	if p.was.Processors > most {
		p.note("the VM had %d processors, and has %d here: %s", p.was.Processors, most, why)
	}
	n := min(p.was.Processors, most)
	if n > 1 {
		p.Fields["cpus"] = n
	}
	if n > 1 && p.windows() == "" {
		p.note("with %d processors the VM is protected by checkpoints; "+
			"a database with few clients is faster in lockstep: duet vm set %s cpus=1 protection=lockstep", n, p.Name)
	}
}

// Boot says how the VM boots here, and why, given what formats.Machine.Firmware has found.
func (p Plan) Boot(uefi, hasBIOS bool) (boot, why string) {
	if boot, told := p.Fields["boot"]; told {
		return strings.ToLower(strings.TrimSpace(fmt.Sprint(boot))), ""
	}
	switch {
	case p.was.UEFI:
		return "firmware", "it started by UEFI before"
	case uefi:
		return "firmware", "its first disk has an EFI system partition"
	case p.windows() != "" && p.was.BIOS:
		return "bios", "it started by a BIOS before"
	case p.windows() != "":
		return "bios", "Windows needs its own boot loader, and nothing says that it started by UEFI"
	case !hasBIOS:
		return "direct", "nothing says that it started by UEFI, and no BIOS could start it"
	case p.SectorBytes > 512:
		return "direct", "--sector-size is for all its disks, and a BIOS can't start one with such sectors"
	case p.Fields["cmdline"] != nil || p.Fix:
		return "direct", "only then do cmdline and --fix reach its kernel (boot=bios starts its own boot loader)"
	case p.was.BIOS:
		return "bios", "it started by a BIOS before"
	}
	return "bios", "its first disk has a boot sector"
}

// Loaders name what starts a guest's own boot loader, by the value of boot.
var Loaders = map[string]string{"firmware": "UEFI firmware", "bios": "a BIOS"}

// unbootable returns what keeps the first disk from starting in a way, whatever drivers it has.
func (p Plan) unbootable(boot string, s diskimage.Sample, sectorBytes int) (text, cure string) {
	cure = "With boot=direct the host loads its kernel"
	if p.windows() != "" {
		cure = "Windows needs the way of booting that it was installed with, boot=firmware or boot=bios, and the disk that it started from as the first"
	}
	switch {
	case boot == "firmware" && !s.EFI():
		return "its first disk has no EFI system partition", cure
	case boot == "bios" && !s.BIOS(sectorBytes):
		return "its first disk has no boot sector that a BIOS can read", cure
	case boot == "direct" && p.windows() != "":
		return "boot=direct starts only Linux", cure
	case boot == "firmware" && p.sight.NoDefaultLoader:
		return "its EFI system partition lacks EFI/BOOT/BOOTX64.EFI, and the old firmware's boot entries aren't imported",
			"Copy its boot loader to that name in the old system, or choose it once at the VM's screen: Boot Maintenance Manager, Boot From File"
	}
	return "", ""
}

// judge takes a finding about the guest's Linux into the plan.
func (p *Plan) judge(f api.DiskFinding) {
	switch {
	case f.Mend["disk_bus"] != "" && p.noSATA() == "":
		p.sight.needsSATA = true
		return
	case f.Mend["disk_bus"] != "":
		f = p.waitsForSATA(f.Text)
	case p.Fix && len(f.Mend) > 0 && (!p.told("mac") || f.Mend["mac"] == ""):
		f.Effect, f.Cure = string(moving.Hint), "The import fixes that"
	}
	p.sight.findings = append(p.sight.findings, f)
}

// IsObstacle reports whether a finding keeps the guest from starting.
func IsObstacle(f api.DiskFinding) bool { return f.Effect == string(moving.NoStart) }

// Obstacles are the findings that do.
func Obstacles(all []api.DiskFinding) []api.DiskFinding {
	return slices.DeleteFunc(slices.Clone(all), func(f api.DiskFinding) bool { return !IsObstacle(f) })
}
