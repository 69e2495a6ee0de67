package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/platform"
)

// shutdownCall passes a shutdownOrder on to the partner, which answers with an api.Shutdown.
const shutdownCall = "shut down"

// shutdownOrder is what a user wants of one host.
type shutdownOrder struct {
	Pair  bool `json:"pair,omitempty"`
	Force bool `json:"force,omitempty"`
}

// ShutdownHost implements ops.ShutDownHost.
func (p *power) ShutdownHost(ctx context.Context, _ string, r api.ShutdownRequest) (api.Shutdown, error) {
	return p.begin(ctx, shutdownOrder{Force: r.Force})
}

// ShutdownPair implements ops.ShutDownPair.
func (p *power) ShutdownPair(ctx context.Context, r api.ShutdownRequest) (api.Shutdown, error) {
	order, peer := shutdownOrder{Pair: true, Force: r.Force}, p.d.link.Partner()
	if err := p.check(ctx, order); err != nil {
		return api.Shutdown{}, err
	}
	if peer == "" {
		return p.accept(order), nil
	}
	_, err := link.Call[api.Shutdown](ctx, p.d.link, shutdownCall, order)
	refusal := new(api.Error)
	switch errors.As(err, &refusal); {
	case err == nil:
		s := p.accept(order)
		s.Hosts = slices.Sorted(slices.Values([]string{p.d.name, peer}))
		s.Line = "the guests shut down in reverse start order, and then both hosts power off"
		return s, nil
	case refusal.Reason == api.ReasonPartnerDown || refusal.Reason == api.ReasonUndecided:
		if name := p.runsOnPartner(ctx); name != "" && !r.Force {
			return api.Shutdown{}, api.Refusef(http.StatusConflict, api.ReasonMayRunElsewhere,
				"host %s doesn't answer, but has VM %s: it would stay on, and start the VMs of host %s; mend the link, or force it", peer, name, p.d.name)
		}
		s := p.accept(order)
		s.Line += fmt.Sprintf("; host %s doesn't answer: if it is on, it starts them again", peer)
		return s, nil
	case r.Force: // the partner would start whatever is parked here, so VMs may as well move there
		s := p.accept(shutdownOrder{Force: true})
		s.Line += fmt.Sprintf("; host %s stays on: %v", peer, err)
		return s, nil
	}
	return api.Shutdown{}, err
}

// runsOnPartner names a VM that shows the partner to be on; "" if none does.
func (p *power) runsOnPartner(ctx context.Context) string {
	vms, _ := p.d.VMs(ctx) // if they aren't known, none runs
	for _, v := range vms {
		if v.OwnerLives || v.Protected || v.Here() == api.HereCopy {
			return v.Name
		}
	}
	return ""
}

// begin begins this host's part.
func (p *power) begin(ctx context.Context, o shutdownOrder) (api.Shutdown, error) {
	if err := p.check(ctx, o); err != nil {
		return api.Shutdown{}, err
	}
	return p.accept(o), nil
}

func (p *power) accept(o shutdownOrder) api.Shutdown {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := &p.machine
	m.Host, m.Pair, m.Force = m.Host || !o.Pair, m.Pair || o.Pair, m.Force || o.Force
	p.save()
	line := "host %s powers off when its VMs have left"
	if m.Pair {
		line = "the guests shut down in reverse start order, and then host %s powers off"
	} else if m.Force {
		line = "host %s powers off when its VMs have left; those that can't are shut down, and start again where they can"
	}
	return api.Shutdown{Hosts: []string{p.d.name}, Line: fmt.Sprintf(line, p.d.name)}
}

// check says why this host doesn't take an order.
func (p *power) check(ctx context.Context, o shutdownOrder) error {
	switch {
	case p.off == nil:
		return api.Refusef(http.StatusConflict, api.ReasonNoPowerOff, "hvd runs on a computer that isn't a Duet host, and doesn't power it off")
	case o.Force || p.state().Going():
		return nil
	}
	vms, _ := p.d.VMs(ctx) // if they aren't known, none runs
	if err := p.interrupts(ctx, vms); err != nil || o.Pair {
		return err
	}
	if why := p.d.onlyCopy(ctx); why != "" {
		return conflictf(api.ReasonOnlyCopy, "%s", why)
	}
	var guests, alone []string
	for _, v := range vms {
		if here := v.Here(); here == api.HereGuest || here == api.HereUnknown {
			if guests = append(guests, "VM "+v.Name); !v.Protected {
				alone = append(alone, "VM "+v.Name)
			}
		}
	}
	var partner api.Partner
	p.describePartner(&partner)
	switch why := p.d.noRefuge(); {
	case partner.ShuttingDown != "":
		return api.Refusef(http.StatusConflict, pair.ReasonShuttingDown,
			"host %s is shutting down, and its VMs may need this one: wait for that, or shut the pair down", p.d.link.Partner())
	case why != "" && len(guests) > 0:
		return api.Refusef(http.StatusConflict, api.ReasonEndsVMs,
			"a shutdown would end %s, as %s: shut the pair down instead, or force it", strings.Join(guests, ", "), why)
	case len(alone) > 0:
		return api.Refusef(http.StatusConflict, api.ReasonEndsVMs,
			"a shutdown would end %s, which no other host protects: wait until it is protected, shut it down first, or force it", strings.Join(alone, ", "))
	}
	return p.d.mayDrain(ctx)
}

// interrupts says what a shutdown would lose, apart from guests. A program that doesn't answer
// has nothing under way.
func (p *power) interrupts(ctx context.Context, vms []api.VM) error {
	busy := func(format string, args ...any) error {
		return api.Refusef(http.StatusConflict, api.ReasonBusy, format+": wait for that, or force the shutdown", args...)
	}
	for _, v := range vms {
		if w := v.DiskWork; w != nil && w.Doing != "" {
			return busy("a disk of VM %s is being changed (%s)", v.Name, w.Doing)
		}
	}
	for _, j := range p.d.jobs.List() {
		if j.State == api.JobRunning && j.Kind != api.JobBackup && j.Kind != api.JobVerify { // those are repeated
			return busy("VM %s has a %s job under way", j.VM, j.Kind)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, besideLimit)
	defer cancel()
	self := service.Dial(p.d.opt.Services)
	defer self.Close()
	if u, err := self.Update(ctx); err == nil && u.Phase != api.UpdateIdle && u.Phase != api.UpdateStaged {
		return busy("host %s is being updated or restarted", p.d.name)
	}
	forgets := platform.InMemory(filepath.Dir(p.d.opt.Config))
	disks, _ := self.HostDisks(ctx)
	for _, disk := range disks {
		switch {
		case disk.Error != "" || disk.Doing == "":
		case disk.Doing == api.DiskInstalled:
			forgets = false
		default:
			return busy("the system of host %s is being put on disk %s", p.d.name, disk.Name)
		}
	}
	if forgets {
		return api.Refusef(http.StatusConflict, api.ReasonHostInMemory,
			"host %s runs from memory, and would forget its name, key and partner: put its system on a disk first, or force the shutdown", p.d.name)
	}
	return nil
}

// mayChangeDrain refuses while a shutdown decides whether the host is drained.
func (p *power) mayChangeDrain() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.machine.Delayed {
		return api.Refusef(http.StatusConflict, api.ReasonBusy, "host %s waits to see whether its UPS cuts the power: try again in some minutes", p.d.name)
	}
	if p.busy() {
		return api.Refusef(http.StatusConflict, pair.ReasonShuttingDown, "host %s is shutting down", p.d.name)
	}
	return nil
}
