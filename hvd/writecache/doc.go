// Package writecache keeps what a guest was told is written, until the volume has it.
//
// # Place
//
// Pure: the caller carries out the commands that an Outlet gives, and says how they went. Each of the two hosts has an Outlet for a VM, and gives it
// what the guest writes, in the guest's order. Only the live copy's sends commands. hvd/vdisk has it around a real volume, hvd/sim around a
// simulated one. Of ours it imports hvd/virtio/blk, whose Answers says of what the guest is told at once.
//
// The idea is external synchrony (Nightingale and others, "Rethink the Sync", OSDI 2006): nobody outside sees when a write is done, only what the
// guest says afterwards. So it is enough to hold that back.
//
// # Order
//
// A flush of the guest ends an epoch, and so do a discard and MaxEpoch bytes of writes, or eight
// times as many of long ones (Limits). Both copies end their epochs there. The live copy
// ends some earlier, too (Split): at a flush that the guest waits for, and when it needs room.
//
//	guest:   write a, write b, flush | write c, write a, flush | write d
//	epoch:              1            |            2            |    3
//	volume:  a and b, side by side; sync; c and a, side by side; sync; d
//
// So the volume holds, at any moment, all epochs up to some one and a part of the next, as a disk does whose power fails. What a guest says
// behind a flush may leave once Durable has reached what Flush has returned.
//
// # FUA
//
// Where the volume honours force unit access (Limits.FUA), the writes of a small epoch carry it, and
// a commit takes one round trip instead of two. Such an epoch still ends with a Sync command, which
// is marked as one that needn't be sent. So an epoch becomes durable in one place, and is written
// again if the session has changed by then.
//
// # Another host takes over
//
// The secondary hears now and then which epochs are durable, and drops them. More may be by the time that it takes over. If it wrote an old
// epoch again, the volume would go back behind what clients were told, for a moment in which all power may fail. So it looks at the
// blocks that its Cache holds. A sector is written whole or not at all, as by any disk. Resume finds the last epoch up to which the volume has all, and goes on behind it. If several fit, the
// contents are the same for each, so that the last one is right, too. What it found may be in the
// target's cache only, so it writes that back first.
//
// # How much may wait
//
// A guest whose flushes take no time never writes for several of its clients at once, and the volume syncs for each. So its flushes wait as soon as
// MaxEpochs do. It waits altogether when more is unsent than the volume has written in the last
// 50 ms, in commands or in bytes, because all that it says behind its next flush waits for that
// backlog; and when MaxBytes of memory are used. Each begins and ends by an input of the log
// (event.Answers). In figures:
//
//	pending                                      the guest
//	four flushes                                 waits on further flushes
//	more unsent writes than those 50 ms' worth   waits on all disk I/O until half is sent
//	(at least 32 random writes or 4 MiB)
//	32 MiB unsynced, or 96 MiB of long writes    the same, until half is synced
//	8,192 outputs behind a flush                 is paused by the caller
//
// With 32 requests pending on an array of 700 IOPS, a flush holds output for about 0.1 s
// (modelled). The arbiter's commands go ahead of the guest's. Without flushes, the host syncs every
// 8 MiB, or every 64 MiB of long writes (128 KiB or more). A VM with more than 14 disks always
// syncs at 8 MiB.
//
// # Samples
//
// A Cache keeps the newest durable pages. A replica reads these back at each login and
// takeover, and so notices a volume that has lost even its last commit (hvd/internal/stamp).
//
// # A secondary's copy
//
// A secondary that is seeded knows no write from before. So it counts as one only when the volume has all of these (Outlet.Saved). A switchover
// waits until the volume has everything, and both hosts begin with nothing.
package writecache
