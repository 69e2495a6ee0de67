// Package wire has all that the two hosts of a pair send each other: each format in a file of its own, with its layout at
// the top, and the code that writes and reads it.
//
// # Place
//
// Pure: no goroutine, clock or socket. ftlink/session, pair and pairing carry the formats and act on them; hvd fills in the
// log, the pages and the machine's state. Package wire imports nothing of ours: what belongs to a higher floor is a type
// parameter here, such as a copy's role, or bytes, such as the log (hvd/event).
//
// # Formats
//
//	file              what                                                        version
//	frame.go          the frames of a stream: their header, and their types       3
//	  hello.go        who speaks, and which part of which stream this is          3   JSON
//	  log.go          the log, and how far the secondary is in it                 3
//	  seedbegin.go    a state transfer begins                                     3   JSON
//	  have.go         hashes of pages that its receiver has already               3
//	  pages.go        the guest's memory                                          3
//	  pack.go         compresses frames of log and pages that were made plain
//	  state.go        the rest of the machine                                     3   JSON
//	  control.go      what a secondary's host says beside the log                 3   JSON
//	  blocks.go       what the primary read from the volume and the other can't   3
//	  taken.go        how much of the stream has arrived                          3
//	  hostcontrol.go  what the hosts themselves tell each other                   3   JSON
//	datagram.go       datagrams: heartbeats, beacons, echoes                      1
//	  message.go      what a heartbeat says                                       2
//	pairing.go        pairing, on a stream of its own                             1
//	pairingbeacon.go  how hosts that aren't paired find each other                1
//
// The block on the volume that both hosts write is ftlink/arbiter's.
//
// # Changing one
//
// While a pair is updated, its hosts run two neighbouring releases, and guests move between them. So a release has to
// understand what the one before sends, and must send it nothing that it can't take.
//
// JSON gets new fields without a new version, if a host can do without them: a receiver skips fields that it doesn't know, and
// takes the zero value of one that is missing for what an earlier release means. A field never changes its name, type or
// meaning.
//
// Everything else takes a new Version, which hellos carry. A host sends the new form only to one whose hello speaks that
// version, and the old form to others, down to Least. Datagrams and pairing have a version in front, since they come before
// any hello: a receiver drops those of another one.
//
// Tests named Golden pin the bytes that released hosts send. A change that needs another expectation there breaks pairs.
package wire
