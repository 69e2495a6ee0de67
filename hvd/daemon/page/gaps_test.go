package page_test

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

func TestLeftOutDisksAndGaps(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.change(func(f *status.Facts) {
		f.VMs[0].Disks = &[]api.Disk{{Name: "root", SizeBytes: 64 << 30}, {Name: "swap", SizeBytes: 1 << 30}, {Name: "tmp", SizeBytes: 2 << 30}}
		f.VMs[0].NoBackup = &[]string{"swap"}
	})
	h, b := withAll(t, c)
	h.change(func() {
		v, gaps := h.vault, &[]stream.Gap{{Disk: "root", Offset: 1024, Bytes: 512}}
		v.backups[2].LeftOut, v.backups[2].Gaps, v.snapshots[0].Gaps = &[]string{"swap"}, gaps, gaps
	})
	b.open("#/vms/patients")
	b.logIn()
	const gap = "Unreadable, and replaced by zeros: sector 2 of disk root"
	b.see("#snapshots", gap)
	b.see("#vm-backups", "Left out: swap\n"+gap)
	b.see("#vm-disks", "swap, 1 GiB, left out of backups")
	b.press("#vm-disks", "Disks in backups")
	b.fill(object{"disk-tmp": false})
	b.submit("Save", `change patients by {"no_backup":["swap","tmp"]}`)
	for _, job := range []struct{ open, submit, want string }{
		{"Back up now", "Back up", `backup patients {"skip_unreadable":true}`},
		{"Take snapshot", "Take snapshot", `snapshot patients {"skip_unreadable":true}`},
		{"Clone", "Clone", `clone patients {"name":"patients-clone","snapshot":"before-upgrade","skip_unreadable":true,"disconnected":true}`},
	} {
		b.press("#vm", job.open)
		b.fill(object{"skip": true})
		b.submit(job.submit, job.want)
	}
	b.press("#vm-backups", "Restore")
	b.see("dialog", gap)
	b.see("dialog", "A disk that was left out is empty afterwards")
	b.clean()
}
