// Package matrix harms a real pair in every way that its table knows, and checks for each what a user was promised to see.
//
// # Place
//
// It runs on both kinds of pair of image/pairlab: native ones in image/internal/nativetest, and
// emulated ones in image/boottest. Cell.Native says which cells need no emulator. random.go draws
// faults for a native pair with many VMs. It imports image/{load,pairlab}, image/target/proxy,
// image/lab and image/lab/{ether,transcript}, image/internal/modelguest, hvd/api, ftlink/pair and
// appliance/agent/wire.
//
// # What a cell is
//
//	when x what breaks, on whom (one thing or two at once) -> who serves, how long clients wait, what they see
//
// cells.go is the table, and README.md beside it is made from it: a test compares the two. fault.go has what can break.
//
// # How a cell is run
//
//	protected --> (seeding, switching over) --> apply --> outcome --> heal --> protected again --> checks
//
// The cells in which the guest runs on one host alone come last, and leave it so (alone.go).
//
// Each cell gets a native pair of its own. One boot of an emulated pair serves all cells, one after
// another. The guest must have the same boot_id throughout, but for the cells that say otherwise.
// The clients are the same, too, each with one connection for its life.
//
// # What is checked
//
//   - Who runs the guest while the fault lasts, and afterwards; with what is calm, that the block's epoch is the same.
//   - Every client gets an answer over its old connection.
//   - What was acknowledged is there (image/load), and porcupine finds an order of all reads and writes of shared keys.
//   - Of a host that lost the guest, no write reaches the volume any more: the proxy before it counts them.
//   - Neither host tells of a divergence, nor of a program that hung.
//   - At the end, the guest's file system is checked (pairlab.Fsck).
//
// On a mirror (CellsOn) a cell also says which host serves the volume. mirror_cells.go has single
// faults, mirror_days.go those that come in an order, and mirror_check.go the further checks.
// No proxy stands before a mirror, so late writes aren't counted there.
//
// A cell is run again if a host says that it stood still by itself: the computer may be busy. That excuses no lost write, no restart,
// no divergence, and no late write.
//
// Times are figures: how long the takeover took, and the longest that a client waited, marked if
// the table has less. Emulated hosts wait a second until they suspect each other; native and real
// ones wait 500 ms at most.
package matrix
