package hostcfg

import (
	"encoding/json"
	"path/filepath"

	"github.com/google/renameio/v2"
)

// partnerName is the file beside host.json that says what the partner's release can do, as the partner told last. VMs' processes go by
// it also while the partner is away.
const partnerName = "partner.json"

// Abilities are what a host's release can do that the first releases can't. The zero value is one of those.
type Abilities struct {
	// Names says that its VMs have initiator names of their own (hvd/nexus), and that it finds such ones.
	Names bool `json:"names,omitempty"`
	// Machine is the newest kind of virtual machine that it runs (machine.Version); 0 means 1.
	Machine int `json:"machine,omitempty"`
	// Jails says that its VMs' processes accept deputies on their links (ftlink/session), and that it reads definitions of version 4.
	Jails bool `json:"jails,omitempty"`
	// CPUs is how many processors its host has, and Features what they can do (hvd/internal/smp).
	// A release that tells no CPUs has no checkpoints, and reads no definitions of version 5.
	CPUs     int    `json:"cpus,omitempty"`
	Features string `json:"features,omitempty"`
	// Extents says that it reads definitions of version 6, and that its VMs' processes follow a
	// disk that grows.
	Extents bool `json:"extents,omitempty"`
	// Definitions is the newest version of the volume's definitions that it reads, from 7 on.
	Definitions int `json:"definitions,omitempty"`
}

// Station is where a host is on the management network. No guest may speak for it.
type Station struct {
	MAC       string   `json:"mac,omitempty"`
	Addresses []string `json:"addresses,omitempty"`
}

// partnerFile is the content of the file.
type partnerFile struct {
	Key string `json:"key"` // of the partner's host, as in host.json's "peer"
	Abilities
	Station
}

func partnerPath(config string) string { return filepath.Join(filepath.Dir(config), partnerName) }

// StorePartner keeps what the partner of the host of the host.json at config can do.
func StorePartner(config string, p Peer, can Abilities) error {
	return StorePartnerAt(config, p, can, Station{})
}

// StorePartnerAt is StorePartner, and keeps where the partner is.
func StorePartnerAt(config string, p Peer, can Abilities, at Station) error {
	b, err := json.Marshal(partnerFile{p.Key, can, at})
	if err != nil {
		return err
	}
	return renameio.WriteFile(partnerPath(config), append(b, '\n'), 0o600, renameio.IgnoreUmask())
}

// PartnerAbilities is what the partner p can do, as far as it ever told the host of the host.json at config. A host without a partner needn't care
// for one: it can do all that can be asked.
func PartnerAbilities(config string, p *Peer, all Abilities) Abilities {
	if p == nil {
		return all
	}
	return loadPartner(config, p).Abilities
}

// PartnerStation is where the partner p was when it last told the host of the host.json at config; the zero value without a partner.
func PartnerStation(config string, p *Peer) Station {
	if p == nil {
		return Station{}
	}
	return loadPartner(config, p).Station
}

func loadPartner(config string, p *Peer) partnerFile {
	f, err := loadFile(partnerPath(config), func(b []byte) (*partnerFile, error) {
		var f partnerFile
		return &f, json.Unmarshal(b, &f)
	})
	if err != nil || f == nil || f.Key != p.Key { // a damaged file is written again when the partner tells
		return partnerFile{}
	}
	return *f
}
