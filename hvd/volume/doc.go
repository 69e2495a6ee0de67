// Package volume is what lies on the shared volume: a GPT, the definitions of
// the virtual machines, the arbiter blocks, and the virtual disks.
//
// # Place
//
// hvd opens the volume over an iscsi.Session and takes a VM's disk from here as
// a DiskIO; the arbiter learns from ArbiterLBA which block is a VM's. Of ours,
// it imports ftlink/persist, hvd/iscsi, hvd/nexus, for the names of hosts,
// hvd/backup/stream and hvd/settings.
// Memory and File stand in for the volume in tests and when a volume is built
// offline.
//
// # Layout
//
// A standard GPT (UEFI 2.10, chapter 5), for blocks of 512 or 4096 bytes, 128
// entries, with its backup at the end. Partitions start at multiples of 1 MiB.
//
//	partition 1, "duet", 16 MiB, type 64A9C1D6-7E0B-4B0F-9C56-4475657401A1
//	others, "duet:<vm>:<disk>" (cut to 36 characters), one per virtual disk,
//	        type 64A9C1D6-7E0B-4B0F-9C56-4475657402D2; the partition's own GUID
//	        is derived from volume, VM and disk, and is what counts
//	"duet:<vm>:+", 3 MiB of the same type, for each VM with firmware or cloud-init
//
// Inside of "duet", offsets in bytes (numbers are little-endian, checksums
// CRC32C over the bytes before them):
//
//	0x000000  superblock, 512 bytes
//	          0 "DUETVOL\0"  8 version u32 = 1  12 block size u32  16 blocks u64
//	          24 volume UUID (16)  40 first block of this partition u64
//	          508 checksum u32
//	0x001000  lock block, one block
//	          0 "DUETLOCK"  8 generation u64  16 owner's nonce (16), zero: free
//	          32 owner's name (64)  96 its initiator port as text, NAME,i,0xISID
//	          (412; the first releases leave it empty and pass over it)
//	          508 checksum u32, zeros up to the block's end
//	0x002000  nonces by which two hosts prove that they share the volume, 4096 bytes apart,
//	          4 of them; they may hold anything
//	0x006000  the era, 4096 bytes (hvd/internal/stamp)
//	0x007000  the spool's plan, 512 bytes; anything else there means that it has none
//	          0 "DUETSPOL"  8 planned bytes u64  16 time of a refused write u64, in Unix seconds
//	          24 that backup's VM (40)  64 up to 55 extents: first MiB u32, MiB u32  508 checksum u32
//	0x010000  arbiter blocks, one block each, 4096 bytes apart, 64 of them.
//	          Their content is the arbiter's; zeros: never used
//	0x080000  counters, 4096 bytes each, 64 of them; they may hold anything (ftlink/arbiter)
//	0x0c0000  heartbeats of drafts, 4096 bytes apart, 64 of them; they may hold anything
//	          0 random u64  8 percent done u8
//	0x100000  definitions, slot 0, up to 4 MiB
//	0x500000  stamps, 8192 bytes for each of the 64 arbiter blocks (hvd/internal/stamp)
//	0x800000  definitions, slot 1, up to 4 MiB
//	          0 "DUETDEFS"  8 version u32: see Definition.Version, or 6 for extents
//	          12 length of the JSON u32
//	          16 generation u64  24 checksum of the JSON u32
//	          28 number of the slot + 1 u32 (0: not said)
//	          32 RouterUndecided u64, a bit for each VM  40 1 if that is valid u8  508 checksum u32
//	          4096 JSON: {"vms": [definition, ...]}, zeros up to 4096 bytes
//	0xc00000  room for trials of the target, see TakesBack; zeros between them
//
// Inside of "duet:<vm>:+":
//
//	0x000000  the firmware's variables, slot 0; the good slot with the higher generation holds
//	0x100000  slot 1
//	          0 "DUETVARS"  8 version u32 = 1  12 length of the data u32
//	          16 generation u64  24 checksum of the data u32  508 checksum u32
//	          4096 data: the beginning of the flash chip, by DEFLATE (RFC 1951)
//	0x200000  the disk for cloud-init
//
// # Extents
//
// Up to version 5, the GPT says where a disk lies. Version 6 is written only while that can't: a
// disk has several extents, there are more than 128 partitions, or there is a snapshot or a draft.
// It needs Volume.AllowExtents, and the volume returns to the older version as soon as it can.
// Older releases refuse version 6, and change nothing. Its JSON has
//
//	"extents": {VM's UUID: {disk or "+": [{"FirstLBA": n, "Blocks": n}, ...]}}
//	"snapshots": [Snapshot, ...]  "drafts": [Draft, ...]
//
// and the GPT is only a view of that, for partitioning tools: "duet:<vm>:<disk>#2" is a disk's
// second extent, "duet:<vm>@<snapshot>:<disk>" a snapshot's, "duet:<vm>~<job>:<disk>" a draft's.
// "duet:more" covers what has no entry left.
//
// # Drafts
//
// Snapshots, clones, restores, rollbacks and growths all fill new space, and then switch to it:
//
//	Reserve --> Draft.Zero --> Draft.Fill --> Commit --> Claim --> Drop
//
// So a failure at any step leaves what existed, and a draft. That names its keeper, who shows by
// Beat that it is alive. Another host fences a dead keeper before it claims and drops the draft.
//
// # The spool
//
// A backup's scratch area is a draft that is never committed. It lies in the Spool: free space that
// was written once (ReservePlan, FillPlan), and isn't unmapped. The definitions don't mention the
// spool, so older releases take it for free space. Disks take it last, and each update removes
// from its record what they have taken. A disk that needs a scratch area's space ends that.
//
// # Updates
//
// The slot with the higher generation and good checksums holds the
// definitions; usually both hold the same. An update
//
//  1. takes the lock: COMPARE AND WRITE of the lock block from free to a nonce
//     of its own. A lock that hasn't changed for 60 s belongs to a dead host
//     and is taken over the same way, once that host was shut out of the volume
//     (iscsi.Session.Fence): a write that it has under way must not land later.
//     The owner itself looks at the lock before each write, and gives up what it
//     waits for 20 s after it got the lock;
//  2. reads both slots again;
//  3. changes the GPT where disks are added (backup first, then primary);
//  4. writes the next generation to the slot that doesn't hold the definitions,
//     or to slot 1 where both do, and syncs: from here on the update holds;
//  5. writes it to the other slot, and syncs;
//  6. changes the GPT where disks are removed, or in any way for version 6;
//  7. gives the lock back with the new generation, by COMPARE AND WRITE.
//
// A crash leaves the old definitions (before the first slot is complete: it fails
// its checksums) or the new ones. A partition that no definition mentions is a
// remnant of such a crash and is dropped by the next update.
//
// # Moves
//
// A move to another unit packs the extents there, and keeps the volume's UUID. Its marks replace
// the version in the header of slot 0, which every release takes for a newer format:
//
//		8 "COME", "GONE" or "STOP"  64 the version  68 volume UUID  96 the destination, as text
//
//	 1. The destination gets COME, then the data and the rest of the metadata. All is read back.
//	 2. The source gets GONE, under the lock, if its definitions are unchanged. That is the commit.
//	 3. The destination's mark is removed, if the arbiter blocks of both are equal. If they aren't,
//	    it becomes STOP, and the source's mark is removed.
//
// So both are never usable at once. After a crash between 2 and 3, FinishMove makes one usable.
//
// # Damage
//
// Every byte of the metadata is under a checksum, or known to be zero. Each
// single piece can be lost: the GPT has its backup, the definitions have two
// copies, the superblock follows from the GPT (whose disk GUID is the volume's,
// and proved by that of partition 1), and the lock block from two good copies
// of the definitions. Inspect names what is damaged, Repair writes it again; a
// host does both by itself. A copy that is older than the lock block says is no
// replacement: going on with it is a person's decision (Rollback, which is "hvd
// volume rollback"). Arbiter blocks have no copy, since they change by one
// COMPARE AND WRITE; they have a checksum, and a damaged one lets nobody run the
// VM.
package volume
