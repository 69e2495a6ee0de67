package backups

import (
	"testing"
	"testing/synctest"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

func TestOutcomeAndListNameWhatABackupLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lacks = "; left out: disk swap; UNREADABLE, and replaced by zeros: sector 2 of disk root"
		p := newPair(t, &nas{}, "one", hostcfg.Backup{}, "web")
		a, ctx := p.hosts["a"], t.Context()
		p.run(tick)
		outcomeIs(t, p.await(a.BackUp(ctx, "web", api.BackupRequest{SkipUnreadable: true})), api.JobDone, lacks+"$")
		outcomeIs(t, p.await(a.BackUp(ctx, "web", api.BackupRequest{})), api.JobDone, "MiB$")
		if list := must(a.List(ctx, "web")).Backups; len(list) != 2 || list[0].Lacks() != lacks || list[1].Lacks() != "" {
			t.Errorf("it lists %+v", list)
		}
	})
}
