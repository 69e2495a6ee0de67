package disks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/boot/moving"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/volume"
)

// CheckImage implements ops.CheckImage.
func (s *Jobs) CheckImage(ctx context.Context, vm, disk string, sample diskimage.Sample) (api.ImageCheck, error) {
	v, err := s.cfg.Volume.Volume()
	if err != nil {
		return api.ImageCheck{}, err
	}
	if _, err := s.disk(ctx, vm, disk); err != nil {
		return api.ImageCheck{}, err
	}
	def, err := s.cfg.Volume.Definition(ctx, vm)
	if err != nil {
		return api.ImageCheck{}, err
	}
	what, note, err := def.TakesImage(disk, sample)
	if err != nil {
		return api.ImageCheck{}, storage.Refusal(err)
	}
	if err := stopped(ctx, v, def); err != nil {
		return api.ImageCheck{}, err
	}
	return api.ImageCheck{What: what, Note: note}, nil
}

// ImportDisk implements ops.Importer. It checks the image first, so that one that is too large, or
// isn't a disk image, doesn't destroy the disk's content.
func (s *Jobs) ImportDisk(ctx context.Context, vm, disk string, image io.Reader, size int64, sectorBytes int) (api.Disk, error) {
	return s.importDisk(ctx, vm, disk, 0, image, func(def volume.Definition, image io.Reader) (io.Reader, int, error) {
		if err := def.Takes(disk, size); err != nil {
			return nil, 0, err
		}
		sample, whole, err := diskimage.Start(image, size)
		if err == nil {
			_, _, err = def.TakesImage(disk, sample)
		}
		if err != nil {
			return nil, 0, err
		}
		v, err := s.cfg.Volume.Volume()
		if err == nil {
			whole, err = v.MayReplace(ctx, vm, disk, whole)
		}
		return whole, cmp.Or(sectorBytes, sample.SectorSize()), err
	})
}

// ImportAsIs implements ops.Importer.
func (s *Jobs) ImportAsIs(ctx context.Context, vm, disk string, file io.Reader, size int64, sectorBytes int) (api.Disk, error) {
	return s.importDisk(ctx, vm, disk, 0, file, func(def volume.Definition, file io.Reader) (io.Reader, int, error) {
		return file, sectorBytes, def.Takes(disk, size)
	})
}

// importDisk writes an image to a disk, starting at byte from. The image may be a
// diskimage.Layered. begin gets its base, and returns that and its sector size, or 0 if that is unknown.
func (s *Jobs) importDisk(ctx context.Context, vm, disk string, from int64, image io.Reader,
	begin func(def volume.Definition, base io.Reader) (io.Reader, int, error),
) (api.Disk, error) {
	note := ""
	var findings []api.DiskFinding
	err := s.run(ctx, jobs.Spec{Kind: api.JobImport, VM: vm, Target: disk, Lock: status.Importing}, func(ctx context.Context, h held) error {
		layered := *diskimage.AsLayered(image)
		base, sectorBytes, err := begin(h.def, layered.Base)
		if err != nil {
			return err
		}
		layered.Base = base
		var written int64
		err = h.vol.FillWithImage(ctx, h.def, disk, sectorBytes, func(ctx context.Context, to *volume.DiskIO) error {
			if written, err = volume.CopyLayered(ctx, to, from, &layered, h.job.Progress); err != nil {
				return err
			}
			return h.hold.Renew(ctx)
		})
		if err != nil {
			return err
		}
		s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskImported, vm, "disk", disk, "bytes", written)
		if h.def.FirstDisk() == disk {
			reason, values := willStart(ctx, h, cmp.Or(sectorBytes, h.def.SectorBytes(disk)))
			note = api.OneLine(s.cfg.Report.Emit(api.EventDisk, reason, vm, values...).What)
			if reason == api.ReasonImageBootable {
				findings = s.lacks(ctx, h)
			}
		}
		return nil
	})
	if err != nil {
		return api.Disk{}, err
	}
	changed, err := s.changedDisk(ctx, vm, disk)
	changed.Note, changed.Findings = note, findings
	return changed, err
}

// willStart returns the event that reports what a held VM will boot, or why it can't.
func willStart(ctx context.Context, h held, sectorBytes int) (reason api.Reason, values []any) {
	from, err := h.vol.OpenDisk(ctx, h.def.Name, h.def.FirstDisk())
	if err == nil {
		var what string
		if what, err = starts(h.def, readerAt{ctx, from}, int64(from.Sectors())*volume.SectorSize, sectorBytes); err == nil {
			return api.ReasonImageBootable, []any{"kernel", what}
		}
	}
	return api.ReasonImageUnbootable, []any{"disk", h.def.FirstDisk(), "error", err}
}

