package nativetest

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestBackupsFollowARename restores and backs up a renamed VM, at the pair's destination and in a
// folder. Its disk never changes, so nothing reads from its incremental backups.
func TestBackupsFollowARename(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{HostConfig: patient})
	settings := startS3(t)
	settings.KeepLast = 1
	setBackup(ctx, t, pair, settings)
	check(t, pair.Keep(ctx, "patients"))
	stopGuest(ctx, t, pair)
	c := newComputer(ctx, t, pair)
	c.logIn(pair)
	places := []string{"", " " + t.TempDir()}
	for _, place := range places {
		c.duet(0, "vm backup guest"+place)
	}
	c.duet(0, "vm rename guest orders")
	c.duet(1, "backup delete guest --all")
	c.duet(0, "backup verify --vm orders")
	for _, place := range places {
		c.duet(0, "vm restore orders"+place+" --replace")
		if out := c.duet(0, "vm backup orders"+place); !strings.Contains(out, "incremental") {
			t.Errorf("the next backup: %s", out)
		}
		if out := c.duet(0, "backup list"+place+" --vm orders"); strings.Count(out, "in the folder guest") != 2 {
			t.Errorf("the list: %s", out)
		}
	}
	if out := c.duet(0, "vm backup orders"); !strings.Contains(out, "pruned 1") {
		t.Errorf("the backup in the middle of the chain stays: %s", out)
	}
	c.duet(0, "vm restore orders --replace")
	c.duet(0, "vm rename orders guest")
	serves(ctx, t, pair, "patients")
}
