package trial

import (
	"errors"
	"fmt"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// Health is how well a host is.
type Health struct {
	// Is has for each thing that there is what is wrong with it, "" if it is well.
	Is map[string]string
	// Guests are the VMs whose guest runs here, or is about to.
	Guests []string
	// Booting are those of them that have no guest yet: nothing of it is lost if the host restarts.
	Booting []string
	// Silent are VMs of which it isn't known whether their guest runs here.
	Silent []string
	// Copying says that a VM is being copied to this host.
	Copying bool
	// Policy is the daemon's answer to a user's request, or else to [Machine.Question]. It is zero if
	// the daemon wasn't asked or hasn't answered.
	Policy api.Admission
	// OnlyCopy is ignored, because Policy covers it.
	OnlyCopy string
	// Resyncing is set while a resync of the mirror advances.
	Resyncing bool
	// Drained says that the host is drained.
	Drained bool
	// Kind is the kind of virtual machine that the host runs.
	Kind string
	// Partner says that there is another host for the guests, and Peer is its name.
	Partner bool
	Peer    string
	// Incompatible says why this release can't work with the partner's. It ends a trial.
	Incompatible string
	// VMs are those that Is has.
	VMs []string
}

// Daemon is the thing in Health.Is that every trial wants.
const Daemon = "the daemon"

// VM begins the names of VMs in Health.Is, and Link that of the link to the partner.
const (
	VM   = "VM "
	Link = "the link to host "
)

func list(names []string) string { return VM + strings.Join(names, ", "+VM) }

// ErrUnknown says that it isn't known how the host is: ask again.
var ErrUnknown = errors.New("not yet")

// refusal returns the error for a request that the daemon has refused, or hasn't answered.
func (h Health) refusal() error {
	if h.Is[Daemon] != "" {
		return fmt.Errorf("%w: %s: %s", ErrUnknown, Daemon, h.Is[Daemon])
	}
	return h.Policy.Err()
}
