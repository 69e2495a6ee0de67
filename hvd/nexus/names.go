package nexus

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// vmPart stands between a host's initiator name and the slot of a VM.
const vmPart = ":vm"

// OfVM is the iSCSI name by which a host logs in for the VM in a slot of the volume.
func OfVM(host string, slot int) string { return Initiator(host) + vmPart + strconv.Itoa(slot) }

// OfRun is the iSCSI name of one run of the volume commands on a computer, which has a name by Tool; isid is a random one.
func OfRun(computer string, isid [6]byte) string { return fmt.Sprintf("%s:%x", computer, isid[1:]) }

// VMConfig is how a host logs in for the VM in a slot. shared has it use the host's own name; see the package comment.
func VMConfig(v hostcfg.Volume, host string, slot int, shared bool) iscsi.Config {
	if shared {
		return Config(v, Initiator(host), ISID(slot))
	}
	cfg := Config(v, OfVM(host, slot), ISID(slot))
	cfg.OwnName = true
	return cfg
}

// Holder tells whose an initiator name is: a host's, and for which of its VMs. Daemon in the place of the slot says that it is the
// host's own name. Names of others than Duet's hosts aren't known, nor is the own name of a host that is called as the volume commands are.
func Holder(initiator string) (host string, slot int, known bool) {
	name, ok := strings.CutPrefix(strings.ToLower(initiator), prefix)
	host, number, forVM := strings.Cut(name, vmPart)
	if !ok || host == "" {
		return "", 0, false
	}
	if !forVM {
		return host, Daemon, !strings.HasPrefix(host, Tool)
	}
	slot, err := strconv.Atoi(number)
	return host, slot, err == nil && slot >= 0
}

// Slot is the slot that an ISID stands for; ok is false for one that isn't from here.
func Slot(isid [6]byte) (slot int, ok bool) {
	slot = int(isid[4])<<8 + int(isid[5]) - 1
	return slot, ISID(slot) == isid
}

// Victim is the port of the VM in a slot on a host.
func Victim(host string, slot int) iscsi.Port {
	return iscsi.Port{Initiator: OfVM(strings.ToLower(host), slot), ISID: ISID(slot), AnyISID: true}
}

// Shares says that a VM's port has its host's name.
func Shares(p iscsi.Port) bool { return !p.AnyISID && p.ISID != ISID(Daemon) }

// Copies are the ports by which other hosts than own may write to the disks of the VM in a slot: those that are registered, and in any
// case the peer's; "": there is none.
func Copies(list []iscsi.Registration, own, peer string, slot int) []iscsi.Port {
	var ports []iscsi.Port
	if peer != "" {
		ports = append(ports, Victim(peer, slot))
	}
	for _, r := range list {
		host, of, known := Holder(r.Port.Initiator)
		p := Victim(host, slot)
		known = known || strings.EqualFold(host, peer)
		switch {
		case r.Port == (iscsi.Port{}) && peer != "": // the target tells keys alone
			p = iscsi.Port{Initiator: Initiator(strings.ToLower(peer)), ISID: ISID(slot)}
		case host == "" || strings.EqualFold(host, own):
			continue
		case of == Daemon && (known && r.Port.AnyISID || r.Port.HasISID(ISID(slot))): // where no ISID is told, it may be the VM's
			p = iscsi.Port{Initiator: Initiator(host), ISID: ISID(slot)}
		case !known || of != slot:
			continue
		}
		if !slices.Contains(ports, p) {
			ports = append(ports, p)
		}
	}
	return ports
}

// Shared says, by who is registered, that a host's VMs may have the host's own initiator name: where targets go by the name, a fence of its daemon would
// hit them, too.
func Shared(list []iscsi.Registration, host string) bool {
	nameless, own := false, false // registrations of the host without an ISID, and VMs' own names
	for _, r := range list {
		of, slot, known := Holder(r.Port.Initiator)
		switch {
		case !known || !strings.EqualFold(of, host):
		case slot != Daemon:
			own = true
		case r.Port.AnyISID:
			nameless = true
		case !r.Port.HasISID(ISID(Daemon)):
			return true
		}
	}
	return nameless && !own
}

// WithISID adds the ISID that follows from the name of a host, a VM or a run of the volume
// commands, if the port has none. Ending a session needs it. AnyISID stays set.
func WithISID(p iscsi.Port) iscsi.Port {
	_, slot, ofHost := Holder(p.Initiator)
	run, ofTool := strings.CutPrefix(p.Initiator, Initiator(Tool))
	_, number, _ := strings.Cut(run, ":")
	isid, _ := hex.DecodeString("80" + number)
	switch {
	case !p.AnyISID:
	case ofHost:
		p.ISID = ISID(slot)
	case ofTool && len(isid) == len(p.ISID):
		p.ISID = [6]byte(isid)
	}
	return p
}

// Keepers returns the registered ports of daemons and of the volume commands, with their ISIDs.
// Where the target tells no ISID, it follows from the name; a port for which it doesn't is left out.
func Keepers(list []iscsi.Registration) (ports []iscsi.Port) {
	for _, r := range list {
		p := WithISID(r.Port)
		_, slot, ofHost := Holder(p.Initiator)
		daemon := ofHost && slot == Daemon && !Shares(p)
		tool := !ofHost && strings.HasPrefix(p.Initiator, Initiator(Tool))
		if daemon || tool && p.ISID != [6]byte{} {
			ports = append(ports, iscsi.Port{Initiator: p.Initiator, ISID: p.ISID})
		}
	}
	return ports
}
