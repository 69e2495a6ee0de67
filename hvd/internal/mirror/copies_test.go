package mirror

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/signature"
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

// busyDisks is a host whose only disk can't be opened while a read of it hangs.
type busyDisks struct {
	localdisk.Disks
	drive *countingDisk
	hangs *atomic.Bool
}

func (b busyDisks) List() ([]api.LocalDisk, error) {
	return []api.LocalDisk{{Device: "sda", Holds: signature.Mirror, Bytes: int64(len(b.drive.data))}}, nil
}

func (b busyDisks) Open(string) (localdisk.Disk, error) {
	if b.hangs.Load() {
		return nil, errors.New("it is in use")
	}
	return b.drive, nil
}

// Without the disk's copy, the owner would be advised to overwrite the sector with zeros.
func TestPeekWaitsForADroppedDiskToClose(t *testing.T) {
	withSteppedPair(t, "follower", func(t *testing.T, p *steppedPair) {
		h, hangs := p.follower, new(atomic.Bool)
		h.Disks = busyDisks{drive: h.drive, hangs: hangs}
		_, _, release := h.hold()
		hangs.Store(true)
		time.AfterFunc(7*time.Second, func() {
			hangs.Store(false)
			release()
		})
		h.closeDisk()
		if copies := h.ownCopies(core.Extent{Len: 512}, allDisks); len(copies) != 1 || copies[0].Data == nil {
			t.Errorf("the copies are %+v", copies)
			time.Sleep(peekLimit) // The fake clock stops when the test returns.
		}
	})
}
