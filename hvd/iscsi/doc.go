// Package iscsi is a user-space iSCSI initiator for one logical unit: blocks,
// COMPARE AND WRITE and persistent reservations over one TCP connection.
//
// # Place
//
// hvd/volume lays VM definitions and virtual disks out on a Session; the
// arbiter and fencing use its COMPARE AND WRITE and its reservations. The
// package imports hvd/internal/pdu of ours, which reads and writes PDUs. Sources: RFC 7143 (iSCSI), RFC 1994 (CHAP),
// SPC-4 (primary commands, reservations, sense data) and SBC-3 (block commands).
//
// # PDU layout (RFC 7143, section 11.2)
//
//	byte 0      bit 7 reserved, bit 6 immediate delivery, bits 5-0 opcode
//	1           flags, by opcode
//	2-3         by opcode: response, status
//	4           length of additional header segments, in 4-byte words
//	5-7         length of the data segment in bytes, without padding
//	8-15        logical unit number, or by opcode
//	16-19       initiator task tag (ITT)
//	20-23       target transfer tag, or expected data transfer length
//	24-27       CmdSN (to the target) or StatSN (from it)
//	28-31       ExpStatSN (to the target) or ExpCmdSN (from it)
//	32-47       CDB; or MaxCmdSN (32-35), DataSN/R2TSN (36-39), buffer offset
//	            (40-43), residual count or desired length (44-47)
//	then        additional header segments, header digest (CRC32C, if agreed),
//	            data padded to 4 bytes, data digest (CRC32C, if agreed)
//
// # A session
//
//	       Dial                       connection lost
//	(none) ----> online ------------------------------> offline
//	               ^                                       |
//	               |  login with the same ISID, by the     | back-off 100 ms..2 s
//	               |  portals in turn; unit is the same    |
//	               |  one, OnReconnect says yes            |
//	               +---------------------------------------+
//	Close, or OnReconnect answering ErrFenced: closed, for good.
//	Another unit behind the same name: offline, and commands fail at once
//
// Error recovery is level 0: whatever goes wrong on a connection (a digest, a
// PDU that makes no sense, silence) ends it, and a new login with the same ISID
// makes the target drop what was left of the old session (session
// reinstatement, RFC 7143 section 6.3.5). Then commands that may be repeated
// (reads, writes, SYNCHRONIZE CACHE, inquiries) are issued again by
// themselves. COMPARE AND WRITE and PERSISTENT RESERVE OUT are not: when they
// were on the wire the answer is ErrUnknownOutcome, and it's up to the caller
// to read back what happened.
//
// Each wait has a bound: a login Config.Timeout, silence the same, a command and a
// closed command window three times that, and being offline Config.MaxOffline. A
// target that asks for a logout (asynchronous message, event 1) gets it when the
// commands under way are done.
//
// A flush may take a target minutes, and Linux's reads nothing from the connection meanwhile. A new login wouldn't help: the flush would begin
// again, and Linux's target lets no host log in until the old one is over. So as long as TCP acknowledges what is sent, commands that
// touch the disk, and all behind them, may take 30 times Config.Timeout. Linux's target itself ends a connection after 45 s without reading, unless an
// administrator sets nopin_timeout to 0 for the initiator. Where the second portal is of another portal group, as with arrays that have two
// controllers, one that is silent is left all the same.
//
// A command that takes long is followed by a TEST UNIT READY. A target that was reset for another host may have forgotten
// the command, and tells only the next one of the reset. A read that takes longer than
// Config.Timeout is sent once more; if only that one is answered, the session logs in again. On
// istgt, which answers in order, it does so for any command that a later one has overtaken.
//
// # Another unit
//
// When the target tells that a unit or its list of units changed, or refuses blocks that the unit has, no command goes out until it's
// known that the same unit is there. Commands that are on the wire right then can't be held back: unmap a volume while nobody uses it. One that is
// gone counts as offline, not as lost: storage systems that start let initiators in before they show their units.
//
// # Two portals
//
// Config.Second is another way to the same target. There is one connection at a
// time: when it is lost, the next login goes by the other portal, so that no two
// paths carry commands that could overtake each other. Where both are of one portal
// group, the target ends what was left of the old connection before it answers the
// new login. An array with two controllers has a group for each, and goes on with what
// the old one was sent. There the new path preempts the registration of the old one,
// and waits for what the target had taken, before it issues a command again (group.go).
// With a second portal, the connection is looked at each 150 ms. When TCP has acknowledged nothing for 400 ms and the other portal takes
// a call, the next login goes there: within a second after a cable was pulled.
//
// A portal whose controller says that it is on standby is left like one that is lost.
//
// # What a fence relies on
//
// An ORDERED command waits for what the target has taken of the victim, where all sessions
// share one task set; elsewhere PREEMPT AND ABORT ends it. Both can hang Linux's target, so there
// the fence logs in as the victim, which waits for its commands. See Registrant.Fence.
//
// # A gate
//
// A VM's process isn't trusted with the whole unit. Its session has an Entrance, which leads to a Gate in another process. The gate logs in, and
// then relays PDUs. It ends the connection at one that its Grant doesn't permit (inspect.go).
//
// # Writes
//
// A write is split so that each piece fits the immediate data of one command
// PDU whenever the target takes a sensible amount (64 KiB or more). The target
// then never waits for data of a host that just died, and a fence (PREEMPT)
// has nothing to wait for. Targets that don't take immediate data get R2T.
//
// A write can carry FUA, but only the mirror is trusted with that: see [Session.HonoursFUA].
//
// # Writes that LIO loses
//
// LIO's fileio backstore can acknowledge writes that the device below it has refused: see
// [Features.SharesWriteErrors]. The manual's storage.md has the figures, from "make lio".
package iscsi
