// Package core is the mirror's replication protocol: one Node for each host's disk. It is pure.
// Package mirror gives it a disk, a link, a witness and timers; the exhaustive search and the
// simulator give it models of those.
//
// # Rules
//
// A disk is Paired, Sole or Behind in a term. States are durable before they are announced or used.
//
//   - R1 (requests.go). A Paired leader answers a command only after the follower has acknowledged
//     it: a write as executed, a flush as flushed, a read by a round trip. A Sole disk answers
//     alone, also after a reboot. Nothing else serves.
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
//     clears a mark only while Paired, after a flush of both disks that covers the last write.
//   - R6 (resync.go). A resync durably adds the returning disk's marks to the leader's, or all
//     chunks if it isn't the partner. It copies under a range lock while new writes go to both.
//     The partner gets only blocks whose hashes differ.
//   - R7 (resync.go). Then the leader flushes and writes Paired(t+1). After it the follower does the
//     same, and clears its marks. This needs no witness.
//
// # Why it is safe
//
// Both Paired disks of a term hold every flushed write. At most one leaves the term as Sole, and
// only a Sole disk begins the next. A deposed leader gets no acknowledgement, so it answers nothing
// and extends no VM's lease. No clock is involved: any suspicion may be false.
//
// # Disks that fail
//
// A failed write or flush is never repeated. The node stops serving, ends the stream, claims
// nothing, and loses the next tie. The disk takes part again with a new Node, as after a crash.
package core
