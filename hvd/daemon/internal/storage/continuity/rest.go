package continuity

import (
	"context"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/writecache"
)

// spread is the number of intervals between a disk's samples, from its first page to its last.
const spread = 8

// Rest holds samples of a stopped VM's disks. They detect a copy of the volume that lacks some of
// its data, and an older state of a VM whose process wrote no stamps.
type Rest struct {
	// Stamp and Epoch date the samples. Once either has advanced, the disks may have changed.
	Stamp uint64 `json:"stamp,omitempty"`
	Epoch uint64 `json:"epoch"`
	// Stopped is an epoch that the arbiter block had reached when the VM's last run was over.
	Stopped uint64 `json:"stopped,omitempty"`
	// Pages is the size of each disk.
	Pages []uint64 `json:"pages"`
	// Sums are the hashes of the pages that places returns. An unreadable page has 0.
	Sums []uint32 `json:"sums"`
	// Settled is set once the samples have been taken a second time. A write that was still in
	// flight the first time would otherwise cause a false alarm.
	Settled bool `json:"settled,omitempty"`
}

// places returns the pages that the guest wrote last, and some that are spread over each disk.
func places(last stamp.Stamp, pages []uint64) (list []writecache.Place) {
	for _, p := range last.Places {
		list = append(list, writecache.Place{Disk: int(p.Disk), Page: p.Sector * writecache.SectorSize / writecache.PageSize})
	}
	for disk, n := range pages {
		for i := range uint64(spread + 1) {
			list = append(list, writecache.Place{Disk: disk, Page: (max(n, 1) - 1) * i / spread})
		}
	}
	return list
}

func (vm *surveyed) sums(ctx context.Context, pages []uint64) ([]uint32, error) {
	list := places(vm.Newest, pages)
	sums := make([]uint32, len(list))
	var all errgroup.Group
	all.SetLimit(readsAtOnce)
	for i, at := range list {
		all.Go(func() error {
			page, err := vm.store.ReadPage(ctx, at)
			if len(page) == writecache.PageSize {
				sums[i] = uint32(xxh3.Hash(page)) | 1
			}
			return err
		})
	}
	return sums, all.Wait()
}

// unchanged reports whether nobody has held or started the VM since the survey.
func (vm *surveyed) unchanged(ctx context.Context) (bool, error) {
	now, err := vm.store.Check(ctx, stamp.Proof{})
	return err == nil && now.Block == vm.Block && now.Newest == vm.Newest, err
}

func (r Rest) key(slot int) string { return fmt.Sprint(slot, r.Stamp, r.Sums) }

// rests reports whether a VM's disks match the samples, or may rightly have changed since.
func (s *survey) rests(ctx context.Context, vm *surveyed, r Rest) (bool, error) {
	switch {
	case !vm.Reaches(stamp.Proof{Epoch: r.Stopped}):
		return false, nil
	case vm.Newest.Number != r.Stamp, vm.Block.Epoch > r.Epoch, vm.Block.Epoch == 0, len(r.Pages) > len(vm.store.Disks),
		s.verified[r.key(vm.def.Slot)]:
		return true, nil
	}
	sums, err := vm.sums(ctx, r.Pages)
	if err != nil {
		return false, err
	}
	if slices.EqualFunc(sums, r.Sums, func(a, b uint32) bool { return a == b || a == 0 || b == 0 }) {
		s.verified[r.key(vm.def.Slot)] = true
		return true, nil
	}
	same, err := vm.unchanged(ctx)
	return !same, err
}

// needsRest reports whether a VM is stopped, and its samples are missing or not settled.
func (vm *surveyed) needsRest(slot Slot) bool {
	stopped := vm.Block.Epoch != 0 && vm.Block.Kind == pair.Free || vm.Block.Parked()
	current := slot.Rest.Settled && slot.Rest.Epoch == vm.Block.Epoch && slot.Rest.Stamp == vm.Newest.Number
	return stopped && len(vm.store.Disks) > 0 && !current
}

// rest takes samples of a VM, after a flush that followed the survey. ok is false if the VM was
// started or held meanwhile.
func (vm *surveyed) rest(ctx context.Context, slot Slot) (r Rest, ok bool, err error) {
	r = Rest{Stamp: vm.Newest.Number, Epoch: vm.Block.Epoch, Settled: slot.Rest.Epoch == vm.Block.Epoch}
	if slot.Ran != 0 {
		r.Stopped = min(slot.Ran+1, r.Epoch)
	}
	for _, d := range vm.store.Disks {
		r.Pages = append(r.Pages, d.Sectors()*writecache.SectorSize/writecache.PageSize)
	}
	if r.Sums, err = vm.sums(ctx, r.Pages); err != nil {
		return r, false, err
	}
	ok, err = vm.unchanged(ctx)
	return r, ok, err
}
