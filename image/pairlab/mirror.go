package pairlab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/sparse"
	"github.com/duet-ft/duet/image/target"
)

const (
	// witnessBytes is the size of the witness's LUN.
	witnessBytes = 1 << 20
	// registrationBytes is what the mirror's target keeps in front of the volume.
	registrationBytes = 1 << 20
	// compareTries is how often disks are compared that are in use.
	compareTries = 50
)

// Mirrored reports whether the pair was started with its volume on the hosts' own disks.
func (p *Pair) Mirrored() bool { return p.cfg.Target == Mirror }

// Disks are a host's data disks: the mirror's, if the pair is Mirrored, Config.BlankDisksMiB, and
// those from AddDisk.
func (p *Pair) Disks(name string) []*drive.Drive {
	if h := p.hosts[name]; h != nil {
		return h.Drives()
	}
	return p.drives[name]
}

// AddDisk puts a blank disk of size bytes into a native host, beside those that it has.
func (p *Pair) AddDisk(name string, size int64) (*drive.Drive, error) {
	return p.hosts[name].AddDrive(size)
}

// Device is the name under which a native host lists a disk.
func Device(d *drive.Drive) string { return filepath.Join(native.DriveDir, filepath.Base(d.Socket())) }

// MirrorDisk is the disk that a host has in the mirror, by its own view m. It is the first one if
// the host is emulated, or has none.
func (p *Pair) MirrorDisk(name string, m api.Mirror) *drive.Drive {
	disks := p.Disks(name)
	used := func(d *drive.Drive) bool { return len(m.Disks) > 0 && Device(d) == m.Disks[0].Device }
	return disks[max(0, slices.IndexFunc(disks, used))]
}

// driveSizes are those of each host's data disks, in bytes.
func (p *Pair) driveSizes() (sizes []int64) {
	if p.Mirrored() {
		sizes = append(sizes, daemon.MirrorDataOffset+p.volumeBytes)
	}
	for _, mib := range p.cfg.BlankDisksMiB {
		sizes = append(sizes, int64(mib)<<20)
	}
	return sizes
}

// startWitness serves a blank LUN for a witness, if the hosts have data disks.
func (p *Pair) startWitness(ctx context.Context) error {
	if len(p.driveSizes()) == 0 {
		return nil
	}
	t, err := target.Start(ctx, target.Config{
		Dir: filepath.Join(p.cfg.Dir, "witness"), Size: witnessBytes, User: chapUser, Secret: p.keys.secret, QuickLogins: true,
	})
	if err == nil {
		p.Witness = &program{t}
	}
	return err
}

// WitnessLUN is how a host reaches Pair.Witness.
func (p *Pair) WitnessLUN(name string) *hostcfg.Volume { return p.unit(p.Witness, name) }

// makeMirror puts the volume on each host's first disk, pairs them, and prepares the witness.
func (p *Pair) makeMirror(ctx context.Context) error {
	var disks [2]daemon.Disk
	for i, name := range Names {
		d := p.Disks(name)[0]
		if err := sparse.CopyInto(d.Path(), daemon.MirrorDataOffset, p.volume); err != nil {
			return err
		}
		client, err := drive.Dial(d.Socket())
		if err != nil {
			return err
		}
		defer client.Close()
		disks[i] = client
	}
	var err error
	if p.mirrorID, err = daemon.FormatMirrorPair(disks[0], disks[1], p.volumeBytes, blockSize); err != nil {
		return err
	}
	lun := p.localUnit(p.Witness)
	return errors.Join(daemon.PrepareWitness(ctx, hostcfg.Witness{LUN: &lun}, Names[0], p.mirrorID), os.Remove(p.volume))
}

// openVolume opens the volume of a pair that is closed. A mirror's is read from the first host.
func (p *Pair) openVolume() (*os.File, error) {
	if p.Mirrored() {
		disk, err := os.Open(p.Disks(Names[0])[0].Path())
		if err != nil {
			return nil, err
		}
		defer disk.Close()
		if err := sparse.Write(p.volume, io.NewSectionReader(disk, daemon.MirrorDataOffset, p.volumeBytes), p.volumeBytes, 0o600); err != nil {
			return nil, err
		}
	}
	return os.Open(p.volume)
}

// login is how the lab itself logs in to the volume. It reaches a mirror only by the socket in a
// native host.
func (p *Pair) login() (iscsi.Config, error) {
	initiator, isid := nexus.Initiator(toolName), nexus.ISID(nexus.Daemon)
	if !p.Mirrored() {
		return nexus.Config(p.localUnit(p.Target), initiator, isid), nil
	}
	for _, name := range Names {
		if h := p.hosts[name]; p.Native() && h.Off() == nil {
			settings := p.hostConfig(name)
			return nexus.OnHost(nexus.Config(*settings.MirrorVolume(), initiator, isid), h.Native().Path(native.RunDir)), nil
		}
	}
	return iscsi.Config{}, errors.New("the lab reaches a mirrored volume only through a native host that is on")
}

