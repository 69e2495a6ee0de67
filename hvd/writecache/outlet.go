package writecache

import "slices"

const (
	// MaxBytes is how much of what a guest was told is written may wait for the volume, in bytes. Then the guest does.
	MaxBytes = 32 << 20
	// MaxLongBytes is MaxBytes for long writes (see Limits): an epoch of them, and half of the next.
	MaxLongBytes = 3 * MaxBytes
	// MaxEpochs is how many epochs may wait before the guest's flushes do. A guest whose flushes take no time never writes for several of its
	// clients at once, and the volume syncs for each.
	MaxEpochs = 4
)

// Outlet is one copy's way out, behind the gate that holds back what its guest does (hvd/lockstep): to the volume for what the guest was told
// is written, and to everybody else for what it says. The zero value is that of a secondary that stands where its log begins, or of a guest at its
// first instruction.
//
//	guest --Made--> held --Left--> Cache --> volume
//	                      --Say----> waits for the flushes before it --> the world
//
// What a secondary makes goes to its Cache at once, and no further until GoLive.
type Outlet struct {
	Cache
	live    bool
	session uint64    // by which all was written that the Cache takes for written
	held    []Command // that the gate holds
	gated   load      // the changes among these
	base    uint64    // changes before the present log

	flushed uint64 // what the volume has to have before the guest says more
	says    []saying
	saved   []saying // for the log's base

	doubtful bool // until Resume, nobody knows what the volume has
	waits    []leaving

	full    bool // the guest waits for memory
	crowded bool // the guest waits for the volume to catch up

	plain    bool // the log's reader knows only disks that answer when a request is done
	direct   int  // changes under way past the Cache
	unsynced bool // there were some, and the volume may lose them
	forced   bool // it was asked to sync them
}

// saying is something that happens once the volume has the first changes.
type saying struct {
	behind uint64
	do     func()
}

// leaving is what the gate has let go: the oldest that it held, or something that the guest says, maybe behind a flush.
type leaving struct {
	flush bool
	say   func()
}

// Made takes a change or a flush (Sync) of which the guest was told that it is done, as it is made.
func (o *Outlet) Made(x Command) {
	o.held = append(o.held, x)
	o.gated = o.gated.plus(x.load())
	if !o.live {
		o.Left()
	}
}

// Left says that the gate has let the oldest go that Made took.
func (o *Outlet) Left() { o.leave(leaving{}) }

// Say has do called once the volume has all that the guest had flushed when the gate let it go. The calls come by Leave, in their order.
func (o *Outlet) Say(do func()) { o.leave(leaving{say: do}) }

// Sync is Say behind a flush that the guest waits for.
func (o *Outlet) Sync(do func()) { o.leave(leaving{flush: true, say: do}) }

func (o *Outlet) leave(x leaving) {
	if o.doubtful {
		o.waits = append(o.waits, x)
		return
	}
	if x.flush {
		o.flushed = o.Split()
	}
	if x.say != nil {
		o.says = append(o.says, saying{o.flushed, x.say})
		return
	}
	r := pop(&o.held)
	o.gated = o.gated.minus(r.load())
	switch r.Op {
	case Write:
		o.Cache.Write(r.Disk, r.Sector, r.Data)
	case Discard:
		o.Cache.Discard(r.Disk, r.Sector, r.Len)
	case Sync:
		o.flushed = o.Flush()
	}
}

// Leave does what may be done now. What is done may call it again.
func (o *Outlet) Leave() {
	for len(o.saved) > 0 && o.saved[0].behind <= o.Durable() {
		pop(&o.saved).do()
	}
	for len(o.says) > 0 && o.says[0].behind <= o.Durable() {
		pop(&o.says).do()
	}
}

// pop takes the first of a queue, in a time that doesn't grow with the queue's length.
func pop[T any](queue *[]T) T {
	q := *queue
	first := q[0]
	clear(q[:1])
	if *queue = q[1:]; len(q) == 1 {
		*queue = q[:0] // the room is used again
	}
	return first
}

