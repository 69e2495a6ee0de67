package mirrorctl

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/google/renameio/v2"

	"github.com/duet-ft/duet/hvd/internal/fitness"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// If the hosts lose contact, the one that clients can reach must win the witness's vote, since only
// the winner can run VMs. So the mirror of a less fit host delays its request, as VMs' processes
// do.

// hostRank is the part of an upkeep.Brief that the daemon leaves for the mirror's process.
type hostRank struct {
	Rank    upkeep.Rank
	Gateway bool // whether the gateway is known to answer
}

func rankPath(runDir string) string { return filepath.Join(nexus.MirrorDir(runDir), "rank.json") }

// Brief leaves this host's rank in a file for the mirror's process.
func (s *Service) Brief(b upkeep.Brief) {
	if s.cfg.Settings().Mirror == nil {
		return
	}
	text, _ := json.Marshal(hostRank{b.Rank, b.Gateway}) // It has only a number and a boolean.
	path := rankPath(s.cfg.RunDir)
	if old, _ := os.ReadFile(path); !bytes.Equal(old, text) {
		_ = renameio.WriteFile(path, text, 0o600) // The next brief tries again.
	}
}

// Network measures the host's connection to its clients, as sensors.Host does.
type Network interface {
	Uplink() fitness.Uplink
	Probe(context.Context) (gateway string, answered bool)
}

// handicap is mirror.Config.Handicap. It also checks the network itself, since a dead NIC starts
// the race for the vote before the daemon has noticed it.
func handicap(runDir string, s Network) time.Duration {
	var briefed hostRank
	text, _ := os.ReadFile(rankPath(runDir))
	_ = json.Unmarshal(text, &briefed) // Without the file, the host counts as fit.
	if up := s.Uplink(); up.Name != "" && !up.Carrier {
		return upkeep.CutOff.Handicap()
	}
	if briefed.Gateway { // A NIC that hangs keeps its carrier.
		if gateway, answered := s.Probe(context.Background()); gateway != "" && !answered {
			return upkeep.CutOff.Handicap()
		}
	}
	return briefed.Rank.Handicap()
}
