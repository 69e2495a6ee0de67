package main

import (
	"context"
	"errors"
	"strings"

	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api"
)

// daemon is what is asked of the host's daemon; *api.Client is one.
type daemon interface {
	Host(ctx context.Context) (api.Host, error)
	VMs(ctx context.Context) ([]api.VM, error)
	Drain(ctx context.Context) (api.Host, error)
	Undrain(ctx context.Context) (api.Host, error)
	Status(ctx context.Context) (api.Status, error)
	LeaveMirror(ctx context.Context) error
	Admit(ctx context.Context, action string) (api.Admission, error)
}

// look asks the daemon how the host is.
func look(ctx context.Context, d daemon) (trial.Health, api.Host) {
	h := trial.Health{Is: map[string]string{trial.Daemon: ""}}
	host, err := d.Host(ctx)
	if err != nil {
		h.Is[trial.Daemon] = api.OneLine(err.Error())
		return h, host
	}
	h.Drained, h.Partner, h.Peer, h.Kind = host.Drained, host.Peer != "", host.Peer, host.Guests
	h.Is["KVM"] = wrong(host.KVM)
	h.Is["the volume"] = wrong(host.Volume)
	if h.Partner {
		h.Is[trial.Link+host.Peer] = wrong(host.Session)
	}
	if host.TroubleReason == api.ReasonOlderPartner {
		h.Incompatible = host.Trouble
	}
	list, err := d.VMs(ctx)
	h.Is["the list of VMs"] = ""
	if err != nil {
		h.Is["the list of VMs"] = api.OneLine(err.Error())
		// A daemon that says why it has no list runs no VM. One that says nothing may run any.
		if no := (*api.Error)(nil); !errors.As(err, &no) {
			h.Is[trial.Daemon] = h.Is["the list of VMs"]
		}
	}
	for _, v := range list {
		what := trial.VM + v.Name
		here := v.Here()
		switch here {
		case api.HereGuest:
			h.Guests = append(h.Guests, v.Name)
			if v.Booting {
				h.Booting = append(h.Booting, v.Name)
			}
		case api.HereUnknown:
			h.Silent = append(h.Silent, v.Name)
		}
		switch {
		case here == api.HereUnknown:
			h.Is[what] = "its process doesn't answer"
		case v.Protected || v.Replicated || v.Role == "secondary" && !v.CopyPending:
			h.Is[what] = ""
		case v.Live:
			h.Is[what] = "it runs unprotected"
		case here == api.HereGuest:
			h.Is[what] = "it is about to run here"
		case v.Role == "receiving" || v.CopyPending:
			h.Is[what] = "it is being copied to this host"
			h.Copying = true
		case v.Role == "failed" || v.Role == "waiting":
			h.Is[what] = "its process doesn't run"
		case v.Owner != api.OwnerNobody: // one that is off is no matter
			h.Is[what] = "it isn't copied to this host yet"
		}
		if _, counts := h.Is[what]; counts {
			h.VMs = append(h.VMs, v.Name)
		}
	}
	return h, host
}

// wrong is what a state says that isn't "ok".
func wrong(state string) string {
	if state == "" {
		return "not known yet"
	}
	return strings.TrimSuffix(state, "ok")
}
