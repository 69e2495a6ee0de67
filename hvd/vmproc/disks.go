package vmproc

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
)

// A VM's disks change, but for a growth and the CD, only while nobody can start it. This process may have
// learned of them before that, and hear of the change late; so it looks again
// when it has won the VM and before it boots it, and the two copies of a VM
// compare where their disks lie before one follows the other.

// errChanged says that the disks aren't where this process has found them.
var errChanged = errors.New("its disks were changed a moment ago; start it again")

// unchanged looks whether the VM's machine and its disks are what they were when
// this process opened them, and returns the definition as it is now.
func (p *Process) unchanged(ctx context.Context) (def volume.Definition, err error) {
	now, err := p.look(ctx)
	if errors.Is(err, volume.ErrNotFound) {
		return def, unbootable(errors.New("it was deleted"))
	}
	if def = now.Definition; err != nil {
		return def, err
	}
	if err := def.Ready(); err != nil {
		return def, unbootable(err)
	}
	if now.Extends(p.share) && !sameCD(now, p.share) {
		return def, driver.ErrOutdated
	}
	if !p.hasDisks(now) {
		return def, unbootable(errChanged)
	}
	if !alike(def, p.def) || now.Extras != p.share.Extras {
		return def, driver.ErrOutdated
	}
	return def, nil
}

// lookFor is how long a look waits for a target that is away: as long as a read does.
const lookFor = time.Minute

// look returns the VM's share of the volume as it is now, and lets its disks grow to that.
func (p *Process) look(ctx context.Context) (volume.Share, error) {
	for begun := time.Now(); ; {
		asked := time.Now()
		share, err := p.warden.Look(ctx)
		if err == nil {
			p.links.read(board.CardSet(share.Definition.LinksDown()), asked)
			err = p.adopt(ctx, share)
		}
		if err != nil && ctx.Err() != nil {
			return share, errors.Join(err, ctx.Err())
		}
		if !errors.Is(err, warden.ErrNoVolume) || time.Since(begun) > lookFor {
			return share, err
		}
		select {
		case <-ctx.Done():
			return share, errors.Join(err, ctx.Err())
		case <-time.After(time.Second):
		}
	}
}

// places says where all lies that the VM has on the volume, for the other host to compare. It
// covers the sectors that the guest booted with, as the hosts don't hear of a growth at the same
// time; without sizes, all.
func (p *Process) places(drive int, sizes []uint64) string {
	var parts []string
	for i, d := range withDrive(p, drive, p.disks, nil) {
		if d == nil { // the guest's state names its disc
			parts = append(parts, "CD")
			continue
		}
		sectors := d.Sectors()
		if i < len(sizes) {
			sectors = min(sectors, sizes[i])
		}
		parts = append(parts, place(d, sectors))
	}
	if p.extras != nil {
		parts = append(parts, fmt.Sprintf("(%d)", p.extras.Extent().FirstLBA))
	}
	return strings.Join(parts, " ")
}

// place says where a disk's first sectors lie. Further extents are a checksum, to bound the text.
func place(d *volume.DiskIO, sectors uint64) string {
	blocks := sectors * volume.SectorSize / uint64(d.BlockSize())
	list := d.Extents(blocks)
	text := fmt.Sprintf("%d+%d", d.Extent().FirstLBA, blocks)
	if len(list) > 1 {
		text += fmt.Sprintf("/%08x", crc32.ChecksumIEEE(fmt.Append(nil, list)))
	}
	return text
}
