package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// lowSpace is the percentage of unallocated space below which the volume is nearly full.
const lowSpace = 5

// storageFaults has the text and fix for each error that the target may return to a VM.
var storageFaults = map[api.Reason]struct{ text, fix string }{
	api.ReasonStorageFull:      {"The storage is full", "Free or add space on the storage. The VMs then continue by themselves"},
	api.ReasonStorageNoWrites:  {"The storage can't write", "Check the storage's free space and its disks"},
	api.ReasonStorageNoReads:   {"The storage can't read", "Check the storage's disks"},
	api.ReasonStorageOtherUnit: {"The storage offers another LUN in place of the volume", "Map the volume's LUN as it was"},
}

// volumeFault is why this host has no volume, or empty.
func (f Facts) volumeFault() string {
	if f.Host.Volume == "ok" {
		return ""
	}
	return strings.TrimPrefix(f.Host.Volume, "no volume: ")
}

// paths returns a component for each portal.
func (f Facts) paths() (list []api.Component) {
	name := f.Host.Name
	for _, p := range f.Probes.Portals {
		subject := fmt.Sprintf("Path from host %s to %s", name, p.Address)
		c := judged(fine, "", because(subject, "logged in"), "")
		if fault := f.volumeFault(); fault != "" {
			c = judged(failure, pair.ReasonVolumeLost, because(subject, fault), fixPath(name))
		} else if p.Fault != "" {
			c = judged(failure, api.ReasonPathDown, because(subject, p.Fault), fixPath(name))
		} else if other := f.Probes.RefusedName; other != "" {
			c = judged(failure, api.ReasonSecretRefused, because(subject, "the target refuses this host's CHAP secret for "+other+", so no VM can start or fail over"),
				"Give all initiator names of both hosts one secret at the target, and set it by duet host set volume.secret")
		}
		list = append(list, named(api.ComponentPath, name, p.Address, c))
	}
	return list
}

// volume judges the volume itself: if the partner has it, a loss is the fault of this host's paths.
func (f Facts) volume(all []api.Component, vms []api.VMStatus) api.Component {
	h := f.Host
	partnerHas := slices.ContainsFunc(all, func(c api.Component) bool {
		return c.Kind == api.ComponentPath && c.Host == h.Peer && c.State != api.StateUnknown
	}) && !slices.ContainsFunc(all, func(c api.Component) bool { return c.Host == h.Peer && c.Reason == pair.ReasonVolumeLost })
	for _, v := range vms {
		if fault, ok := storageFaults[v.Reason]; ok && v.Reason != api.ReasonStorageFull {
			return judged(failure, v.Reason, fault.text, fault.fix)
		}
	}
	switch fault := f.volumeFault(); {
	case fault != "" && h.OnMirror:
		return judged(failure, pair.ReasonVolumeLost, because("The volume can't be used", fault), "See the state of the mirror: duet volume")
	case fault != "" && len(f.Probes.Portals) == 0:
		return judged(warning, api.ReasonNoVolume, "No volume is set up",
			"Choose one in the web UI's setup, or by duet volume format or duet volume mirror. If the disks hold a mirror, keep its data: duet volume use mirror")
	case fault != "" && partnerHas:
		return judged(fine, "", fmt.Sprintf("The volume is online for host %s", h.Peer), "")
	case fault != "":
		return judged(failure, pair.ReasonVolumeLost, because("The volume can't be used", fault), "Check the storage and the network to it: duet volume check")
	case h.TroubleReason == api.ReasonVolumeCopy:
		return judged(failure, h.TroubleReason, because("The volume isn't shared", h.Trouble),
			"Point the host that has the copy at the original, by duet host set. If the other host is gone for good, use duet host unpair")
	case h.TroubleReason == api.ReasonVolumeLacks, h.TroubleReason == api.ReasonOtherVolume:
		return judged(failure, h.TroubleReason, because("The volume doesn't suit the pair", h.Trouble), "See duet volume check")
	case h.VolumeRisk != "":
		return judged(warning, api.ReasonVolumeUnsafe, because(unsafeStorage, h.VolumeRisk), "Change that setting of the target")
	}
	return judged(fine, "", "The volume is online", "")
}

