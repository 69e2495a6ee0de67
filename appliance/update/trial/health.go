package trial

import (
	"errors"
	"fmt"
	"net/http"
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
	// OnlyCopy says why running VMs of either host need this host's disk of a mirror, and
	// Resyncing that a resync advances, which will end that.
	OnlyCopy  string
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

// unclear is an ErrUnknown if it isn't known which guests run here.
func (h Health) unclear() error {
	switch {
	case h.Is[Daemon] != "":
		return fmt.Errorf("%w: %s: %s", ErrUnknown, Daemon, h.Is[Daemon])
	case len(h.Silent) > 0:
		return fmt.Errorf("%w: whether %s runs here isn't known", ErrUnknown, list(h.Silent))
	}
	return nil
}

// alone are the guests that nobody protects.
func (h Health) alone() (names []string) {
	for _, name := range h.Guests {
		if h.Is[VM+name] != "" {
			names = append(names, name)
		}
	}
	return names
}

// stuck says which guests nobody can take over, as the other host isn't there.
func (h Health) stuck() error {
	link := Link + h.Peer
	if alone := h.alone(); h.Is[link] != "" && len(alone) > 0 {
		return api.Refusef(http.StatusConflict, api.ReasonEndsVMs, "a restart would end %s, which can't go to the other host (%s: %s): bring that back, or shut down what runs first", list(alone), link, h.Is[link])
	}
	return nil
}
