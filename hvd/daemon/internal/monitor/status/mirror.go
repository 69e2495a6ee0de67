package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

const minute = "2006-01-02 15:04 MST"

// TwoCopies reports whether both hosts' disks are current. They stay so while a replacement is
// filled beside one of them, although the state is api.MirrorResyncing then.
func TwoCopies(m api.Mirror) bool { return m.State == api.MirrorMirrored || replacing(m) != nil }

// replacing returns a disk whose replacement is being filled while both disks are current, or nil.
func replacing(m api.Mirror) *api.MirrorDisk {
	i := slices.IndexFunc(m.Disks, func(d api.MirrorDisk) bool { return d.Replacement != "" })
	notCurrent := func(d api.MirrorDisk) bool { return d.State != api.DiskPaired || d.Fault != "" }
	if i < 0 || m.State != api.MirrorResyncing || slices.ContainsFunc(m.Disks, notCurrent) {
		return nil
	}
	return &m.Disks[i]
}

// Tolerant reports whether a mirror survives the failure of any one host or disk by itself.
func Tolerant(m *api.Mirror) bool {
	return m != nil && TwoCopies(*m) && m.Witness.Address != "" && m.Witness.OK
}

// Qualify marks a VM as replicated but not protected, for a mirror that isn't Tolerant.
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
	case TwoCopies(*m):
		return witness(*m), true
	}
	return MirrorState(*f.Mirror), true
}

// mirror adds the mirror to a status whose VMs are judged.
func (f Facts) mirror(s *api.Status) {
	s.Mirror, s.OnlyCopy = f.Mirror, f.OnlyCopy()
	c, exposed := f.exposure()
	if !exposed {
		if f.Host.OnMirror && f.Mirror != nil {
			lowerForDisks(s, *f.Mirror)
		}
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
	default:
		lower(s, c)
	}
}

// lowerForDisks lowers the grade for disk problems of a mirror that still protects the VMs. Scripts
// wait for the grade before a replaced disk is pulled, a slow disk slows every VM, and a mismatch
// or unreadable block found by a scrub puts data at risk.
func lowerForDisks(s *api.Status, m api.Mirror) {
	if c := scrub(m); c.State == failure {
		lower(s, c)
	}
	if replacing(m) != nil {
		lower(s, MirrorState(m))
	}
	for _, d := range m.Disks {
		if d.Slow {
			lower(s, mirrorDisk(d))
		}
	}
}

// lower downgrades a Fine status to Missing, and appends the cause.
func lower(s *api.Status, cause api.Component) {
	if s.Grade == api.Fine {
		s.Grade, s.More = api.Missing, strings.TrimPrefix(s.More+". "+cause.Text, ". ")
	}
}

// OnlyCopy returns why this host must stay on for VMs that run on either host, or "".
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
	old := replacing(m)
	switch {
	case m.State == api.MirrorMirrored && m.Growth != nil:
		return judged(fine, "", "The volume is mirrored on both hosts, and gets more space"+left(m.Growth), "")
	case m.State == api.MirrorMirrored:
		return judged(fine, "", "The volume is mirrored on both hosts", "")
	case m.State == api.MirrorConflict:
		return judged(failure, api.ReasonMirrorConflict, "Both disks of the mirror were used alone, and differ",
			fmt.Sprintf("%s. %s. %s. Then choose the host whose data you give up, shut its VMs down, and erase its disk: "+
				"duet volume replace HOST DEVICE", lastWrite(own), lastWrite(other), fixCompare))
	case m.State == api.MirrorWaiting:
		text, fix := awaited(m)
		return judged(failure, api.ReasonMirrorWaiting, text, fix)
	case len(m.Unreadable) > 0 && old != nil:
		return judged(failure, api.ReasonMirrorUnreadable, "The new disk can't be filled, since neither disk can read "+places(m.Unreadable),
			fixUnreadable(m.Unreadable, behind))
	case len(m.Unreadable) > 0:
		return judged(failure, api.ReasonMirrorUnreadable, fmt.Sprintf("%s, which can't read %s", one, places(m.Unreadable)),
			fixUnreadable(m.Unreadable, behind))
	case len(m.Disputed) > 0:
		return judged(warning, api.ReasonMirrorDisputed, "The resync waits for your choice, since the disks differ in "+places(m.Disputed), fixMismatch)
	case old != nil:
		return judged(warning, api.ReasonMirrorResyncing,
			fmt.Sprintf("%s must stay in until its copy to %s ends%s", diskName(*old), old.Replacement, left(m.Resync)),
			"Wait for the copy. Both hosts have a current copy meanwhile")
	case m.State == api.MirrorResyncing:
		return judged(warning, api.ReasonMirrorResyncing, fmt.Sprintf("%s, until the resync to host %s ends%s", one, behind.Host, left(m.Resync)),
			fmt.Sprintf("Wait for the resync, and keep host %s on", source.Host))
	case behind.State == api.DiskUnknown:
		return judged(warning, api.ReasonMirrorDegraded, one, fixSilent(behind.Host))
	}
	return judged(warning, api.ReasonMirrorDegraded, one, fixDisk(behind))
}

