package alert

import (
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
)

func TestMissedBackup(t *testing.T) {
	w := newWorld(t, 1, 1)
	var backups status.Backups
	w.edit = func(s *api.Status) {
		for _, c := range status.Of(status.Facts{Host: s.Host, Backups: backups}).Components {
			if c.Kind == api.ComponentBackup {
				s.Components = append(s.Components, c)
			}
		}
	}
	backups.Next, backups.Missed = w.now, []schedule.Problem{{VM: "db", Detail: "the destination is full"}}
	w.run(5 * time.Minute)
	if m := w.expect("a backup is missed", KindAlert)[0]; len(m.Alerts) != 1 || m.Alerts[0].Reason != api.ReasonBackupMissed ||
		!strings.Contains(m.Body, "db: the destination is full") || !strings.Contains(m.Body, "duet vm backup db") {
		t.Errorf("it says %s", m.Body)
	}

	w.boot(0)
	w.boot(1)
	backups.Missed, backups.Unsure = nil, true
	w.run(30 * time.Minute)
	w.expect("both hosts have restarted, and catch up")

	backups.Unsure = false
	w.run(5 * time.Minute)
	w.expect("the backup is made", KindResolved)

	backups.Unverified = []schedule.Problem{{VM: "db", Detail: "download cap exceeded"}}
	w.run(5 * time.Minute)
	if m := w.expect("a verification is refused", KindAlert)[0]; len(m.Alerts) != 1 || m.Alerts[0].Reason != api.ReasonBackupUnverified ||
		!strings.Contains(m.Body, "download cap exceeded") {
		t.Errorf("it says %s", m.Body)
	}

	backups.Damaged = []schedule.Problem{{VM: "db", Detail: "ID"}}
	w.run(5 * time.Minute)
	if m := w.expect("a backup is damaged", KindAlert)[0]; len(m.Alerts) != 1 || m.Alerts[0].Reason != api.ReasonBackupDamaged {
		t.Errorf("it says %s", m.Body)
	}
}
