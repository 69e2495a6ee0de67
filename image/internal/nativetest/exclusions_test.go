package nativetest

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

func TestExclusionFollowsTheVM(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startHosts(t, pairlab.Config{HostConfig: patient})
	check(t, awaitSession(ctx, pair))
	c := newComputer(ctx, t, pair)
	c.logIn(pair)
	c.duet(0, "vm create db --memory 64M --disk 2M")
	setBackup(ctx, t, pair, startS3(t))
	c.duet(0, "host set backup.at=02:00 backup.exclude=db,gone")
	c.duet(0, "vm rename db db-old")
	c.duet(0, "vm create db --memory 64M --disk 2M")
	for _, host := range []string{"a", "b"} {
		if settings := c.duet(0, "--host "+host+" host set"); !strings.Contains(settings, `"db-old"`) || strings.Contains(settings, `"db"`) {
			t.Errorf("host %s has %s", host, settings)
		}
	}
	c.awaitOutput("status --json", `has names that no VM has: gone"`)
}