// starts returns what a VM boots from a disk. The error suggests another boot mode if one may help.
func starts(def volume.Definition, disk io.ReaderAt, size int64, sectorBytes int) (string, error) {
	sample, err := diskimage.Read(disk, size)
	if err != nil {
		return "", err
	}
	on, loader := sample.Installed(disk), map[bool]string{true: volume.BootFirmware, false: volume.BootBIOS}[sample.EFI()]
	windows := on.Windows != "" && !on.Linux
	switch {
	case windows && !sample.EFI() && !sample.BIOS(sectorBytes):
		return "", fmt.Errorf("it has %s, but neither an EFI system partition nor a boot sector that a BIOS can read", on.Windows)
	case windows && (!def.OwnLoader() || def.Boot == volume.BootFirmware && !sample.EFI()):
		return "", fmt.Errorf("it has %s, so let its own boot loader start it: duet vm set %s boot=%s", on.Windows, def.Name, loader)
	case def.Boot == volume.BootBIOS && sectorBytes != volume.SectorSize:
		return "", fmt.Errorf("it has sectors of %d bytes, and a BIOS reads only those of 512: duet vm set %s boot=firmware", sectorBytes, def.Name)
	case def.Boot == volume.BootBIOS && sample.BootCode():
		return "its own boot loader, by a BIOS", nil
	case def.Boot == volume.BootBIOS:
		other := map[bool]string{true: volume.BootFirmware, false: volume.BootDirect}[sample.EFI()]
		return "", fmt.Errorf("it has no boot code in its first sector, from which a BIOS starts: duet vm set %s boot=%s", def.Name, other)
	case def.Boot == volume.BootFirmware && sample.EFI():
		return "its own boot loader, by UEFI firmware", nil
	case def.Boot == volume.BootFirmware:
		return "", fmt.Errorf("it has no EFI system partition, from which the firmware starts; have the host load its kernel: duet vm set %s boot=direct", def.Name)
	}
	kernel, err := boot.Look(disk, size, def.Cmdline)
	if err != nil && sample.EFI() { // The fix comes first, since a long line is cut.
		err = fmt.Errorf("it has an EFI system partition, so let its own boot loader start it: duet vm set %s boot=firmware (%w)", def.Name, err)
	} else if err != nil && sample.BIOS(sectorBytes) {
		err = fmt.Errorf("it has a boot sector, so let its own boot loader start it: duet vm set %s boot=bios (%w)", def.Name, err)
	}
	return kernel, err
}

// lacks returns the problems that the imported system on a held VM's first disk will have there.
func (s *Jobs) lacks(ctx context.Context, h held) []api.DiskFinding {
	m := moving.Machine{Name: h.def.Name, MAC: h.def.MAC, Cmdline: h.def.Cmdline, Disks: len(h.def.Disks), Firmware: h.def.OwnLoader()}
	m.SATA = h.def.Bus(h.def.FirstDisk()) == volume.BusSATA
	if h.def.CD != "" {
		m.Disks--
	}
	for _, n := range h.def.MoreNICs {
		m.MoreMACs = append(m.MoreMACs, n.MAC)
	}
	from, err := h.vol.OpenDisk(ctx, h.def.Name, h.def.FirstDisk())
	var all []moving.Finding
	if err == nil {
		all, err = boot.Moving(readerAt{ctx, from}, int64(from.Sectors())*volume.SectorSize, m)
	}
	if err != nil {
		s.cfg.Report.Log(fmt.Sprintf("VM %s: nobody knows what its image lacks in it: %v", h.def.Name, err))
	}
	var list []api.DiskFinding
	for _, f := range all { // The texts may quote the untrusted image.
		list = append(list, api.DiskFinding{Reason: api.Reason(f.Reason), Effect: string(f.Effect), Text: api.OneLine(f.Text), Cure: api.OneLine(f.Cure), Mend: f.Mend})
	}
	return list
}

const exportPiece = 1 << 20

