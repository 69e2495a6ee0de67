package vmimport

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
)

// adapt gives the VM what its guest needs. It comes after Begin, as an archive in a pipe may show
// its first disk only then, and so that a field which an older release refuses doesn't end the
// import. first is nil if that disk is empty. A resumed import names the fields that it sets, since
// the first try may have had others.
func (im Import) adapt(ctx context.Context, m *formats.Machine, first *formats.Image, resumed bool) error {
	known := im.Plan
	im.Plan = im.Inspect(m, first)
	for _, note := range im.Notes {
		if !slices.Contains(known.Notes, note) {
			im.Note("%s", note)
		}
	}
	if !known.sight.seen && im.Warn != nil {
		im.Warn(Obstacles(im.Findings))
	}
	if err := im.chooseBoot(ctx); err != nil {
		return err
	}
	for _, field := range im.derived {
		err := im.change(ctx, object{field: im.Fields[field]})
		if refused, ok := errors.AsType[*api.Error](err); ok && (olderPartner(err) || refused.Status == http.StatusBadRequest) {
			im.Note("VM %s doesn't get %s=%.40s: %v. Set that before its first start", im.Name, field, im.Fields[field], err)
		} else if err != nil {
			return err
		} else if resumed {
			im.Note("VM %s gets %s=%.40s, as this command doesn't set that field", im.Name, field, im.Fields[field])
		}
	}
	return nil
}

// chooseBoot has a VM boot as it did, unless the user says how.
func (im Import) chooseBoot(ctx context.Context) error {
	boot, why := im.Boot(im.sight.uefi, im.sight.bios)
	if why == "" {
		return nil
	}
	by := Loaders[boot]
	if by == "" {
		im.Note("VM %s boots directly: the host loads its kernel, as %s", im.Name, why)
		return nil
	}
	switch err := im.change(ctx, object{"boot": boot}); {
	case olderPartner(err):
		im.Note("VM %s boots directly, though %s: the release of the other host lacks %s. After an update: duet vm set %[1]s boot=%[4]s", im.Name, why, by, boot)
	case err != nil:
		return err
	case im.windows() != "":
		im.Note("VM %s boots by %s, as %s", im.Name, by, why)
	case im.Fields["cmdline"] != nil:
		im.Note("VM %s boots by %s, as %s, so cmdline has no effect; with boot=direct it has", im.Name, by, why)
	default:
		im.Note("VM %s boots by %s, as %s; with boot=direct the host loads its kernel", im.Name, by, why)
	}
	return nil
}

// lateSATA returns a host that moves a guest to SATA when it finds, after the copy, that the guest
// needs that. The initrd of a disk that comes by a pipe can't be read earlier.
func (im Import) lateSATA() Host {
	after := func(ctx context.Context, d api.Disk) api.Disk {
		i := slices.IndexFunc(d.Findings, func(f api.DiskFinding) bool { return f.Mend["disk_bus"] != "" })
		if i < 0 {
			return d
		}
		if im.told("disk_bus") {
			d.Findings[i].Mend = nil // --fix must not overrule the user
		} else if err := im.change(ctx, d.Findings[i].Mend); err != nil {
			im.Note("VM %s doesn't get disk_bus=sata: %v", im.Name, err)
		} else {
			im.Note("%s", sataForLinux)
			d.Findings = slices.Delete(d.Findings, i, i+1)
		}
		return d
	}
	h := im.Host
	h.Import = func(ctx context.Context, vm, disk string, image io.Reader, size int64, asIs bool, sectorBytes int) (api.Disk, error) {
		d, err := im.Host.Import(ctx, vm, disk, image, size, asIs, sectorBytes)
		return after(ctx, d), err
	}
	h.ImportRest = func(ctx context.Context, vm, disk string, from int64, rest io.Reader) (api.Disk, error) {
		d, err := im.Host.ImportRest(ctx, vm, disk, from, rest)
		return after(ctx, d), err
	}
	return h
}
