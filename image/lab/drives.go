package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/lab/qemu"
)

// Bays say how an emulated host's drives are connected.
type Bays int

const (
	// SCSI puts them on one controller.
	SCSI Bays = iota
	// NVMe gives each a slot with native PCIe hot-plug, from which it is pulled without warning.
	NVMe
	// NVMeByACPI leaves those slots to the firmware, which has the kernel let go of a drive first.
	NVMeByACPI
)

// bayDir has a link to each drive that is in a host, and socketDir has their sockets.
func (l *Lab) bayDir(host string) string    { return filepath.Join(l.dir, host, "bays") }
func (l *Lab) socketDir(host string) string { return filepath.Join(l.sockets, host) }

func driveName(n int) string { return fmt.Sprint("data", n) }

// NewDrives makes blank data disks for the host of that name. sizes are in bytes.
func (l *Lab) NewDrives(host string, sizes []int64) (drives []*drive.Drive, err error) {
	if len(sizes) == 0 {
		return nil, nil
	}
	bays := l.bayDir(host)
	if err := errors.Join(os.RemoveAll(bays), os.MkdirAll(bays, 0o755), os.Mkdir(l.socketDir(host), 0o755)); err != nil {
		return nil, err
	}
	for n, size := range sizes {
		d, err := l.newDrive(host, n, size)
		if err != nil {
			return nil, err
		}
		drives = append(drives, d)
	}
	return drives, nil
}

// newDrive makes a blank drive in a host's bay n.
func (l *Lab) newDrive(host string, n int, size int64) (*drive.Drive, error) {
	d, err := drive.New(filepath.Join(l.dir, host, driveName(n)+".img"), filepath.Join(l.socketDir(host), driveName(n)), size)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.drives = append(l.drives, d)
	return d, os.Link(d.Path(), filepath.Join(l.bayDir(host), driveName(n)))
}

// Drives are the host's data disks, including those that are pulled.
func (h *Host) Drives() []*drive.Drive {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.cfg.Drives
}

// AddDrive puts a blank drive of size bytes beside the other ones of a native host, which may be
// running.
func (h *Host) AddDrive(size int64) (*drive.Drive, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.cfg.Native == "" || len(h.cfg.Drives) == 0 {
		return nil, errors.New("only a native host with data disks takes a further one")
	}
	d, err := h.lab.newDrive(h.cfg.Name, len(h.cfg.Drives), size)
	if err == nil {
		h.cfg.Drives = append(h.cfg.Drives, d)
	}
	return d, err
}

func cutPower(drives []*drive.Drive) (err error) {
	for _, d := range drives {
		err = errors.Join(err, d.PowerCut())
	}
	return err
}

// nativeDrives is native.Config.Drives.
func (h *Host) nativeDrives() *native.Drives {
	switch {
	case len(h.cfg.Drives) == 0:
		return nil
	case h.cfg.Fast != nil:
		return &native.Drives{Files: h.lab.bayDir(h.cfg.Name)}
	}
	return &native.Drives{Files: h.lab.bayDir(h.cfg.Name), Sockets: h.lab.socketDir(h.cfg.Name)}
}

// describeDrive describes drive n to QEMU. Each call names a new block node, since the one of a
// pulled disk stays. h.mu is held.
func (h *Host) describeDrive(n int) (node, device map[string]any) {
	h.nodes++
	name := fmt.Sprint("node", h.nodes)
	node = map[string]any{"driver": "nbd", "node-name": name, "server": map[string]any{"type": "unix", "path": h.cfg.Drives[n].Socket()}}
	device = map[string]any{"id": driveName(n), "drive": name, "serial": h.cfg.Name + "-" + driveName(n)}
	if h.cfg.Bays == SCSI {
		maps.Copy(device, map[string]any{"driver": "scsi-hd", "bus": "bays.0", "scsi-id": n, "werror": "report"})
	} else {
		maps.Copy(device, map[string]any{"driver": "nvme", "bus": qemu.Slot(n).Bus()})
	}
	return node, device
}

// driveArguments put the drives into bays, from which they can be pulled. h.mu is held.
func (h *Host) driveArguments() []string {
	if len(h.cfg.Drives) == 0 {
		return nil
	}
	var args []string
	switch h.cfg.Bays {
	case SCSI:
		args = append(args, "-device", "virtio-scsi-pci,id=bays")
	case NVMe:
		args = append(args, qemu.NativeHotPlug...)
	}
	for n, d := range h.cfg.Drives {
		if h.cfg.Bays != SCSI {
			args = append(args, qemu.Slot(n).Arguments()...)
		}
		if !d.Pulled() {
			node, device := h.describeDrive(n)
			nodeJSON, _ := json.Marshal(node) // strings and numbers can't fail
			deviceJSON, _ := json.Marshal(device)
			args = append(args, "-blockdev", string(nodeJSON), "-device", string(deviceJSON))
		}
	}
	return args
}

// PullDrive takes drive n out of the host, which may be running.
func (h *Host) PullDrive(ctx context.Context, n int) error {
	err := errors.Join(os.Remove(filepath.Join(h.lab.bayDir(h.cfg.Name), driveName(n))), h.Drives()[n].SetPulled(true))
	m := h.Machine()
	switch {
	case err != nil || !m.On():
		return err
	case h.cfg.Bays == NVMe:
		return m.Yank(ctx, qemu.Slot(n))
	}
	return m.Eject(ctx, driveName(n))
}

// InsertDrive undoes PullDrive. After the drive's Renew, it is a replacement.
func (h *Host) InsertDrive(ctx context.Context, n int) error {
	d := h.Drives()[n]
	err := errors.Join(d.SetPulled(false), os.Link(d.Path(), filepath.Join(h.lab.bayDir(h.cfg.Name), driveName(n))))
	m := h.Machine()
	if err != nil || !m.On() {
		return err
	}
	if h.cfg.Bays == NVMe {
		if err := m.WaitFree(ctx, qemu.Slot(n)); err != nil {
			return err
		}
	}
	h.mu.Lock()
	node, device := h.describeDrive(n)
	h.mu.Unlock()
	if err := m.Query(ctx, "blockdev-add", node, nil); err != nil {
		return err
	}
	return m.Query(ctx, "device_add", device, nil)
}
