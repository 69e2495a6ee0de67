// Package core is the mirror's replication protocol: one Node for each host's disk. It is pure.
// Package mirror gives it a disk, a link, a witness and timers; the exhaustive search and the
// simulator give it models of those.
//
// # Rules
//
// A disk is Paired, Sole or Behind in a term. States are durable before they are announced or used.
//
//   - R1 (requests.go). A Paired leader answers a command only after the follower has acknowledged
//     it: a write as executed, a durable write or a flush as durable, a read by a round trip. R16
//     is the exception. A Sole disk answers alone, also after a reboot. Nothing else serves.
//   - R2 (roles.go). A broken stream ends the term's mirroring. Paired(t) becomes Sole only by the
//     witness's grant for t, or if its partner says on the present stream that it is Behind, with a
//     term of at most t. A grant counts only while the disk is still Paired(t). A refusal changes
//     nothing.
//   - R3 (roles.go). A Paired disk becomes Behind when it meets a Sole one or a newer one, when
//     it loses the tie with one of its term, or for a planned stop. The leader decides such stops,
//     and leaves only once the follower is Paired.
//   - R4 (vote.go). The witness grants a higher term, or the same one to the same disk, if the
//     claim names its ID. A reinstalled witness has a new ID.
//   - R5 (marks.go, requests.go). The leader marks a chunk durably before writing it anywhere. It
//     clears a mark only while Paired or by R13, after a flush of both disks that covers the last
//     write.
//   - R6 (resync.go). A resync durably adds the returning disk's marks to the leader's, or all
//     chunks unless they provably cover it: it is the partner, its term is recent enough, and R9
//     holds for neither disk. It copies under a range lock while new writes go to both. The
//     partner gets only blocks whose hashes differ.
//   - R7 (resync.go). Then the leader flushes and writes Paired(t+1). After it the follower does the
//     same, and clears its marks. This needs no witness. The term also exceeds the witness's.
//   - R8 (generations.go). Each disk counts generations in its record, and notes the partner's. No
//     mark is cleared before the leader has durably noted a generation that the follower began
//     after the flush. So an image of the follower is either covered by the marks, or falls to R9.
//   - R9 (generations.go, roles.go). A disk is stale if its host or its partner knows of a later
//     state of it. It durably marks all chunks, and doesn't serve, claim or consent until it has
//     been resynced or forced. In a tie, a disk that can't be an image wins.
//   - R10 (generations.go). A follower remembers the chunks of the last two generations, and marks
//     them when it stops following. That covers an image of the leader that is too young for R9.
//   - R11 (roles.go, vote.go). A Sole disk keeps its vote stored, however it became Sole. Of two
//     Sole disks, the loser durably stops until it is forced or the other one is replaced.
//   - R12 (fallback.go, requests.go). An unreadable range is taken from the follower where that is
//     in step. Otherwise it is taken from the disk that this one was last Paired with, attached or
//     not, if the node has run ever since and has written nothing there that that disk may lack.
//     Such a copy has each flushed write. It may differ in one that a restart was free to lose.
//   - R13 (resync.go, generations.go). A resync is resumed. Once the leader's marks durably cover
//     the follower, and its header names that disk, it sends ticks and clears the marks of what it
//     has compared, as in R5 and R8. The follower clears its own marks at the first tick.
//   - R14 (resync.go, fallback.go). Where a scrub has found the disks to differ, no resync or
//     repair overwrites a readable sector with the other disk's, unless it has been written since.
//     Writes don't wait for a scrub's run, so that the scrub can wait for a slow disk. A run that
//     was written meanwhile is compared again block by block, under the range lock.
//   - R15 (roles.go, resync.go). The data grows with a pairing, after both disks have zeroed the
//     new part. A follower that has missed this takes the size at its next resync.
//   - R16 (durable.go). A durable write is one message, and one write on each disk. It makes only
//     itself durable, so it never counts as a flush. If it came from the follower's host, the leader
//     answers once its own disk has it. That host holds the answer until its disk has each durable
//     write of the stream up to this one, and drops it if the stream ends first. The range stays
//     locked until the acknowledgement, so nobody reads or overwrites what one disk may yet lack.
//
// # Why it is safe
//
// Both Paired disks of a term hold every flushed or durable write. At most one leaves the term as
// Sole, and only a Sole disk begins the next. A deposed leader gets no acknowledgement and has no
// answer released, so it extends no VM's lease. No clock is involved: any suspicion may be false.
//
// # Disks that are put back
//
// An image has the disk's ID, so only others can tell that it is old. Nobody can if the image is
// younger than about two generations and the partner has restarted too, or if the disk was Sole
// and its host has forgotten it. An image that starts without its partner and without its host's
// memory may get the vote and serve. When the hosts meet, it stops as the loser of a conflict.
//
// # Release 0.3.0
//
// It sends no proof with its state, and so gets no ticks. It leaves the record alone, so nothing
// that it does makes a disk stale. With that release on either host, only terms show that an image
// is old, and an interrupted resync begins again. As a follower it gets a durable write as a write
// and a flush, and no answer before it has acknowledged both.
//
// # Disks that fail
//
// A failed write or flush is never repeated. The node stops serving, ends the stream, claims
// nothing, and loses the next tie. The disk takes part again with a new Node, as after a crash.
package core
