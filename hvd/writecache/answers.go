package writecache

import "github.com/duet-ft/duet/hvd/virtio/blk"

// Plain says whether the reader of the guest's log knows only disks that answer when a request is done, as hosts of the release before do.
func (o *Outlet) Plain(yes bool) { o.plain = yes }

// Direct counts the changes that go to the volume past the Cache: the guest waits for them.
func (o *Outlet) Direct(more int) {
	o.direct += more
	o.unsynced, o.forced = true, false
}

// Past says that a flush has to go past the Cache, too.
func (o *Outlet) Past() bool { return o.plain || o.unsynced }

// Answers says how the guest's disks should answer. now is how they do.
//
// A flush of the Cache says nothing of a change that went past it. So a disk takes no requests between the two ways, until the volume has all.
func (o *Outlet) Answers(now blk.Answers) blk.Answers {
	switch {
	case o.plain:
		if now == blk.Done || o.Idle() {
			return blk.Done
		}
		o.Split() // the guest may never do it
		return blk.Nothing
	case o.unsynced && !o.synced():
		return blk.Nothing
	}
	o.full, o.crowded = o.lacksMemory(), o.outrunsVolume()
	switch epochs := o.Epochs(); {
	case o.full:
		if epochs == 1 {
			o.Split() // only an epoch that has ended makes room, and the guest's own flush isn't taken now
		}
		return blk.Nothing
	case o.crowded:
		return blk.Nothing
	case epochs >= MaxEpochs, now == blk.Changes && epochs > 1:
		return blk.Changes
	}
	return blk.All
}

// lacksMemory says that the memory for writes is used up, or hasn't been half free since.
func (o *Outlet) lacksMemory() bool {
	used := o.memory.copied + o.memory.shared/(MaxLongBytes/MaxBytes) + o.notes*noteSize + o.gated.bytes
	return used >= MaxBytes || o.full && used > MaxBytes/2
}

// outrunsVolume says that more waits to be sent than the volume has lately written. It holds until
// half of that is left, since each change of the answer is an entry in the log.
func (o *Outlet) outrunsVolume() bool {
	waits, most := o.gated, o.backlogLimit()
	for _, e := range o.epochs {
		waits = waits.plus(load{len(e.starts) + len(e.undone), e.unsent * SectorSize})
	}
	if o.crowded {
		waits = waits.plus(waits)
	}
	return !waits.below(most)
}

// synced has the volume sync once no change is under way past the Cache, and says whether it has.
func (o *Outlet) synced() bool {
	switch {
	case o.direct > 0:
		return false
	case !o.forced:
		o.Force()
		o.forced = true
		return false
	case o.Epochs() > 0:
		return false
	}
	o.unsynced, o.forced = false, false
	return true
}