// space judges the volume's free space. A thin LUN can fill up while much is unallocated.
func (f Facts) space(vms []api.VMStatus) api.Component {
	if slices.ContainsFunc(vms, func(v api.VMStatus) bool { return v.Reason == api.ReasonStorageFull }) {
		fault := storageFaults[api.ReasonStorageFull]
		return judged(failure, api.ReasonStorageFull, fault.text, fault.fix)
	}
	size, free := f.Probes.VolumeBytes, f.Probes.FreeBytes
	room := fmt.Sprintf("%.1f GiB of %.1f GiB are free for new disks", float64(free)/(1<<30), float64(size)/(1<<30))
	switch {
	case size == 0:
		return judged(api.StateUnknown, "", "The volume's free space hasn't been read", "")
	case free < size/100*lowSpace:
		return judged(warning, api.ReasonVolumeFull, because("The volume is nearly full", room), f.moreSpace())
	}
	return judged(fine, "", room, "")
}

// writeErrors returns a separate component, so that it outlasts the volume's other faults.
func (f Facts) writeErrors() []api.Component {
	since, vms, ok := f.WriteErrors.Open()
	if !ok {
		return nil
	}
	text := "The storage failed a write at " + since.UTC().Format("2006-01-02 15:04 MST") + ", and may have lost other writes"
	if len(vms) > 0 {
		text += " of " + ListUpTo(vms, 10)
	}
	fix := "Repair the storage, and back up these VMs before it restarts: its cache may still have the data. " +
		"Then restart it, check the VMs' file systems and databases, and run duet alert acknowledge"
	return []api.Component{named(api.ComponentVolume, "", "writes", judged(failure, api.ReasonWritesInDoubt, text, fix))}
}

// outdated returns a separate component, for the same reason as writeErrors.
func (f Facts) outdated() []api.Component {
	if f.Outdated == nil {
		return nil
	}
	return []api.Component{named(api.ComponentVolume, "", "state", judged(failure, api.ReasonVolumeOutdated, f.Outdated.Text, f.fixOutdated()))}
}

// grave are the faults that endangered looks for.
var grave = []api.Reason{api.ReasonVolumeCopy, api.ReasonSecretRefused, api.ReasonWritesInDoubt, api.ReasonVolumeOutdated}

// endangered marks a status as broken for a fault that can lose data even while the VMs run.
func endangered(s *api.Status) {
	for _, c := range s.Components {
		if slices.Contains(grave, c.Reason) && c.State == failure {
			s.Grade, s.More = api.Broken, strings.TrimSuffix(s.Sentence+". "+s.More, ". ")
			if c.Reason == api.ReasonVolumeOutdated { // the VMs' sentence would repeat the cause
				s.More = c.Fix
			}
			s.Sentence, s.Since = c.Text, nil
			return
		}
	}
}

// fixOutdated names an open mismatch first, since the other disk may have what the leader's lacks.
func (f Facts) fixOutdated() string {
	if m := f.Mirror; m != nil && m.LastScrub != nil && len(m.LastScrub.Mismatches) > 0 {
		return "The mirror's disks differ. " + fixMismatch
	}
	return "If the newer data still exists, bring it back. Else give it up: duet volume accept"
}

// spool judges the space for backups. Having none is fine, since quiet VMs need none.
func (f Facts) spool() []api.Component {
	s := f.Spool
	if s == nil {
		return nil
	}
	again := "duet volume spool " + sizeArgument(s.PlannedBytes)
	var c api.Component
	switch {
	case s.RefusedVM != "":
		c = judged(warning, api.ReasonSpoolRefused,
			fmt.Sprintf("The storage refused a write to the spool during the backup of %s, so no backup uses the spool", s.RefusedVM),
			"Free or add space in the storage's pool, then run "+again)
	case s.Bytes < s.PlannedBytes:
		c = judged(warning, api.ReasonSpoolShort,
			fmt.Sprintf("The backup spool has only %s of the planned %s", spoolSize(s.Bytes), spoolSize(s.PlannedBytes)),
			"Make room on the volume and run "+again+", or plan less")
	case s.PlannedBytes > 0:
		c = judged(fine, "", fmt.Sprintf("The backup spool has %s of the free space, and backups use %s", spoolSize(s.Bytes), spoolSize(s.UsedBytes)), "")
	case f.Host.OnMirror:
		c = judged(fine, "", "No backup spool is planned, so backups use the mirror's free space", "")
	default:
		c = judged(fine, "", "No backup spool is planned, which busy VMs need: see duet help volume spool", "")
	}
	return []api.Component{named(api.ComponentSpace, "", "spool", c)}
}

func spoolSize(n uint64) string {
	if n < 1<<30 {
		return fmt.Sprintf("%d MiB", n>>20)
	}
	return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
}

// sizeArgument is an exact size for a command.
func sizeArgument(n uint64) string {
	if n%(1<<30) == 0 {
		return fmt.Sprintf("%dG", n>>30)
	}
	return fmt.Sprintf("%dM", n>>20)
}
