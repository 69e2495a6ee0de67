package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

const minute = "2006-01-02 15:04 MST"

// Tolerant reports whether a mirror survives the failure of any one host or disk by itself.
func Tolerant(m *api.Mirror) bool {
	return m != nil && m.State == api.MirrorMirrored && m.Witness.Address != "" && m.Witness.OK
}

// Qualify is how to show a VM on a mirror that isn't Tolerant.
func Qualify(v api.VM) api.VM {
	v.Replicated = v.Replicated || v.Protected || v.Role == "secondary" && !v.CopyPending
	v.Protected = false
	return v
}

// exposure returns the component that keeps VMs on the mirror from being protected, if one does.
func (f Facts) exposure() (c api.Component, exposed bool) {
	switch m := f.Mirror; {
	case !f.Host.OnMirror || m == nil || Tolerant(m):
		return c, false
	case m.State == api.MirrorMirrored:
		return witness(*m), true
	}
	return MirrorState(*f.Mirror), true
}

// onMirror corrects the verdict on a VM whose replicas are in step.
func (f Facts) onMirror(d verdict) verdict {
	c, exposed := f.exposure()
	if !exposed || conditions[d.is].word != api.IsProtected {
		return d
	}
	d.is, d.why, d.fix, d.reason, d.since = unmirrored, Lower(c.Text), c.Fix, c.Reason, nil
	if c.Reason == api.ReasonMirrorResyncing {
		d.is = resyncing
	}
	return d
}

// mirror adds the mirror to a status whose VMs are judged.
func (f Facts) mirror(s *api.Status) {
	s.Mirror, s.OnlyCopy = f.Mirror, f.OnlyCopy()
	c, exposed := f.exposure()
	if !exposed {
		return
	}
	for i := range s.VMs {
		s.VMs[i].VM = Qualify(s.VMs[i].VM)
	}
	if s.Partner != nil {
		p := *s.Partner
		p.VMs = slices.Clone(p.VMs)
		for i := range p.VMs {
			p.VMs[i].Protected = false
		}
		s.Partner = &p
	}
	switch {
	case c.Reason == api.ReasonMirrorWaiting, c.Reason == api.ReasonMirrorConflict:
		s.Grade, s.Sentence, s.Since, s.More = api.Broken, c.Text, nil, c.Fix
	case s.Grade == api.Fine:
		s.Grade, s.More = api.Missing, strings.TrimPrefix(s.More+". "+c.Text, ". ")
	}
}

