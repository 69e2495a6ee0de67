package vmproc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
)

// A VM's disks change only while nobody can start it. This process may have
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
	if def.UUID != p.def.UUID || !slices.Equal(now.Disks, p.share.Disks) {
		return def, unbootable(errChanged)
	}
	if !alike(def, p.def) || now.Extras != p.share.Extras {
		return def, driver.ErrOutdated
	}
	return def, nil
}

// lookFor is how long a look waits for a target that is away: as long as a read does.
const lookFor = time.Minute

// look returns the VM's share of the volume as it is now.
func (p *Process) look(ctx context.Context) (volume.Share, error) {
	for begun := time.Now(); ; {
		share, err := p.warden.Look(ctx)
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

// places says where all lies that the VM has on the volume, for the other host to compare.
func (p *Process) places() string {
	if p.extras == nil {
		return layout(p.disks)
	}
	return fmt.Sprintf("%s (%d)", layout(p.disks), p.extras.Extent().FirstLBA)
}

// layout says where disks lie.
func layout(disks []*volume.DiskIO) string {
	var b strings.Builder
	for _, d := range disks {
		e := d.Extent()
		fmt.Fprintf(&b, "%d+%d ", e.FirstLBA, e.Blocks)
	}
	return strings.TrimSpace(b.String())
}
