package pairlab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/sparse"
)

const (
	// guestDisk is the name of the guest's disk.
	guestDisk = "root"
	// blockSize is the volume's, in bytes.
	blockSize = 512
	// metadataMiB is room on the volume for the metadata beside the guests' disks.
	metadataMiB = 64
)

// makeVolume makes the volume's file: formatted, with the guests' definitions and disks. Only what isn't zero is
// written, so a copy in a cache wouldn't be faster.
func makeVolume(ctx context.Context, path, guestImage string, cfg Config) (size int64, err error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := os.Stat(guestImage)
	if err != nil {
		return 0, err
	}
	size = int64(metadataMiB+cfg.FreeMiB) << 20
	for n := range cfg.guests() {
		disk := int64(defineGuest(guestAt(n), info.Size(), cfg).Disks[0].SizeBytes)
		if cfg.Target == Mirror { // a resync or scrub reads all of it
			size += (disk>>20 + 1) << 20
		} else {
			size += max(disk, guest.SizeMiB<<20)
		}
	}
	if err := f.Truncate(size); err != nil {
		return 0, err
	}
	blocks, err := volume.NewFile(f, blockSize)
	if err != nil {
		return 0, err
	}
	if err := volume.Format(ctx, blocks); err != nil {
		return 0, err
	}
	v, err := volume.Open(ctx, blocks)
	if err != nil {
		return 0, err
	}
	for n := range cfg.guests() {
		if err := addGuest(ctx, v, guestAt(n), guestImage, cfg); err != nil {
			return 0, err
		}
	}
	return size, f.Close()
}

func defineGuest(g station, diskBytes int64, cfg Config) volume.Definition {
	def := volume.Definition{
		Name: g.name, Slot: volume.AutoSlot, MemoryMiB: GuestMemoryMiB, MAC: lab.MAC(g.number), Output: cfg.Output,
		Disks: []volume.DiskDef{{Name: guestDisk, SizeBytes: uint64(diskBytes)}},
	}
	if cfg.Images != nil && cfg.Images.Minimal {
		def.MemoryMiB, def.Cmdline = guest.MinimalMemoryMiB, guest.MinimalCmdline
	}
	if cfg.modelled() {
		def.MemoryMiB, def.Cmdline = modelguest.MemoryMiB, modelguest.Cmdline(lab.IP(g.number))
	}
	if cfg.Profile != nil {
		def.Disks[0].SizeBytes = cfg.Profile.DiskBytes()
	}
	if def.CPUs = cfg.CPUs; cfg.CPUs == 1 {
		def.Protection = volume.ProtectionCheckpoints
	}
	if cfg.Define != nil {
		cfg.Define(&def)
	}
	return def
}

// addGuest puts a guest on the volume, with its disk.
func addGuest(ctx context.Context, v *volume.Volume, g station, guestImage string, cfg Config) error {
	image, err := os.Open(guestImage)
	if err != nil {
		return err
	}
	defer image.Close()
	info, err := image.Stat()
	if err != nil {
		return err
	}
	def, err := define.Create(ctx, v, defineGuest(g, info.Size(), cfg))
	if err != nil {
		return err
	}
	return v.Fill(ctx, def, guestDisk, volume.DiskPartial, func(ctx context.Context, d *volume.DiskIO) error {
		_, err := volume.CopyImage(ctx, d, image, info.Size(), true, nil)
		return err
	})
}

// OnVolume runs do on the volume while the hosts use it, as another host of the pair's storage network would.
func (p *Pair) OnVolume(ctx context.Context, do func(v *volume.Volume) error) error {
	cfg, err := p.login()
	if err != nil {
		return err
	}
	s, err := iscsi.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	defer s.Close()
	// The hosts' reservation lets those write only that are registered.
	if err := s.Join(ctx); err != nil {
		return err
	}
	v, err := volume.Open(ctx, s)
	if err == nil {
		err = do(v)
	}
	return errors.Join(err, s.Leave(ctx))
}

// SetOutput changes the VM's level of the output rule; copies that start from now on follow it.
func (p *Pair) SetOutput(ctx context.Context, level string) error {
	return p.OnVolume(ctx, func(v *volume.Volume) error {
		return v.Modify(ctx, p.guest.name, func(d *volume.Definition) { d.Output = level })
	})
}

// Fsck ends the hosts and the target and checks the guest's file system. The volume stays as it is: e2fsck gets a copy
// of the partition. After a guest that didn't shut down, its journal is replayed there first, as a mount would. The
// error says what e2fsck found.
func (p *Pair) Fsck(ctx context.Context) error {
	if err := p.Close(); err != nil {
		return err
	}
	f, err := p.openVolume()
	if err != nil {
		return err
	}
	defer f.Close()
	blocks, err := volume.NewFile(f, blockSize)
	if err != nil {
		return err
	}
	v, err := volume.Open(ctx, blocks)
	if err != nil {
		return err
	}
	e, err := v.Disk(ctx, p.guest.name, guestDisk)
	if err != nil {
		return err
	}
	part := filepath.Join(p.cfg.Dir, "guest-partition.img")
	defer os.Remove(part)
	size := int64(e.Blocks) * blockSize
	if err := sparse.Write(part, io.NewSectionReader(f, int64(e.FirstLBA)*blockSize, size), size, 0o600); err != nil {
		return err
	}
	if out, err := e2fsck(ctx, "-y", "-E", "journal_only", part); err != nil {
		return fmt.Errorf("the journal of the guest's file system can't be replayed: %w: %s", err, out)
	}
	if out, err := e2fsck(ctx, "-fn", part); err != nil {
		return fmt.Errorf("the guest's file system isn't clean: %w: %s", err, out)
	}
	return nil
}

func e2fsck(ctx context.Context, args ...string) (output string, err error) {
	bin := "e2fsck"
	if path, err := exec.LookPath(bin); err == nil {
		bin = path
	} else {
		bin = "/sbin/" + bin // a user's PATH may lack it
	}
	out, err := exec.CommandContext(ctx, bin, args...).CombinedOutput()
	if errors.Is(err, os.ErrNotExist) {
		err = errors.New("e2fsck is missing: install the package e2fsprogs")
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	return strings.Join(lines[max(0, len(lines)-10):], "; "), err
}