const (
	fixCompare  = "Read both copies first: duet disk export VM DISK FILE --copy HOST"
	fixMismatch = fixCompare + ". Then keep the right one: duet volume keep HOST"
)

// fixOlderCopy offers another disk's copy of unreadable ranges. It is empty if there is none.
func fixOlderCopy(ranges []api.MirrorRange) string {
	i := slices.IndexFunc(ranges, func(r api.MirrorRange) bool { return r.OlderCopy != "" })
	if i < 0 {
		return ""
	}
	return fmt.Sprintf("Host %s has a copy of that data, which may lack the latest writes. Use it: duet volume scrub --use-older-copy. "+
		"Then check the files there", ranges[i].OlderCopy)
}

// fixUnreadable names a backup only when no other disk can have the data.
func fixUnreadable(ranges []api.MirrorRange, other api.MirrorDisk) string {
	switch older := fixOlderCopy(ranges); {
	case older != "":
		return older
	case other.State == api.DiskUnknown:
		return fmt.Sprintf("Bring back host %s first: its disk may have that data", other.Host)
	case other.State == api.DiskMissing, other.Fault != "":
		return fmt.Sprintf("Bring back the disk of host %s first: it may have that data. If it is dead: duet volume replace %[1]s DEVICE", other.Host)
	}
	return "Restore that data from a backup, or give it up: duet volume scrub --zero-unreadable. The resync then finishes"
}

func lastWrite(d api.MirrorDisk) string {
	if d.LastWrite.IsZero() {
		return fmt.Sprintf("The last write on host %s isn't known", d.Host)
	}
	return fmt.Sprintf("The last write on host %s was at %s", d.Host, d.LastWrite.UTC().Format(minute))
}

// forcePartial offers the forced start of a disk whose resync is unfinished, if there is one.
func forcePartial(m api.Mirror) string {
	for i, d := range m.Disks {
		if d.Partial && d.Fault == "" {
			return fmt.Sprintf(". The last resort is the disk of host %s, which holds a mixture of old and new data. "+
				"At that host: duet volume force %s --partial", d.Host, m.Disks[1-i].Host)
		}
	}
	return ""
}

// awaited returns what a stopped mirror is waiting for, and what to do about it.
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
		return fmt.Sprintf("The volume waits for host %s, which has the current data", other.Host), fixSilent(other.Host) + forcePartial(m)
	case m.WaitsFor == api.WaitDisk:
		// Find the lost disk, which can't be one that is merely behind or unknown.
		lost := slices.DeleteFunc(slices.Clone(m.Disks), func(d api.MirrorDisk) bool { return d.State == api.DiskBehind || d.State == api.DiskUnknown })
		host := append(lost, own)[0].Host
		fix = "Reconnect that disk" + cmp.Or(forcePartial(m), ". If it is dead, use the other one, which may be older: duet volume force")
		if len(lost) == 2 {
			host, fix = own.Host+" or "+other.Host, "Reconnect either disk. If both are dead, force a start if duet volume disks lists a replaced one, or else restore backups"
		} else if other.State == api.DiskUnknown {
			fix = fmt.Sprintf("Reconnect that disk. If it is dead, bring back host %s, whose disk may be older, and use that: duet volume force", other.Host)
		}
		return "The volume waits for the disk of host " + host + ", which is missing or has failed", fix
	}
	return fmt.Sprintf("The volume waits for host %s: %s", own.Host, cmp.Or(own.Fault, "its mirror is starting")), "If this lasts, see duet logs"
}

const fixStale = "Find out what has put it back: a restored image, or a RAID controller"

