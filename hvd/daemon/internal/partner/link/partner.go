package link

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/volume"
)

const maxAddresses = 16

// tell periodically sends this host's state and outages until ctx ends.
func (l *Link) tell(ctx context.Context, c Conn) {
	for n, next := 0, time.Now(); supervise.Sleep(ctx, time.Until(next)); n++ {
		next = time.Now().Add(tellEvery)
		state := l.cfg.Host.Self(ctx)
		for i, v := range state.VMs {
			state.VMs[i].Error = short(v.Error)
		}
		_ = say(c, Message{State: &state}) // ctx ends with the session
		if n%outagesEvery == 0 {
			_ = say(c, Message{Outages: Latest(l.cfg.Host.OwnOutages())})
		}
	}
}

// Latest returns as many of the last outages as a partner accepts.
func Latest(list []api.Outage) []api.Outage { return list[max(0, len(list)-maxOutages):] }

// short truncates a line, so that the lines of all VMs fit into one frame.
func short(line string) string {
	const most = 512
	if line = api.OneLine(line); len(line) > most {
		line = api.OneLine(line[:most]) + "..."
	}
	return line
}

// hear handles a frame from the partner.
func (l *Link) hear(peer string, f wire.Frame) error {
	if f.Type == wire.TypePages { // sent by Echo
		return nil
	}
	w, err := wire.ParseHostControl[api.Partner, api.Outage](f)
	if err != nil {
		return fmt.Errorf("%w: what host %s tells can't be read", wire.ErrFrame, peer)
	}
	if w.State != nil {
		l.learn(peer, *w.State)
	}
	if w.Fitness != nil {
		l.learnFitness(*w.Fitness)
	}
	if w.Outages != nil {
		l.LearnOutages(w.Outages)
	}
	return l.hearCall(w)
}

// learn stores the partner's state, truncating the texts and lists that users will see.
func (l *Link) learn(peer string, p api.Partner) {
	p.Name, p.At = peer, time.Now().UTC()
	p.Version, p.Trouble, p.Volume = short(p.Version), short(p.Trouble), short(p.Volume)
	p.Addresses, p.LinkLocal, p.MAC = addresses(p.Addresses), addresses(p.LinkLocal), short(p.MAC)
	p.VMs = p.VMs[:min(len(p.VMs), volume.MaxVMs)]
	for i, v := range p.VMs {
		p.VMs[i].Error, p.VMs[i].Address = short(v.Error), short(v.Address)
		p.VMs[i].ErrorReason = api.Reason(short(string(v.ErrorReason)))
		p.VMs[i].NotUpReason = api.Reason(short(string(v.NotUpReason)))
		if w := v.Waits; w != nil {
			w.For, w.Reason = short(w.For), api.Reason(short(string(w.Reason)))
		}
		if r := v.Record; r != nil {
			r.UUID, r.LastWords = short(r.UUID), short(r.LastWords)
		}
		if w := v.DiskWork; w != nil {
			w.Disk, w.State, w.Doing = short(w.Disk), short(w.State), short(w.Doing)
		}
	}
	l.cfg.Host.Learned(p) // first, so that commands never act on older data than the status shows
	l.change(func(s *State) { s.Partner = &p })
}

// addresses truncates a list and keeps only valid IP addresses, since the web UI links to them.
func addresses(list []string) []string {
	return slices.DeleteFunc(list[:min(len(list), maxAddresses)], func(a string) bool {
		_, err := netip.ParseAddr(a)
		return err != nil
	})
}

// LearnOutages stores the partner's outages, truncating the texts that users will see.
func (l *Link) LearnOutages(list []api.Outage) {
	list = list[:min(len(list), maxOutages)]
	for i, o := range list {
		o.VMs = o.VMs[:min(len(o.VMs), 1)]
		for j, name := range o.VMs {
			o.VMs[j] = short(name)
		}
		if o.Importance != api.ImportantOutage {
			o.Importance = api.ImportantRisk
		}
		o.Predicate, o.Text = short(o.Predicate), ""
		list[i] = o
	}
	l.change(func(s *State) { s.Outages = list })
}

// Copy returns the partner's replica of a VM and the partner's state, as last reported. The replica
// is nil if there is none, and both are nil without a session.
func (l *Link) Copy(vm string) (*api.Copy, *api.Partner) {
	s := l.State()
	if s.Partner == nil || !s.Up() {
		return nil, nil
	}
	for i, c := range s.Partner.VMs {
		if c.Name == vm {
			return &s.Partner.VMs[i], s.Partner
		}
	}
	return nil, s.Partner
}

// DiskWork returns the partner's current work on a VM's disks, or nil.
func (l *Link) DiskWork(vm string) *api.DiskWork {
	if c, _ := l.Copy(vm); c != nil {
		return c.DiskWork
	}
	return nil
}

// Halted reports whether there is no partner, or it has reported no active replica of the VM.
func (l *Link) Halted(vm string) bool {
	if l.cfg.Settings().Peer == nil {
		return true
	}
	c, p := l.Copy(vm)
	if c == nil {
		return p != nil
	}
	// The partner doesn't report which processes are silent, so a failed one counts as silent.
	there := api.VM{Role: c.Role, Live: c.Live, Silent: c.Role == fleet.RoleFailed, VMState: c.VMState}
	return there.Here() == api.HereNothing
}
