package status

import (
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
)

type Backups struct {
	schedule.Summary
	// Fault is why this host's backup settings can't be read, or empty.
	Fault string
}

const maxBackupNames = 8

// backups returns no components for a pair without a schedule. Damage has its own, so that its
// alert and that of a missed backup don't hide each other.
func (f Facts) backups() []api.Component {
	b := f.Backups
	if b.Fault != "" {
		text := because(fmt.Sprintf("The backup settings of host %s are damaged", f.Host.Name), b.Fault)
		return []api.Component{named(api.ComponentBackup, "", "", judged(failure, api.ReasonBadSettings, text, "Set them again"))}
	}
	if b.Next.IsZero() {
		return nil
	}
	integrity := judged(fine, "", "No damage is known", "")
	switch {
	case len(b.Damaged) > 0:
		integrity = judged(failure, api.ReasonBackupDamaged, problems("A damaged backup of %s", b.Damaged),
			"Check the destination's disks, then: duet vm backup "+b.Damaged[0].VM)
	case len(b.Unverified) > 0:
		integrity = judged(warning, api.ReasonBackupUnverified, problems("The destination doesn't let the backups of %s be verified", b.Unverified),
			"Check the destination and its download limits. To retry at once: duet backup verify")
	case b.Unsure, len(b.Missed) > 0: // the destination's listing may be missing
		integrity.State = api.StateUnknown
	}
	all := []api.Component{named(api.ComponentBackup, "", "", f.schedule()), named(api.ComponentBackup, "", "integrity", integrity)}
	if len(b.Strays) > 0 { // This is no warning: it costs no backup, and the VM may be yet to come.
		text := "The setting backup.exclude has names that no VM has: " + ListUpTo(b.Strays, maxBackupNames)
		all = append(all, named(api.ComponentBackup, "", "exclusions", judged(fine, "", text, "")))
	}
	return all
}

func (f Facts) schedule() api.Component {
	switch b := f.Backups; {
	case len(b.Missed) > 0:
		return judged(failure, api.ReasonBackupMissed, problems("No scheduled backup of %s", b.Missed),
			"Remove the cause. To retry at once: duet vm backup "+b.Missed[0].VM)
	case len(b.Unpruned) > 0:
		return judged(warning, api.ReasonBackupUnpruned, problems("Old backups of %s can't be deleted", b.Unpruned),
			"Remove the cause or, if another computer prunes, the settings backup.keep_*")
	case b.Unsure:
		return judged(api.StateUnknown, "", "Catching up on backups", "")
	case len(b.Pending) > 0:
		return judged(fine, "", "Backing up "+list(b.Pending), "")
	default:
		return judged(fine, "", "Next backup at "+b.Next.Format(time.RFC1123), "")
	}
}

// problems names the VMs, and gives the first one's detail.
func problems(format string, all []schedule.Problem) string {
	var names []string
	for _, p := range all {
		names = append(names, p.VM)
	}
	detail := all[0].Detail
	if slices.ContainsFunc(all, func(p schedule.Problem) bool { return p.Detail != detail }) {
		detail = because(all[0].VM, detail)
	}
	return api.OneLine(because(fmt.Sprintf(format, ListUpTo(names, maxBackupNames)), detail))
}
