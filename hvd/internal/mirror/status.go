package mirror

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/target"
)

// report is what a process knows of its own half. It tells its partner whenever that changes. The
// protocol relies on none of it.
type report struct {
	Header          *core.Header        `json:"header,omitempty"` // nil without a disk
	Disk            api.MirrorDisk      `json:"disk"`
	Conflict        bool                `json:"conflict,omitempty"`
	RepairedPartner int64               `json:"repaired_partner,omitempty"`
	Witness         core.ID             `json:"witness"` // zero unless it answers
	WitnessFault    string              `json:"witness_fault,omitempty"`
	Refused         bool                `json:"refused,omitempty"` // the vote for its term
	Resync          *api.MirrorProgress `json:"resync,omitempty"`
	Scrub           *api.MirrorProgress `json:"scrub,omitempty"`
	Unreadable      []api.MirrorRange   `json:"unreadable,omitempty"`
	LastScrub       *api.MirrorScrub    `json:"last_scrub,omitempty"`
}

const wentBack = "it has gone back to an earlier state, as a restored image or the old half of a RAID 1 does"

var diskStates = [...]api.MirrorDiskState{core.Behind: api.DiskBehind, core.Paired: api.DiskPaired, core.Sole: api.DiskSole}

// usable reports whether the disk works, and is in one of these states.
func (r report) usable(states ...api.MirrorDiskState) bool {
	return r.Disk.Fault == "" && slices.Contains(states, r.Disk.State)
}

// ownReport is this host's. p.mu is held, as for the rest of this file.
func (p *process) ownReport() report {
	v := p.view()
	r := report{
		Disk:    api.MirrorDisk{Host: p.self, State: api.DiskMissing, Fault: p.fault.why, Repaired: p.repaired[0] + v.Repaired},
		Witness: p.vote.stored.ID, WitnessFault: p.vote.fault,
		RepairedPartner: p.repaired[1] + v.RepairedPartner, LastScrub: p.saved.LastScrub, Conflict: v.Conflict,
	}
	d := p.disk.Load()
	if d == nil {
		return r
	}
	r.Header, r.Refused = &v.Header, p.vote.refused == core.Claim{Disk: v.Disk, Voter: v.Voter, Term: v.Term}
	r.Disk.State, r.Disk.Device, r.Disk.Partial = diskStates[v.State], d.device, v.Partial
	if v.At != 0 {
		r.Disk.LastWrite = time.UnixMilli(v.At).UTC()
	}
	if v.Stale {
		r.Disk.State, r.Disk.Stale = api.DiskBehind, true
	}
	if v.Stale && v.Role == core.Detached {
		r.Disk.Fault = cmp.Or(r.Disk.Fault, wentBack)
	}
	if p.service != nil {
		r.Disk.Fault = cmp.Or(r.Disk.Fault, p.service.fault)
	}
	if pass, running := d.node.Progress(); running {
		progress := &api.MirrorProgress{Bytes: pass.Bytes, LeftBytes: pass.Left, SentBytes: pass.Sent}
		if took := time.Since(p.pace.began); !p.pace.began.IsZero() && took > time.Second && pass.Left < pass.Bytes {
			progress.LeftSeconds = int64(math.Ceil(took.Seconds() * float64(pass.Left) / float64(pass.Bytes-pass.Left)))
		}
		if r.Scrub = progress; !pass.Scrub {
			r.Resync, r.Scrub, r.Unreadable = progress, nil, ranges(pass.Unreadable, v.Size)
		}
	}
	return r
}

func ranges(blocks []int64, size int64) (list []api.MirrorRange) {
	for _, off := range slices.Sorted(slices.Values(blocks)) {
		list = append(list, api.MirrorRange{Offset: off - target.Reserved, Bytes: min(core.Usual.Block, size-off)})
	}
	return list
}

func (p *process) partnerReport() report {
	if s := p.stream.Load(); s != nil && s.report.Disk.State != "" {
		return s.report
	}
	return report{Disk: api.MirrorDisk{Host: p.partner, State: api.DiskUnknown}}
}

func (p *process) tellPartner() {
	if s := p.stream.Load(); s != nil {
		b, _ := json.Marshal(p.ownReport()) // nothing in it can fail
		if !bytes.Equal(b, s.told) {
			s.told = b
			s.send([]byte{kindReport}, b)
		}
	}
}