// OnlyCopy says why this host must stay on for VMs that run on either host, or returns "".
func (f Facts) OnlyCopy() string {
	m := f.Mirror
	if !f.Host.OnMirror || m == nil {
		return ""
	}
	if own := m.Disks[0].State; own != api.DiskSole && (own != api.DiskPaired || m.Disks[1].State == api.DiskPaired) {
		return ""
	}
	var names []string
	for _, v := range f.VMs {
		if v.Here() != api.HereNothing || v.OwnerLives || f.there(v.Name) != nil {
			names = append(names, v.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	cure := "restore the mirror"
	if m.Resync != nil {
		cure = "wait for the resync"
	}
	return fmt.Sprintf("host %s has the only current copy of the volume, which is in use by %s: %s, or shut the VMs down",
		f.Host.Name, list(names), cure)
}

// MirrorState judges whether the volume has two copies.
func MirrorState(m api.Mirror) api.Component {
	own, other := m.Disks[0], m.Disks[1]
	source, behind := own, other
	if m.Leader == other.Host {
		source, behind = other, own
	}
	one := fmt.Sprintf("The volume has one copy, on host %s", source.Host)
	switch {
	case m.State == api.MirrorMirrored:
		return judged(fine, "", "The volume is mirrored on both hosts", "")
	case m.State == api.MirrorConflict:
		return judged(failure, api.ReasonMirrorConflict, "Both disks of the mirror were used alone, and differ",
			"Choose the host whose data you give up, shut its VMs down, and erase its disk: duet volume replace HOST DEVICE")
	case m.State == api.MirrorWaiting:
		text, fix := awaited(m)
		return judged(failure, api.ReasonMirrorWaiting, text, fix)
	case len(m.Unreadable) > 0:
		return judged(failure, api.ReasonMirrorUnreadable, fmt.Sprintf("%s, which can't read %s", one, places(m.Unreadable)),
			"Restore that data from a backup, or give it up: duet volume scrub --zero-unreadable. The resync then finishes")
	case m.State == api.MirrorResyncing:
		return judged(warning, api.ReasonMirrorResyncing, fmt.Sprintf("%s, until the resync to host %s ends%s", one, behind.Host, left(m.Resync)),
			fmt.Sprintf("Wait for the resync, and keep host %s on", source.Host))
	case behind.State == api.DiskUnknown:
		return judged(warning, api.ReasonMirrorDegraded, one, fixSilent(behind.Host))
	}
	return judged(warning, api.ReasonMirrorDegraded, one, fixDisk(behind.Host))
}

// awaited says what a mirror that doesn't serve waits for, and what to do.
func awaited(m api.Mirror) (text, fix string) {
	own, other := m.Disks[0], m.Disks[1]
	force := fmt.Sprintf(". If it is off for good: duet volume force %s", other.Host)
	stale := slices.IndexFunc(m.Disks, func(d api.MirrorDisk) bool { return d.Stale })
	switch {
	case stale >= 0:
		return fmt.Sprintf("The volume waits, since the disk of host %s has gone back to an earlier state", m.Disks[stale].Host),
			"Put the current disk back, or bring back the other host and the witness. To accept older data: duet volume force"
	case m.WaitsFor == api.WaitPartnerOrWitness && own.State != api.DiskPaired:
		return fmt.Sprintf("The volume waits for the witness to let host %s continue", other.Host),
			fmt.Sprintf("Bring back the witness or the disk of host %s. Else, at host %s: duet volume force %[1]s", own.Host, other.Host)
	case m.WaitsFor != api.WaitDisk && own.State == api.DiskPaired && m.Witness.Holder != "":
		return fmt.Sprintf("The volume waits for host %s, which holds the vote", other.Host), fixSilent(other.Host) + force
	case m.WaitsFor == api.WaitPartnerOrWitness:
		return fmt.Sprintf("The volume waits for host %s or the witness %s", other.Host, m.Witness.Address),
			fmt.Sprintf("Bring back the witness or host %s", other.Host) + force
	case m.WaitsFor == api.WaitPartner:
		return fmt.Sprintf("The volume waits for host %s, which has the current data", other.Host), fixSilent(other.Host)
	case m.WaitsFor == api.WaitDisk:
		// A disk that works and is behind isn't the one.
		lost := slices.DeleteFunc(slices.Clone(m.Disks), func(d api.MirrorDisk) bool { return d.State == api.DiskBehind || d.State == api.DiskUnknown })
		host := append(lost, own)[0].Host
		if len(lost) == 2 {
			host = own.Host + " or " + other.Host
		}
		return "The volume waits for the disk of host " + host + ", which is missing or has failed",
			"Reconnect that disk. If it is dead, use the other one, which may be older (duet volume force), or restore backups"
	}
	return fmt.Sprintf("The volume waits for host %s: %s", own.Host, cmp.Or(own.Fault, "its mirror is starting")), "If this lasts, see duet logs"
}

const fixStale = "Find out what has put it back: a restored image, or a RAID controller"

func fixDisk(host string) string {
	return fmt.Sprintf("Check the disk of host %s, or replace it: duet volume replace %[1]s DEVICE", host)
}

func left(p *api.MirrorProgress) string {
	switch {
	case p == nil || p.LeftSeconds <= 0:
		return ""
	case p.LeftSeconds < 60:
		return " in less than a minute"
	}
	return " in about " + within(int(p.LeftSeconds))
}

// places names ranges of the volume by what is stored there.
func places(ranges []api.MirrorRange) string {
	var names []string
	for _, r := range ranges {
		if r.VM != "" {
			names = append(names, fmt.Sprintf("disk %s of VM %s at byte %d", r.Disk, r.VM, r.DiskOffset))
		} else {
			names = append(names, fmt.Sprintf("byte %d of the volume", r.Offset))
		}
	}
	return list(names)
}

// Lower makes a component's text a part of another sentence.
func Lower(text string) string { return strings.ToLower(text[:1]) + text[1:] }

func witness(m api.Mirror) api.Component {
	switch w := m.Witness; {
	case w.Address == "" && w.Holder != "":
		return judged(warning, api.ReasonNoWitness,
			fmt.Sprintf("The mirror has no witness, so the death of host %s stops the volume until a person forces its start", w.Holder),
			"Add one: duet volume witness")
	case w.Address == "":
		return judged(api.StateUnknown, "", "The witness isn't known yet", "")
	case !w.OK:
		return judged(failure, api.ReasonWitnessDown, because("The witness "+w.Address+" can't vote", w.Fault),
			"Bring it back, or choose another one: duet volume witness. Until then a host's death can stop the volume")
	}
	return judged(fine, "", "The witness "+m.Witness.Address+" can vote", "")
}

func mirrorDisk(d api.MirrorDisk) api.Component {
	subject := strings.TrimSpace("The disk "+d.Device) + " of host " + d.Host
	switch {
	case d.State == api.DiskUnknown:
		return judged(api.StateUnknown, "", because(subject+" is in an unknown state", d.Fault), "")
	case d.State == api.DiskMissing:
		return judged(failure, api.ReasonMirrorDiskFailed, because(subject+" is missing", d.Fault), fixDisk(d.Host))
	case d.Stale && d.Fault == "":
		return judged(warning, api.ReasonMirrorDiskStale, subject+" had gone back to an earlier state, so all of it is compared", fixStale)
	case d.Stale:
		return judged(failure, api.ReasonMirrorDiskStale, because(subject+" isn't used", d.Fault), fixStale)
	case d.Fault != "":
		return judged(failure, api.ReasonMirrorDiskFailed, because(subject+" isn't used", d.Fault), fixDisk(d.Host))
	case d.Repaired > 0:
		return judged(warning, api.ReasonMirrorRepaired, fmt.Sprintf("%s had unreadable ranges, which were repaired: %d", subject, d.Repaired), fixDisk(d.Host))
	case d.State == api.DiskBehind: // the mirror's own component warns of that
		return judged(fine, "", subject+" works, and is behind", "")
	}
	return judged(fine, "", subject+" works", "")
}

func scrub(s api.MirrorScrub) api.Component {
	subject := "The scrub of " + s.At.UTC().Format(minute)
	const fix = "Check the data there, or restore it from a backup. Then: duet volume scrub"
	switch {
	case len(s.Mismatches) > 0:
		return judged(failure, api.ReasonScrubMismatch, subject+" found that the disks differ in "+places(s.Mismatches), fix)
	case len(s.Unreadable) > 0:
		return judged(failure, api.ReasonMirrorUnreadable, subject+" found that neither disk can read "+places(s.Unreadable), fix)
	}
	return judged(fine, "", subject+" found both disks equal", "")
}

func mirrorComponents(m *api.Mirror) []api.Component {
	if m == nil {
		return nil
	}
	list := []api.Component{named(api.ComponentMirror, "", "", MirrorState(*m)), named(api.ComponentWitness, "", "", witness(*m))}
	for _, d := range m.Disks {
		list = append(list, named(api.ComponentDisk, d.Host, "", mirrorDisk(d)))
	}
	if m.LastScrub != nil {
		list = append(list, named(api.ComponentMirror, "", "scrub", scrub(*m.LastScrub)))
	}
	return list
}

// MirrorChanges returns the components that deserve an event, each with the event's reason.
func MirrorChanges(last, now *api.Mirror) (changes []api.Component) {
	before := mirrorComponents(last)
	for _, c := range mirrorComponents(now) {
		var was api.Component
		if i := slices.IndexFunc(before, func(o api.Component) bool { return o.Kind == c.Kind && o.Host == c.Host && o.Name == c.Name }); i >= 0 {
			was = before[i]
		}
		// These texts change only with news: another scrub, another repair, another wait.
		byText := c.Name == "scrub" || c.Reason == api.ReasonMirrorRepaired || c.Reason == api.ReasonMirrorWaiting
		switch {
		case c.State == api.StateUnknown, c.Name == "scrub" && (last == nil || last.State == api.MirrorWaiting):
			continue
		case was.State == c.State && was.Reason == c.Reason && (!byText || was.Text == c.Text):
			continue
		case c.State != fine:
		case c.Name == "scrub":
			c.Reason = api.ReasonScrubClean
		case c.Kind == api.ComponentMirror && last != nil:
			c.Reason = api.ReasonMirrored
		case c.Kind == api.ComponentWitness && was.Reason != "":
			c.Reason = api.ReasonWitnessUp
		default:
			continue
		}
		changes = append(changes, c)
	}
	if now != nil && !now.Witness.Forgot.IsZero() && (last == nil || !last.Witness.Forgot.Equal(now.Witness.Forgot)) {
		text := fmt.Sprintf("The witness %s had forgotten a vote at %s, as after a restore", now.Witness.Address, now.Witness.Forgot.UTC().Format(minute))
		changes = append(changes, named(api.ComponentWitness, "", "", judged(warning, api.ReasonWitnessForgot, text, "")))
	}
	return changes
}
