package mirrorctl

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/fitness"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

type network struct{ pulled, silent bool }

func (n network) Uplink() fitness.Uplink               { return fitness.Uplink{Name: "eth0", Carrier: !n.pulled} }
func (n network) Probe(context.Context) (string, bool) { return "192.0.2.254", !n.silent }

func TestMirrorHandicap(t *testing.T) {
	s := &Service{cfg: Config{RunDir: t.TempDir(), Settings: func() *hostcfg.Config { return &hostcfg.Config{Mirror: &hostcfg.Mirror{}} }}}
	must(t, os.Mkdir(nexus.MirrorDir(s.cfg.RunDir), 0o700))
	for _, c := range []struct {
		brief          upkeep.Brief
		pulled, silent bool
		want           time.Duration
	}{
		{upkeep.Brief{Gateway: true}, false, false, 0},
		{upkeep.Brief{}, false, true, 0}, // nobody reaches that gateway
		{upkeep.Brief{Gateway: true}, false, true, upkeep.CutOff.Handicap()},
		{upkeep.Brief{}, true, false, upkeep.CutOff.Handicap()},
		{upkeep.Brief{Rank: upkeep.Ailing}, false, false, upkeep.Ailing.Handicap()},
	} {
		s.Brief(c.brief)
		if got := handicap(s.cfg.RunDir, network{c.pulled, c.silent}); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
