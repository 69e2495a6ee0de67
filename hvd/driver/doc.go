// Package driver carries out what ftlink/pair decides for one copy of a VM: it boots the guest, sends its state to the peer or follows the
// peer's log, holds effects back, takes over, and exchanges the copies' roles.
//
// # Place
//
// The process of a VM (hvd/vmproc) has it drive a real machine, and hvd/sim two simulated ones: the same code. What it needs of its
// surroundings are the interfaces in around.go. It owns no goroutine, clock or socket. It imports ftlink/{pair,session,wire} and
// hvd/{iscsi,lockstep,transfer}.
//
// # Where to find what
//
// Begin with driver.go, then guest.go and link.go.
//
//	driver.go      Step gives the protocol an input; carryOut has a line for each pair.Output
//	guest.go       boots the guest, has it go live, halts it
//	stage.go       the stages of a guest, and which may follow which
//	end.go         what it means for the copy that its guest, or its replay, has ended
//	link.go        what comes in on the stream to the peer: a state, its log, acknowledgements
//	transfer.go    sends the state and the log
//	follow.go      acknowledges the log that comes in
//	have.go        which pages the peer has already, so that they aren't sent
//	channel.go     whether a stream carries the log from here or to here; what comes too late
//	switchover.go  exchanges the roles of the two copies
//	watch.go       finds a secondary that is stuck
//	lease.go       until when a guest that runs alone may let anything out
//	pulse.go       heartbeats while the loop is busy
//	command.go     tells users how their commands ended
//	around.go      the interfaces: guests, the volume, the network, streams
//
// # Which goroutine may do what
//
// A Driver belongs to the loop: one goroutine, which runs functions one after the other. Any other goroutine hands the loop a function
// (Loop), and only that function gets the Driver. A Link belongs to the goroutine that reads from the peer. Log and acknowledgements don't
// wait for the loop: the Link gives them to the guest's engine, by a Follower or a Transfer, which any goroutine may use.
//
//	link's goroutine   Link --+--> Follower, Transfer --> engine
//	                          |          |
//	                          +--> Loop <+-- volume, engine, users
//	                                |
//	loop                            +--> Driver --> pair.Machine --> outputs --> guest, volume, network
package driver
