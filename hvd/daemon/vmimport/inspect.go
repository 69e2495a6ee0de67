package vmimport

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/boot/moving"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
	"github.com/duet-ft/duet/hvd/settings"
)

// inspectLimit is how long a guest's files are read, so that a plan arrives within a request's time.
const inspectLimit = time.Minute

// Inspect returns the plan as it is after a look at the first disk, or unchanged if that has been
// seen or isn't at hand: first is nil then.
func (p Plan) Inspect(m *formats.Machine, first *formats.Image) Plan {
	if p.sight.seen || first == nil && m.Disks[0].File != "" {
		return p
	}
	p.sight.seen = true
	p.sight.uefi, p.sight.bios = m.Firmware(first)
	if first == nil {
		p.obstacle("its first disk is empty", "Install a system from a CD, or import an image into that disk")
	} else {
		p.inspectDisk(first)
	}
	p.derive()
	return p
}

func (p *Plan) obstacle(text, cure string) {
	p.sight.findings = append(p.sight.findings, api.DiskFinding{
		Reason: api.ReasonImageUnbootable, Effect: string(moving.NoStart), Text: api.OneLine(text), Cure: cure,
	})
}

func (p *Plan) inspectDisk(first *formats.Image) {
	s, err := first.Sample()
	if err != nil { // the copy reports it, too
		p.sight.starts = "not checked: " + err.Error()
		return
	}
	p.sight.Installed = s.Installed(first.Disk())
	boot, _ := p.Boot(p.sight.uefi, p.sight.bios)
	text, cure := p.unbootable(boot, s, cmp.Or(p.SectorBytes, first.SectorSize()))
	if text != "" {
		p.obstacle(text, cure)
	} else if by := Loaders[boot]; by != "" {
		p.sight.starts = "its own boot loader, by " + by
	}
	switch {
	case p.windows() != "" || text != "" && !p.sight.NoDefaultLoader:
	case first.Disk() == nil:
		p.sight.starts = "not checked: the disk can only be read in order; unpack it into a file, and name that"
	default:
		p.inspectLinux(first, Loaders[boot] != "")
	}
}

// inspectLinux reads the guest's kernel, initrd and configuration.
func (p *Plan) inspectLinux(first *formats.Image, ownLoader bool) {
	cmdline, _ := p.Fields["cmdline"].(string)
	macs, sata := MACs(p.Fields), p.wishes("disk_bus", "sata")
	disk := &timedDisk{disk: first.Disk(), end: time.Now().Add(inspectLimit)}
	kernel, findings, err := readLinux(disk, first.Size, moving.Machine{
		Name: p.Name, MAC: macs[0], MoreMACs: macs[1:], Cmdline: cmdline, Disks: len(p.Disks), Firmware: ownLoader,
		SATA: sata, OnlyVirtio: p.told("disk_bus") && !sata,
	})
	switch {
	case disk.err != nil || errors.Is(err, errNotHere):
		p.sight.starts = "not checked: " + cmp.Or(disk.err, err).Error()
	case err != nil && !ownLoader && kernel == "":
		p.obstacle(err.Error(), "Only Linux can boot directly; boot=bios or boot=firmware starts a guest's own boot loader")
	case err != nil:
		p.sight.starts = cmp.Or(kernel, p.sight.starts)
		p.sight.unchecked = "the guest's drivers and configuration aren't checked: " + err.Error()
	default:
		p.sight.starts, p.sight.Linux = cmp.Or(kernel, p.sight.starts), true
		for _, f := range findings { // The texts may quote the untrusted image.
			p.judge(api.DiskFinding{Reason: api.Reason(f.Reason), Effect: string(f.Effect), Text: api.OneLine(f.Text), Cure: api.OneLine(f.Cure), Mend: f.Mend})
		}
	}
}

var errNotHere = errors.New("only duet for Linux on x86-64 checks the fields, and reads the guest's kernel and drivers")

// timedDisk keeps the first error, so that a slow or broken line isn't taken for a fault of the guest.
type timedDisk struct {
	disk io.ReaderAt
	end  time.Time
	err  error
}

// ReadAt implements io.ReaderAt.
func (d *timedDisk) ReadAt(p []byte, off int64) (n int, err error) {
	const piece = 4 << 20 // an initrd may be read in one call
	for n < len(p) && err == nil {
		if d.err == nil && time.Now().After(d.end) {
			d.err = fmt.Errorf("the guest's files couldn't be read within %v", inspectLimit)
		}
		if d.err != nil {
			return n, d.err
		}
		var k int
		k, err = d.disk.ReadAt(p[n:min(len(p), n+piece)], off+int64(n))
		if n += k; err != nil && !errors.Is(err, io.EOF) {
			d.err = err
		}
	}
	return n, err
}

// Found describes a VM as its files have it.
func Found(m *formats.Machine) api.ImportFound {
	found := api.ImportFound{
		Name: m.Name, MemoryMiB: m.MemoryMiB, Processors: m.Processors, UEFI: m.UEFI, BIOS: m.BIOS, MACs: m.MACs, LeftOut: m.LeftOut,
		SnapshotBytes: m.SnapshotBytes,
	}
	if m.UEFI {
		found.OldFirmware = "UEFI"
	} else if m.BIOS {
		found.OldFirmware = "BIOS"
	}
	for _, d := range m.Disks {
		found.Disks = append(found.Disks, api.ImportDisk{SizeBytes: d.Size, Empty: d.File == "", File: d.File})
	}
	return found
}

// Survey goes through all disks without copying them, and describes the VM and what the plan makes
// of it. The machine can't be imported afterwards.
func (p Plan) Survey(m *formats.Machine) (api.ImportFound, error) {
	p, sectors := p.Inspect(m, nil), make([]int, len(m.Disks))
	var notes []string
	for {
		i, image, err := m.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return api.ImportFound{}, fmt.Errorf("%s: %w", p.Path, err)
		}
		p.Disks[i].SizeBytes = max(p.Disks[i].SizeBytes, DiskSize(uint64(m.Disks[i].Size)))
		sectors[i] = cmp.Or(p.SectorBytes, image.SectorSize())
		if image.Note != "" {
			notes = append(notes, image.Note)
		}
		if i == 0 {
			p = p.Inspect(m, image)
		}
	}
	if m.SnapshotBytes > 0 {
		notes = append(notes, fmt.Sprintf("its snapshots take %s, which is read in addition to its disks; to save that time, delete them on ESXi first",
			settings.SizeText(uint64(m.SnapshotBytes+1<<20-1)>>20<<20)))
	}
	if p.sight.unchecked != "" {
		notes = append(notes, p.sight.unchecked)
	}
	found := Found(m)
	for i, n := range sectors {
		if n > 512 {
			found.Disks[i].SectorBytes = n
		}
	}
	found.UEFI, found.BIOS, found.System, found.Starts = p.sight.uefi, p.sight.bios, p.System(), p.sight.starts
	found.Plan, found.Notes, found.Findings, found.Networks = p.Definition(), append(p.Notes, notes...), p.Findings, p.networks
	found.Plan["boot"], found.BootWhy = p.Boot(found.UEFI, found.BIOS)
	return found, nil
}

// BootNote explains a plan's way of booting.
func BootNote(found api.ImportFound) string {
	boot, _ := found.Plan["boot"].(string)
	return "it boots by " + cmp.Or(Loaders[boot], "its Linux kernel") + ", as " + found.BootWhy
}
