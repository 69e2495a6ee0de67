package mirror

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// lateDisks is a host whose only disk is attached just when the others are listed.
type lateDisks struct {
	localdisk.Disks
	attach func()
}

func (l lateDisks) List() ([]api.LocalDisk, error) {
	l.attach()
	return nil, nil
}

// A peek often follows the drop of a disk, and then waits while that is opened again.
func TestPeekFindsADiskThatIsOpenedAgain(t *testing.T) {
	withSteppedPair(t, "follower", func(t *testing.T, p *steppedPair) {
		h := p.follower
		d := h.disk.Swap(nil)
		h.Disks = lateDisks{attach: func() { h.disk.Store(d) }}
		if copies := h.ownCopies(core.Extent{Len: 512}, allDisks); len(copies) != 1 || copies[0].Data == nil {
			t.Errorf("the copies are %+v", copies)
		}
	})
}
