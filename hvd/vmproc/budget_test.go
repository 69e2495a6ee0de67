package vmproc

import (
	"errors"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/confine"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/transfer"
	"github.com/duet-ft/duet/hvd/vdisk"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/vm"
	"github.com/duet-ft/duet/hvd/writecache"
)

// TestBuffersFitBudget adds up the bounds of a VM's buffers, as if all were full at once.
func TestBuffersFitBudget(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	const (
		disks   = 16
		writes  = max(writecache.MaxBytes+disks*blk.MaxBytes, writecache.MaxLongBytes+vdisk.LongEpochDisks*blk.MaxBytes)
		both    = writes + transfer.MaxMemo*mem.PageSize + event.MaxData
		bitmaps = 8
	)
	for guest := uint64(16 << 30); guest <= 1<<40; guest *= 2 {
		pages := guest / mem.PageSize
		live := vm.LiveBuffers + driver.MaxWaiting + session.Buffers() + maxTape + pages*wire.SumSize
		full := both + bitmaps*pages/8 + max(live, vm.ReplicaBuffers)
		// A checkpoint's writes become those of the cache. It has no recordings and no resyncs, and
		// its own hashes begin when a state transfer has dropped those of the peer.
		checkpoints := vm.CheckpointBuffers + driver.MaxWaiting + session.Buffers() + pages*max(wire.SumSize, checkpoint.HashBytes)
		full = max(full, writes+bitmaps*pages/8+checkpoints)
		limitHeap(guest)
		heap := uint64(debug.SetMemoryLimit(-1))
		pageTables := 3 * 8 * pages // the process', the nested ones, and KVM's reverse map
		if full > heap || heap+pageTables > confine.Budget(guest) || confine.Reserve(guest) != confine.Budget(guest) {
			t.Errorf("%d GiB: buffers %d MiB, heap %d, budget %d, reserved %d",
				guest>>30, full>>20, heap>>20, confine.Budget(guest)>>20, confine.Reserve(guest)>>20)
		}
	}
}

func TestOutrunTransferSaysWhy(t *testing.T) {
	p := &Process{}
	err := p.seedFailed(&vm.OutrunError{Written: 64e6, Sent: 30e6, Share: 0.03})
	if !errors.Is(err, driver.ErrTooBusy) || p.news.reason != pair.ReasonGuestTooBusy || !strings.Contains(p.news.trouble, "64.0 MB") {
		t.Errorf("the driver gets %v, and the status has %q (%s)", err, p.news.trouble, p.news.reason)
	}
}