// localUnit is how this process reaches the LUN of a target.
func (p *Pair) localUnit(t Target) hostcfg.Volume {
	return hostcfg.Volume{Portal: t.Portal(), Target: t.IQN(), User: chapUser, Secret: p.keys.secret}
}

// Mirror is the mirror as one host sees it.
func (p *Pair) Mirror(ctx context.Context, name string) (api.Mirror, error) {
	s, err := p.API(name).Status(ctx)
	if err != nil {
		return api.Mirror{}, err
	}
	if s.Mirror == nil {
		return api.Mirror{}, fmt.Errorf("host %s reports no mirror", name)
	}
	return *s.Mirror, nil
}

// DescribeMirror says how a mirror is, or why that isn't known.
func DescribeMirror(m api.Mirror, err error) string {
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%s %s, leader %q, disks %+v, witness %+v, resync %+v", m.State, m.WaitsFor, m.Leader, m.Disks, m.Witness, m.Resync)
}

// WaitMirror waits until a host sees the mirror as wanted, and returns that view.
func (p *Pair) WaitMirror(ctx context.Context, name, what string, wanted func(api.Mirror) bool) (m api.Mirror, err error) {
	err = p.wait(ctx, "host "+name+" to report "+what, func(ctx context.Context) (bool, string) {
		m, err = p.Mirror(ctx, name)
		return err == nil && wanted(m), DescribeMirror(m, err)
	})
	return m, err
}

// WaitMirrored waits until both hosts say that the disks are mirrored and that the witness, if
// there is one, can vote. It returns the leader.
func (p *Pair) WaitMirrored(ctx context.Context) (leader string, err error) {
	whole := func(m api.Mirror) bool {
		return m.State == api.MirrorMirrored && (m.Witness.OK || m.Witness.Address == "")
	}
	err = p.wait(ctx, "the disks to be mirrored", func(ctx context.Context) (bool, string) {
		a, errA := p.Mirror(ctx, Names[0])
		b, errB := p.Mirror(ctx, Names[1])
		leader = a.Leader
		return whole(a) && whole(b) && a.Leader == b.Leader, "a: " + DescribeMirror(a, errA) + "; b: " + DescribeMirror(b, errB)
	})
	return leader, err
}

// CompareDisks waits until the disks are mirrored, and compares the files behind each host's
// disk: the volume and the target's registrations. The product has no part in that.
//
// The hosts go on writing, and a write reaches one disk before the other. So a piece that differs
// is read again, and counts only if it never is the same on both.
func (p *Pair) CompareDisks(ctx context.Context) error {
	if _, err := p.WaitMirrored(ctx); err != nil {
		return err
	}
	var views [2]api.Mirror
	for i, name := range Names {
		var err error
		if views[i], err = p.WaitMirror(ctx, name, "its disk", func(api.Mirror) bool { return true }); err != nil {
			return err
		}
	}
	a, b := p.MirrorDisk(Names[0], views[0]), p.MirrorDisk(Names[1], views[1])
	for from, end := int64(daemon.MirrorDataOffset-registrationBytes), daemon.MirrorDataOffset+views[0].Bytes; ; from += drive.SectorSize {
		var err error
		if from, err = drive.FirstDifference(a.Path(), b.Path(), from, end); err != nil || from == end {
			return err
		}
		if err := sameSoon(ctx, a, b, from); err != nil {
			return err
		}
	}
}

// sameSoon waits for a moment at which the sector at off is the same on both drives.
func sameSoon(ctx context.Context, a, b *drive.Drive, off int64) error {
	for try := range compareTries {
		if at, err := drive.FirstDifference(a.Path(), b.Path(), off, off+drive.SectorSize); err != nil || at != off {
			return err
		}
		if err := Sleep(ctx, time.Duration(try)*time.Millisecond); err != nil {
			return err
		}
	}
	return fmt.Errorf("the mirrored disks differ at byte %d of the volume", off-daemon.MirrorDataOffset)
}

// UseDisk has a host take its first data disk into the mirror, as an owner does after replacing it.
func (p *Pair) UseDisk(ctx context.Context, name string, erase bool) error {
	choice := api.MirrorChoice{Host: name, Erase: erase}
	err := p.wait(ctx, "host "+name+" to list its disk", func(ctx context.Context) (bool, string) {
		list, err := p.API(name).LocalDisks(ctx)
		for _, d := range list {
			if d.Host == name && !d.Boot && d.Bytes == p.Disks(name)[0].Size() {
				choice.Device = d.Device
				return true, ""
			}
		}
		return false, fmt.Sprintf("%+v, %v", list, err)
	})
	if err == nil {
		_, err = p.API(name).ReplaceMirrorDisk(ctx, choice)
	}
	return err
}
