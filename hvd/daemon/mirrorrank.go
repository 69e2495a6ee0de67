package daemon

import (
	"context"
	"encoding/json"
	"path/filepath"
	"time"

	"github.com/google/renameio/v2"

	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// If the hosts lose each other, the one that clients reach must get the witness's vote, or the VMs
// are stranded with the volume. So the mirror asks as late as a VM's process would.

// hostRank is the part of an upkeep.Brief that the daemon leaves for the mirror's process.
type hostRank struct {
	Rank    upkeep.Rank
	Gateway bool // it is known to answer
}

func rankPath(runDir string) string { return filepath.Join(nexus.MirrorDir(runDir), "rank.json") }

func (d *core) briefMirror(b upkeep.Brief) {
	if d.config().Mirror == nil {
		return
	}
	text, _ := json.Marshal(hostRank{b.Rank, b.Gateway}) // it has a number and a boolean
	if path := rankPath(d.opt.RunDir); string(content(path)) != string(text) {
		_ = renameio.WriteFile(path, text, 0o600) // the next brief tries again
	}
}

// handicap is mirror.Config.Handicap. It also looks for itself, since a dead card starts the race
// before the daemon has noticed it.
func handicap(runDir string, s Sensors) time.Duration {
	var told hostRank
	_ = json.Unmarshal(content(rankPath(runDir)), &told) // without one the host is fit
	if up := s.Uplink(); up.Name != "" && !up.Carrier {
		return upkeep.CutOff.Handicap()
	}
	if told.Gateway { // a card that hangs keeps its carrier
		if gateway, answered := s.Probe(context.Background()); gateway != "" && !answered {
			return upkeep.CutOff.Handicap()
		}
	}
	return told.Rank.Handicap()
}
