package pair

import (
	"fmt"

	"github.com/duet-ft/duet/ftlink/wire"
)

// HostID names a host of the pair. Both hosts agree on it (it derives from
// the host's key); zero names nobody.
type HostID = wire.HostID

// UUID identifies a VM.
type UUID = wire.UUID

// Nonce identifies one write of the arbiter block: the incarnation that made
// it and a counter within. No two writes share one. The counter's upper half may name the block's heir; see Block.HasHeir.
type Nonce struct {
	Incarnation uint64
	N           uint64
}

// Seed identifies one seeding: the incarnation of the copy that was live, and
// a counter within that grows. The zero value is no seeding.
type Seed = wire.Seed

// BlockKind is what the arbiter block says.
type BlockKind uint8

// The kinds of arbiter block.
const (
	Free BlockKind = 1 + iota // the VM is stopped
	Solo                      // Owner alone may run the VM
	Pair                      // Owner runs it, Secondary holds the state of Seed: either may turn it into Solo
)

// String is the kind's name, in capitals as everywhere.
func (k BlockKind) String() string {
	switch k {
	case Free:
		return "FREE"
	case Solo:
		return "SOLO"
	case Pair:
		return "PAIR"
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// Block is the arbiter block of one VM. It changes only as a whole, by COMPARE
// AND WRITE, and each change adds one to Epoch and brings a new Nonce. So no
// value ever comes back, and a write that was delayed on its way can't land
// after another one has.
type Block struct {
	VM        UUID
	Kind      BlockKind
	Epoch     uint64
	Owner     HostID // Solo, Pair: the host that runs the VM
	Secondary HostID // Pair
	Seed      Seed   // Pair: what the secondary was seeded with; its counter is 0 where nobody holds any state
	Nonce     Nonce
}

// Unheld says that the VM is to run and that neither host has any state of it: its guest asked
// for a reset, or is Parked. The owner starts it from its disk, or the other one if that is gone.
func (b Block) Unheld() bool { return b.Kind == Pair && b.Seed.N == 0 }

// Off says that the VM is to run on no host: nobody owns the block, or somebody does who changes the VM's disks, for instance. Hosts
// have odd numbers, and such keepers even ones.
func (b Block) Off() bool { return b.Kind == Free || b.Kind == Solo && b.Owner&1 == 0 }

// String is the kind with what counts in it: epoch, owner, secondary and seed.
func (b Block) String() string {
	switch b.Kind {
	case Free:
		return fmt.Sprintf("FREE(%d)", b.Epoch)
	case Solo:
		return fmt.Sprintf("SOLO(%d, %v)", b.Epoch, b.Owner)
	case Pair:
		if b.Unheld() {
			return fmt.Sprintf("PAIR(%d, %v, %v, nobody has state)", b.Epoch, b.Owner, b.Secondary)
		}
		return fmt.Sprintf("PAIR(%d, %v, %v, seed %v)", b.Epoch, b.Owner, b.Secondary, b.Seed)
	}
	return b.Kind.String()
}