// status combines both hosts' reports.
func (p *process) status() api.Mirror {
	v, own, other, s := p.view(), p.ownReport(), p.partnerReport(), p.stream.Load()
	m := api.Mirror{
		Disks: []api.MirrorDisk{own.Disk, other.Disk}, Witness: p.witnessStatus(own, other), LastScrub: p.saved.LastScrub,
		Resync: cmp.Or(own.Resync, other.Resync), Scrub: cmp.Or(own.Scrub, other.Scrub),
		Unreadable: append(own.Unreadable, other.Unreadable...),
	}
	m.Disks[0].Repaired += other.RepairedPartner
	m.Disks[1].Repaired += own.RepairedPartner
	if h := cmp.Or(own.Header, other.Header); h != nil {
		m.Bytes, m.BlockSize = h.Size-target.Reserved, int(h.BlockSize)
	}
	switch {
	case p.leads():
		m.Leader = p.self
	case s != nil && s.serving && (other.Disk.State == api.DiskSole || v.Role != core.Detached):
		m.Leader = p.partner
	}
	switch {
	// While no disk serves, a stale one needs a forced start before either can be replaced.
	case (own.Conflict || other.Conflict) && (m.Leader != "" || !own.Disk.Stale && !other.Disk.Stale):
		m.State = api.MirrorConflict
	case m.Leader == "":
		m.State, m.WaitsFor = api.MirrorWaiting, waitsFor(own, other)
	case v.Role.Mirrored():
		m.State = api.MirrorMirrored
	case v.Role != core.Detached:
		m.State = api.MirrorResyncing
	default:
		m.State = api.MirrorDegraded
	}
	return m
}

func waitsFor(own, other report) api.MirrorWait {
	canClaim := func(r report) bool { return r.usable(api.DiskPaired) && !r.Refused }
	switch {
	case canClaim(own) || canClaim(other):
		return api.WaitPartnerOrWitness
	case own.Disk.State != api.DiskSole && (other.Disk.State == api.DiskUnknown || other.usable(api.DiskSole)):
		return api.WaitPartner
	}
	return api.WaitDisk
}

func (p *process) witnessStatus(own, other report) api.MirrorWitness {
	w := api.MirrorWitness{Address: p.vote.address, Forgot: p.forgot.at}
	h := cmp.Or(own.Header, other.Header, &core.Header{})
	switch {
	case !p.vote.polled:
		w.Fault = "it hasn't answered yet"
	case w.Address == "":
		w.Holder = min(p.self, p.partner)
	case own.WitnessFault != "":
		w.Fault = fmt.Sprintf("host %s: %s", p.self, own.WitnessFault)
	case other.WitnessFault != "":
		w.Fault = fmt.Sprintf("host %s: %s", p.partner, other.WitnessFault)
	case other.Disk.State != api.DiskUnknown && other.Witness != own.Witness:
		w.Fault = fmt.Sprintf("host %s doesn't use this witness yet", p.partner)
	case h.State == core.Paired && h.Voter != own.Witness:
		w.Fault = "it is new, and votes once both disks have been paired again"
	default:
		w.OK = true
	}
	return w
}

// logChange logs the disk's state when that changes.
func (p *process) logChange(before, now summary) {
	switch {
	case now.Header == core.Header{} || now.faulty:
	case now.Stale && !before.Stale:
		p.say(fmt.Sprintf("disk %s is stale: %s", p.disk.Load().device, wentBack))
	case now.Conflict && !before.Conflict:
		p.say(fmt.Sprintf("disk %s is in conflict with that of host %s, and doesn't serve", p.disk.Load().device, p.partner))
	case now.State != before.State || now.Term != before.Term || now.Disk != before.Disk:
		p.say(fmt.Sprintf("disk %s is %s in term %d", p.disk.Load().device, diskStates[now.State], now.Term))
	case now.role == core.Resyncing && before.role != core.Resyncing:
		pass, _ := p.node().Progress()
		p.say(fmt.Sprintf("resync of host %s: %d bytes to compare", p.partner, pass.Bytes))
	}
}
