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
	"github.com/duet-ft/duet/hvd/internal/localdisk"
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

	// Modern is always true, so false stands for release 0.3.0, which has none of what follows.
	Modern    bool                `json:"modern,omitempty"`
	Disputed  []api.MirrorRange   `json:"disputed,omitempty"`
	Scrubbing *scrubbing          `json:"scrubbing,omitempty"`
	Dispute   dispute             `json:"dispute,omitzero"`
	Growth    growth              `json:"growth,omitzero"`
	Fill      *api.MirrorProgress `json:"fill,omitempty"`
}

const wentBack = "it has gone back to an earlier state, as a restored image or the old half of a RAID 1 does"

// usable reports whether the disk works, and is in one of these states.
func (r report) usable(states ...api.MirrorDiskState) bool {
	return r.Disk.Fault == "" && slices.Contains(states, r.Disk.State)
}

// ownReport is this host's. p.mu is held, as for the rest of this file.
func (p *process) ownReport() report {
	v, d := p.view(), p.disk.Load()
	r := report{
		Disk:    api.MirrorDisk{Host: p.self, State: api.DiskMissing},
		Witness: p.vote.stored.ID, WitnessFault: p.vote.fault,
		RepairedPartner: p.repaired[1] + v.RepairedPartner, LastScrub: p.saved.LastScrub, Conflict: v.Conflict,
		Modern: true, Scrubbing: p.saved.Scrub, Dispute: p.saved.Dispute, Growth: p.ownGrowth(),
	}
	if d != nil {
		r.Disk = p.describe(core.Stored{Header: v.Header, Record: v.Record}, d.device)
		r.Disk.Health, r.Disk.Slow, r.Disk.LatencySeconds = p.survey.Health, p.watch.warns || d.sluggish, d.meter.mean.Seconds()
	}
	r.Disk.Fault, r.Disk.Repaired, r.Disk.Errors, r.Disk.ReplacementFault = p.fault.why, p.repaired[0]+v.Repaired, p.errors, p.replacementFault
	if p.saved.Replacement != (core.ID{}) {
		r.Disk.Replacement = p.replacementDevice
	}
	if d == nil {
		return r
	}
	r.Header, r.Refused = &v.Header, p.vote.refused == core.Claim{Disk: v.Disk, Voter: v.Voter, Term: v.Term}
	if v.Stale && v.Role == core.Detached {
		r.Disk.Fault = cmp.Or(r.Disk.Fault, wentBack)
	}
	if run := d.filling; run != nil {
		left, _, _ := run.state()
		r.Fill = estimate(run.size, left, run.first, run.began)
	}
	if p.service != nil {
		r.Disk.Fault = cmp.Or(r.Disk.Fault, p.service.fault)
		p.reportPass(&r, d.node)
	}
	return r
}

// reportPass adds the leader's resync or scrub.
func (p *process) reportPass(r *report, n *core.Node) {
	pass, running := n.Progress()
	progress := estimate(pass.Bytes, pass.Left, pass.Bytes, p.pace.began)
	progress.SentBytes = pass.Sent
	switch {
	case running && pass.Scrub:
		r.Scrub, progress.Bytes = progress, r.Header.Size
	case running:
		r.Resync = progress
		r.Disputed = slices.DeleteFunc(p.pace.held.ranges(), func(b api.MirrorRange) bool { return !p.saved.Dispute.Extents.overlap(rangeExtent(b)) })
	}
	if r.Resync != nil || p.replacing() {
		r.Unreadable = p.service.mending.lostRanges()
	}
}

// estimate returns the progress of work of which first was left when it began.
func estimate(bytes, left, first int64, began time.Time) *api.MirrorProgress {
	progress := &api.MirrorProgress{Bytes: bytes, LeftBytes: left}
	if took := time.Since(began); !began.IsZero() && took > time.Second && left < first {
		progress.LeftSeconds = int64(math.Ceil(took.Seconds() * float64(left) / float64(first-left)))
	}
	return progress
}

// replacing reports whether either host fills a replacement.
func (p *process) replacing() bool {
	d := p.disk.Load()
	return d != nil && d.filling != nil || p.partnerReport().Fill != nil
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
		Disks: []api.MirrorDisk{own.Disk, other.Disk}, Witness: p.witnessStatus(own, other), LastScrub: p.lastScrub(),
		Resync: cmp.Or(own.Resync, other.Resync, own.Fill, other.Fill), Scrub: cmp.Or(own.Scrub, other.Scrub),
		Unreadable: append(own.Unreadable, other.Unreadable...), Disputed: append(own.Disputed, other.Disputed...),
	}
	m.Disks[0].Repaired = max(0, own.Disk.Repaired+other.RepairedPartner)
	m.Disks[1].Repaired = max(0, other.Disk.Repaired+own.RepairedPartner)
	if h := cmp.Or(own.Header, other.Header); h != nil {
		m.Bytes, m.BlockSize = h.Size-target.Reserved, int(h.BlockSize)
		m.MaxBytes, m.Growth = growthStatus(h.Size, own.Growth, other.Growth)
		m.ScrubOverdue = p.saved.sinceScrub(*h, time.Now()) > scrubOverdue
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
	case v.Role.Mirrored() && !p.replacing():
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
		p.say(fmt.Sprintf("disk %s is %s in term %d", p.disk.Load().device, localdisk.Label(core.Stored{Header: now.Header}).State, now.Term))
	case now.role == core.Resyncing && before.role != core.Resyncing:
		pass, _ := p.node().Progress()
		p.say(fmt.Sprintf("resync of host %s: %d bytes to compare", p.partner, pass.Bytes))
	}
}
