package status

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

// Probes are the facts that take time to gather, so they may be some seconds old.
type Probes struct {
	// Checked is the result of checkup.Components.
	Checked []api.Component
	// Alerts are the components for the host's alert channels. NoAlerts means that it has none.
	Alerts   []api.Component
	NoAlerts bool
	// Portals are those in the host's settings; none if it has no volume.
	Portals []Portal
	// VolumeBytes is the volume's size, or 0 if unknown. FreeBytes is its unallocated space.
	VolumeBytes, FreeBytes uint64
	// Loads are those of the hosts that answer.
	Loads []api.HostLoad
	// RefusedName is an initiator name of the partner for which this host's CHAP secret is refused.
	RefusedName string
	// Unlike is the warning that the hosts' settings differ, if they do.
	Unlike []api.Component
}

// Portal is an address of the volume's target.
type Portal struct {
	Address string
	Fault   string // why the last login failed, or empty
}

// kinds is the order of components.
var kinds = []string{
	api.ComponentHost, api.ComponentCable, api.ComponentNetwork, api.ComponentPath, api.ComponentVolume,
	api.ComponentMirror, api.ComponentDisk, api.ComponentWitness, api.ComponentSpace,
	api.ComponentClock, api.ComponentUPS, api.ComponentCertificate, api.ComponentUpdate, api.ComponentSettings,
	api.ComponentBackup, api.ComponentAlerts,
}

// judged returns a component without its kind, host and name, which named adds.
func judged(state string, why api.Reason, text, fix string) api.Component {
	return api.Component{State: state, Reason: why, Text: text, Fix: fix}
}

func named(kind, host, name string, c api.Component) api.Component {
	c.Kind, c.Host, c.Name = kind, host, name
	return c
}

// components returns those of both hosts and of the pair, in the same order on either host.
func (f Facts) components(vms []api.VMStatus) []api.Component {
	list := f.Own()
	if f.Host.Peer != "" {
		list = append(list, f.partners(list)...)
		list = append(list, f.Probes.Unlike...)
		list = append(list, named(api.ComponentCable, "", "", f.cable()))
	}
	list = append(list, named(api.ComponentVolume, "", "", f.volume(list, vms)), named(api.ComponentSpace, "", "", f.space(vms)))
	list = slices.Concat(list, f.writeErrors(), f.outdated(), f.spool(), f.backups(), mirrorComponents(f.Mirror))
	slices.SortStableFunc(list, func(a, b api.Component) int {
		return cmp.Or(slices.Index(kinds, a.Kind)-slices.Index(kinds, b.Kind), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Name, b.Name))
	})
	return list
}

// Own returns this host's components, which it reports to its partner. It needs Host and Probes.
func (f Facts) Own() []api.Component {
	h := f.Host
	list := slices.Concat([]api.Component{named(api.ComponentHost, h.Name, "", f.ownHost())}, f.paths(), f.Probes.Checked, f.Probes.Alerts)
	if fitness.CutOff(h.UnfitReason) || h.UnfitReason == api.ReasonNetworkUnsteady {
		c := judged(warning, h.UnfitReason, fmt.Sprintf("Host %s: %s", h.Name, h.Unfit), fixNetwork(h.Name))
		if fitness.CutOff(h.UnfitReason) {
			c.State = failure
		}
		list = slices.DeleteFunc(list, func(c api.Component) bool { return c.Kind == api.ComponentNetwork })
		list = append(list, named(api.ComponentNetwork, h.Name, "", c))
	}
	if h.UPS != "" {
		list = append(list, named(api.ComponentUPS, h.Name, "", ups(h)))
	}
	return list
}

func (f Facts) ownHost() api.Component {
	h := f.Host
	switch h.TroubleReason {
	case api.ReasonOlderPartner, api.ReasonNoKVM, api.ReasonNoKey, api.ReasonBadSettings:
		c := judged(failure, h.TroubleReason, fmt.Sprintf("Host %s: %s", h.Name, h.Trouble), "See duet host check "+h.Name)
		if h.Peer == "" && h.TroubleReason == api.ReasonBadSettings { // normal for a new host
			c.State = warning
		}
		return c
	}
	c := host(api.Partner{Name: h.Name, Drained: h.Drained, ShuttingDown: h.ShuttingDown, Unfit: h.Unfit, UnfitReason: h.UnfitReason})
	if c.State == fine && h.Peer == "" {
		return judged(warning, api.ReasonNoPartner, fmt.Sprintf("Host %s has no partner", h.Name), fixUnpaired)
	}
	return c
}

// host judges a host that answers. Its network and its UPS have components of their own.
func host(h api.Partner) api.Component {
	subject := "Host " + h.Name
	switch {
	case h.ShuttingDown != "":
		return judged(warning, pair.ReasonShuttingDown, because(subject+" is shutting down", h.ShuttingDown), "Switch it on again when it is needed")
	case h.UnfitReason == api.ReasonMemoryErrors, h.UnfitReason == api.ReasonPCIeErrors:
		return judged(warning, h.UnfitReason, because(subject+" is unfit", h.Unfit), "Replace the part that duet host check "+h.Name+" names")
	case h.Drained:
		return judged(warning, pair.ReasonHostDrained, subject+" is drained for maintenance", fixDrained(h.Name))
	}
	return judged(fine, "", subject+" is up", "")
}

func ups(h api.Host) api.Component {
	c := judged(warning, h.UPSReason, fmt.Sprintf("UPS of host %s: %s", h.Name, h.UPS), "Restore the mains power")
	switch h.UPSReason {
	case "":
		c.State, c.Fix = fine, ""
	case api.ReasonBatteryLow:
		c.State = failure
	case api.ReasonUPSFault:
		c.Fix = "Check the UPS and its NUT server: they may not protect the host in a power failure"
	case api.ReasonUPSUnreadable, api.ReasonUPSLogin:
		c.Fix = "Check the NUT server, and \"ups\" in the host's settings"
	}
	return c
}

func (f Facts) cable() api.Component {
	switch h := f.Host; {
	case h.Session != "ok": // the partner may be off, and the cable intact
		return judged(api.StateUnknown, "", fmt.Sprintf("The direct cable can't be tested while host %s doesn't answer", h.Peer), "")
	case h.Path == api.PathManagement:
		return judged(failure, api.ReasonCableDown, cableDown, "Check the cable at both ends, or replace it. The VMs keep running meanwhile")
	}
	return judged(fine, "", "The direct cable works", "")
}
