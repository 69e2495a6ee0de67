// Package mirror is the process that keeps the volume on the hosts' own disks: `hvd mirror`.
//
//	VMs' brokers, daemon --Unix socket--> leader <==== ftlink/session ====> follower <-- its own
//	                                        |  \...... witness ......../      |
//	                                       disk                              disk
//
// The leader runs an iSCSI target (hvd/internal/target) on the replicated disk. The other host
// tunnels its initiators' connections there. A change of leader closes them all, which looks like
// a target's restart: initiators log in again and rewrite what they hadn't flushed. So the failover
// protocol, the write cache and the volume's format know nothing of the mirror. Nothing listens for
// iSCSI on the network.
//
// A WRITE with FUA costs one round trip on the link from either host. If it came through a tunnel,
// the leader sends the answer behind the write, and the tunnel holds it until the follower's disk
// is done (rule R16). A write and a flush cost two round trips, and four from the follower.
//
// Package core has the protocol and its rules. This package gives it a disk (disk.go, attach.go),
// a link (link.go, tunnel.go), a witness (vote.go), timers (steer.go, pace.go) and initiators
// (service.go). The daemon uses format.go, control.go and owndisk.go. Real disks need the rest:
//
//	latency.go, watch.go   when a disk is slow, and when it is dropped
//	weak.go                ranges that a disk reads badly, until they are rewritten
//	mend.go, copies.go     a sector that the leader can't read, from any disk that has it
//	scrub.go, dispute.go   scrubs, and the owner's choice between copies that differ
//	replace.go, force.go   which disk takes over
//	twin.go, fill.go, filling.go, marker.go
//	                       a replacement that is filled beside a working disk
//	grow.go                a larger volume
//
// # Why not DRBD or raft
//
// DRBD 8.4, the kernel's version, has a proven data path, and with LIO would take about as much
// code. But it has no quorum and no TLS, and one address for each peer, so the vote, a tunnel and
// the configuration by netlink, drbdmeta and configfs would be ours. md knows no hosts at all.
// LIO's hangs (see hvd/iscsi/settle.go) would move into the kernel that runs the guests. And neither
// the simulator nor a native pair could test any of it.
//
// Raft, as etcd-io/raft has it, knows no witness without data, and data in its log is written
// twice. For membership alone it would replace about 300 lines by its storage and transport, and a
// LUN can't vote in it.
//
// Having each replica of a VM write its own disk would load the link least. But unprotected VMs,
// imports, snapshots and definitions have no secondary and would need this package as well. And
// initiators can't write to two targets, since COMPARE AND WRITE isn't atomic across them.
//
// # A disk
//
//	0, 4 KiB   the header, twice (core/header.go)
//	8, 12 KiB  the record of generations, twice (core/generations.go)
//	512 KiB    a block that is written to time the disk
//	1 MiB      the dirty map, a bit for each 4 MiB
//	15 MiB     the target's registrations
//	16 MiB     the volume, as it is on an external target
//
// An unfinished replacement has a marker instead of the header, and what it lacks at 8 MiB.
//
// # The host's memory
//
// Config.StateFile is on the boot disk, which isn't put back with the mirror's. It has a recent
// generation of the disk and the last vote (saved.go), so that a host which boots alone notices an
// image, and a witness that has forgotten the vote. It also has the work that outlasts a reboot: a
// scrub, its mismatches, a replacement and a growth.
//
// # The link
//
// Each Mirror frame is a core.Message, or begins with one of the kinds in link.go. A heartbeat is
// one byte, which is 1 if the sender's disk lags, and then that disk's load. A receiver skips the
// kinds from 0x80 on that it doesn't know, and further bytes of a heartbeat.
package mirror