// ExportDisk implements ops.ExportDisk. It writes the last piece only after it has released the VM,
// because a client that has all bytes goes on to its next command.
func (s *Jobs) ExportDisk(ctx context.Context, vm, disk string, size func(n int64), w io.Writer) error {
	var last []byte
	err := s.run(ctx, jobs.Spec{Kind: api.JobExport, VM: vm, Target: disk, Lock: status.Exporting}, func(ctx context.Context, h held) error {
		from, err := h.vol.OpenDisk(ctx, vm, disk)
		if err != nil {
			return err
		}
		total := int64(from.Sectors()) * volume.SectorSize
		size(total)
		buf := make([]byte, exportPiece)
		for at := int64(0); at < total; at += exportPiece {
			p := buf[:min(exportPiece, total-at)]
			if err := from.Read(ctx, uint64(at/volume.SectorSize), p); err != nil {
				return err
			}
			if at+exportPiece >= total { // If the hold was lost, the export must stay incomplete.
				last = p
				return h.hold.Renew(ctx)
			}
			if _, err := w.Write(p); err != nil {
				return err
			}
			h.job.Progress(at+int64(len(p)), total)
		}
		return nil
	})
	if err == nil {
		_, err = w.Write(last)
	}
	return err
}

// CopyDisk implements ops.CopyDisk. It holds both the source's VM and the target's.
func (s *Jobs) CopyDisk(ctx context.Context, vm, disk string, to api.DiskName) (api.Disk, error) {
	if to.VM == vm && to.Disk == disk {
		return api.Disk{}, api.Errorf(http.StatusBadRequest, "disk %s of VM %s can't be copied onto itself", disk, vm)
	}
	return s.changeDisk(ctx, jobs.Spec{Kind: api.JobCopy, VM: to.VM, Target: to.Disk, Lock: status.Copying}, func(ctx context.Context, target held) error {
		if to.VM == vm {
			return s.copyDisk(ctx, target, target, disk, to.Disk)
		}
		v, err := s.cfg.Volume.Volume()
		if err != nil {
			return err
		}
		j, err := s.beginFor(ctx, v, jobs.Spec{VM: vm, Target: disk, Lock: status.Exporting}, func(ctx context.Context, source held) error {
			return s.copyDisk(ctx, source, target, disk, to.Disk)
		})
		if err != nil {
			return err
		}
		return j.Wait(ctx)
	})
}

// copyDisk copies a disk within a held VM, or between two. It creates the target disk if needed.
func (s *Jobs) copyDisk(ctx context.Context, source, target held, disk, to string) error {
	from, err := source.vol.OpenDisk(ctx, source.def.Name, disk)
	if err != nil {
		return err
	}
	n := from.Sectors() * volume.SectorSize
	into, err := target.vol.OpenAnyDisk(ctx, target.def.Name, to)
	switch {
	case errors.Is(err, volume.ErrNotFound):
		if err := target.vol.AddDisk(ctx, target.def, volume.DiskDef{Name: to, SizeBytes: n}); err != nil {
			return err
		}
	case err != nil:
		return err
	default:
		if has := into.Sectors() * volume.SectorSize; has < n {
			return fmt.Errorf("%w: disk %s of VM %s has %d bytes, and disk %s of VM %s %d: grow it first", volume.ErrInvalid, to, target.def.Name, has, disk, source.def.Name, n)
		}
	}
	err = target.vol.FillWithImage(ctx, target.def, to, source.def.SectorBytes(disk), func(ctx context.Context, io *volume.DiskIO) error {
		// The source's job is the target's or a step of it, so the target shows the progress.
		_, err := volume.CopyImage(ctx, io, readerAt{ctx, from}, int64(n), false, source.job.Progress)
		if err != nil {
			return err
		}
		return errors.Join(source.hold.Renew(ctx), target.hold.Renew(ctx))
	})
	if err == nil {
		s.cfg.Report.Emit(api.EventDisk, api.ReasonDiskCopied, target.def.Name, "disk", to, "source_disk", disk, "source_vm", source.def.Name)
	}
	return err
}

// readerAt reads a disk at any byte offset.
type readerAt struct {
	ctx  context.Context
	disk *volume.DiskIO
}

func (r readerAt) ReadAt(p []byte, off int64) (int, error) {
	const sector = volume.SectorSize
	skip := off % sector
	whole := p
	if skip != 0 || len(p)%sector != 0 {
		whole = make([]byte, (skip+int64(len(p))+sector-1)/sector*sector)
	}
	if err := r.disk.Read(r.ctx, uint64(off/sector), whole); err != nil {
		return 0, err
	}
	if len(whole) > len(p) || skip != 0 {
		copy(p, whole[skip:])
	}
	return len(p), nil
}