func fixDisk(d api.MirrorDisk) string {
	if d.Replacement != "" {
		return fmt.Sprintf("Wait: %s takes its place", d.Replacement)
	}
	return fmt.Sprintf("Check the disk of host %s, or replace it: duet volume replace %[1]s DEVICE", d.Host)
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

// Lower lowercases the first letter of a text, for use inside another sentence.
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

func diskName(d api.MirrorDisk) string {
	return strings.TrimSpace("The disk "+d.Device) + " of host " + d.Host
}

func mirrorDisk(d api.MirrorDisk) api.Component {
	subject := diskName(d)
	switch {
	case d.State == api.DiskUnknown:
		return judged(api.StateUnknown, "", because(subject+" is in an unknown state", d.Fault), "")
	case d.State == api.DiskMissing:
		return judged(failure, api.ReasonMirrorDiskFailed, because(subject+" is missing", d.Fault), fixDisk(d))
	case d.Stale && d.Fault == "":
		return judged(warning, api.ReasonMirrorDiskStale, subject+" had gone back to an earlier state, so all of it is compared", fixStale)
	case d.Stale:
		return judged(failure, api.ReasonMirrorDiskStale, because(subject+" isn't used", d.Fault), fixStale)
	case d.Fault != "":
		return judged(failure, api.ReasonMirrorDiskFailed, because(subject+" isn't used", d.Fault), fixDisk(d))
	case d.Slow:
		return judged(warning, api.ReasonMirrorDiskSlow, subject+" is much slower than the other one, and is dropped if that gets worse", fixDisk(d))
	case d.Repaired > 0:
		return judged(warning, api.ReasonMirrorRepaired, fmt.Sprintf("%s had unreadable ranges, which were repaired: %d", subject, d.Repaired), fixDisk(d))
	case d.Replacement != "":
		return judged(fine, "", fmt.Sprintf("%s works, and must stay in until its copy to %s ends", subject, d.Replacement), "")
	case d.State == api.DiskBehind: // the mirror's own component warns of that
		return judged(fine, "", subject+" works, and is behind", "")
	}
	return judged(fine, "", subject+" works", "")
}

// diskWarnings are separate components, so that they and the disk's state don't hide each other.
func diskWarnings(d api.MirrorDisk) (list []api.Component) {
	if d.Health != "" {
		fix := fmt.Sprintf("Unless it only needs cooling, replace it while it still works: duet volume replace %s DEVICE", d.Host)
		list = append(list, named(api.ComponentDisk, d.Host, "health",
			judged(warning, api.ReasonMirrorDiskHealth, because(diskName(d)+" reports a problem", d.Health), fix)))
	}
	if d.ReplacementFault != "" {
		fix := fmt.Sprintf("Leave it in. Check the new disk or take another one, and repeat: duet volume replace %s DEVICE", d.Host)
		list = append(list, named(api.ComponentDisk, d.Host, "replacement",
			judged(warning, api.ReasonReplacementFailed, because(diskName(d)+" wasn't replaced", d.ReplacementFault), fix)))
	}
	return list
}

func scrub(m api.Mirror) api.Component {
	s := cmp.Or(m.LastScrub, &api.MirrorScrub{})
	subject := "The scrub of " + s.At.UTC().Format(minute)
	switch {
	case len(s.Mismatches) > 0:
		c := judged(failure, api.ReasonScrubMismatch, subject+" found that the disks differ in "+places(s.Mismatches), fixMismatch)
		if s.Kept != "" {
			c.State, c.Fix = warning, "Wait until both disks have the copy of host "+s.Kept
		}
		return c
	case len(s.Unreadable) > 0:
		return judged(failure, api.ReasonMirrorUnreadable, subject+" found that neither disk can read "+places(s.Unreadable),
			cmp.Or(fixOlderCopy(s.Unreadable), "Check the data there, or restore it from a backup. Then: duet volume scrub"))
	case m.ScrubOverdue:
		fix := "Start one while both disks are current: duet volume scrub"
		if m.Scrub != nil {
			fix = "Wait for the one that runs"
		}
		return judged(warning, api.ReasonScrubOverdue, "The monthly scrub is overdue, so bad blocks may go unnoticed", fix)
	case s.Kept != "":
		return judged(fine, "", fmt.Sprintf("%s found differences, and both disks now have the copy of host %s", subject, s.Kept), "")
	}
	return judged(fine, "", subject+" found both disks equal", "")
}

// moreSpace is what to do about a volume that is nearly full.
func (f Facts) moreSpace() string {
	const free = "Delete disks that aren't needed, or "
	switch m := f.Mirror; {
	case !f.Host.OnMirror || m == nil:
		return free + "grow the LUN"
	case m.Growth != nil:
		return "Wait: the volume gets more space" + left(m.Growth)
	case m.MaxBytes > m.Bytes:
		return free + fmt.Sprintf("grow the volume to %.1f GiB: duet volume grow", float64(m.MaxBytes)/(1<<30))
	}
	return free + "replace both of the mirror's disks with larger ones, and then: duet volume grow"
}

func mirrorComponents(m *api.Mirror) []api.Component {
	if m == nil {
		return nil
	}
	list := []api.Component{named(api.ComponentMirror, "", "", MirrorState(*m)), named(api.ComponentWitness, "", "", witness(*m))}
	for _, d := range m.Disks {
		list = append(list, named(api.ComponentDisk, d.Host, "", mirrorDisk(d)))
		list = append(list, diskWarnings(d)...)
	}
	if m.LastScrub != nil || m.ScrubOverdue {
		list = append(list, named(api.ComponentMirror, "", "scrub", scrub(*m)))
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
		// These texts change only with a new scrub, warning, repair or wait.
		byText := c.Name != "" || c.Reason == api.ReasonMirrorRepaired || c.Reason == api.ReasonMirrorWaiting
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