// Unsaid is how many things that the gate has let go wait here for the volume. The caller bounds them: it stops a guest that has made too many.
func (o *Outlet) Unsaid() int { return len(o.says) + len(o.waits) }

// Unwritten is how many of the changes that Made took aren't durable yet.
func (o *Outlet) Unwritten() uint64 { return o.taken - o.Durable() + uint64(o.gated.commands) }

// Next returns the commands that the volume may carry out now; see Cache.
func (o *Outlet) Next() []Command {
	if !o.live || o.doubtful {
		return nil
	}
	return o.Cache.Next()
}

// Done says that the volume has carried out a command. session changes whenever the target may
// have lost unflushed writes (see ftlink/persist); the epoch is then written again.
func (o *Outlet) Done(x Command, session uint64) {
	if session != o.session {
		o.session = session
		o.Again()
	}
	o.Cache.Done(x, true)
}

// Read returns what a guest's read has to find of its writes; see Cache. Of two patches, the later one counts.
func (o *Outlet) Read(disk int, sector, n uint64) []Patch {
	out := o.Cache.Read(disk, sector, n)
	for _, x := range o.held {
		if x.Op != Write || !x.touches(disk, sector, n) {
			continue
		}
		from, to := max(sector, x.Sector), min(sector+n, x.Sector+x.Len)
		out = append(out, Patch{int(from-sector) * SectorSize, x.Data[(from-x.Sector)*SectorSize : (to-x.Sector)*SectorSize]})
	}
	return out
}

// Touches says whether some of a disk's sectors are yet to be changed on the volume.
func (o *Outlet) Touches(disk int, sector, n uint64) bool {
	return o.Cache.Touches(disk, sector, n) || slices.ContainsFunc(o.held, func(x Command) bool { return x.touches(disk, sector, n) })
}

func (x *Command) touches(disk int, sector, n uint64) bool {
	return x.Op != Sync && x.Disk == disk && x.Sector < sector+n && sector < x.Sector+x.Len
}

// Idle says that nothing waits, and that the volume has everything.
func (o *Outlet) Idle() bool {
	return len(o.held) == 0 && o.Epochs() == 0 && len(o.says) == 0 && !o.doubtful && o.direct == 0
}

// Began notes that a secondary's copy is made of the guest as it is now. That copy knows no change from before, so it may go live only
// once the volume has all of these: Saved tells.
func (o *Outlet) Began() {
	o.base = o.taken
	for _, x := range o.held {
		if x.Op != Sync {
			o.base++
		}
	}
	o.cut = o.base
	if o.base == o.taken {
		o.Flush()
	}
}

// Saved has do called by Leave when the volume has all changes from before the present log.
func (o *Outlet) Saved(do func()) { o.saved = append(o.saved, saying{o.base, do}) }

// Written is how many changes of the present log the volume has. The secondary hears it, for Trim.
func (o *Outlet) Written() uint64 { return max(o.Durable(), o.base) - o.base }

// GoLive begins to write, by a login. It returns the places that Resume has to know, unless there are none: until then nothing leaves. settled
// says that the other host's guest stood still until the volume had all.
func (o *Outlet) GoLive(session uint64, settled bool) []Place {
	if settled {
		*o = Outlet{Cache: Cache{Limits: o.Limits}, plain: o.plain, saved: o.saved}
	}
	o.live, o.session = true, session
	o.known = 0 // from here on only its own Sync drops an epoch, since its commands may be under way
	places := o.Doubts()
	o.doubtful = len(places) > 0
	if !o.doubtful {
		o.Again()
	}
	return places
}

// Resume ends the doubt; see Cache.
func (o *Outlet) Resume(found func(Place) *Found) {
	o.ResumeFrom(found)
	o.doubtful = false
	waits := o.waits
	o.waits = nil
	for _, x := range waits {
		o.leave(x)
	}
}
