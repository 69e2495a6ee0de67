package mirror

import (
	"encoding/json"
	"os"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// maxReplaced bounds saved.Replaced.
const maxReplaced = 16

// saved is the content of Config.StateFile. The protocol needs none of it.
type saved struct {
	Volume    string           `json:"volume"`
	LastScrub *api.MirrorScrub `json:"last_scrub,omitempty"`
	// Replaced are this host's former disks. One that was dead couldn't be erased, and if it was
	// Sole or held the vote, it would serve its old data until it meets the partner.
	Replaced []string `json:"replaced,omitempty"`
}

// load takes a file that is missing or damaged for an empty one.
func load(path string, volume ID) (s saved) {
	if b, err := os.ReadFile(path); err != nil || json.Unmarshal(b, &s) != nil || s.Volume != volume.String() {
		return saved{Volume: volume.String()}
	}
	return s
}

func (p *process) save() {
	p.saving.Lock()
	defer p.saving.Unlock()
	var b []byte
	p.do(func(*core.Node) { b, _ = json.Marshal(p.saved) }) // nothing in it can fail
	if err := durable.WriteFile(p.StateFile, b); err != nil {
		p.say("its state isn't saved: " + err.Error())
	}
}

// noteScrub keeps the result of a scrub, this host's or the partner's, if it is the latest.
// p.mu is held.
func (p *process) noteScrub(s *api.MirrorScrub) {
	if last := p.saved.LastScrub; s != nil && (last == nil || s.At.After(last.At)) {
		p.saved.LastScrub = s
		go p.save()
	}
}

// noteReplaced keeps a disk from being used again. p.mu is held.
func (p *process) noteReplaced(disk core.ID) {
	if list := p.saved.Replaced; disk != (core.ID{}) && !slices.Contains(list, disk.String()) {
		p.saved.Replaced = append(list[max(0, len(list)+1-maxReplaced):], disk.String())
	}
}

func (p *process) wasReplaced(disk core.ID) (yes bool) {
	p.do(func(*core.Node) { yes = slices.Contains(p.saved.Replaced, disk.String()) })
	return yes
}
