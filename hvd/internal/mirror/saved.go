package mirror

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

const (
	// maxReplaced bounds saved.Replaced.
	maxReplaced = 16
	// rememberEvery spares the boot disk. An image that is younger than this can escape its host.
	rememberEvery = time.Minute
)

// saved is the content of Config.StateFile. It may be lost or old, and release 0.3.0 drops the
// fields that it doesn't know: then a disk or witness that is put back is noticed less often.
type saved struct {
	Volume    string           `json:"volume"`
	LastScrub *api.MirrorScrub `json:"last_scrub,omitempty"`
	// Replaced are this host's former disks. One that was dead couldn't be erased, and if it was
	// Sole or held the vote, it would serve its old data until it meets the partner.
	Replaced []string `json:"replaced,omitempty"`
	// Disk is this host's disk, and Gen a generation that it has durably reached.
	Disk string `json:"disk,omitempty"`
	Gen  uint64 `json:"gen,omitempty"`
	// Vote is the last one that a witness has granted to this host.
	Vote core.Claim `json:"vote,omitzero"`
}

// generation returns what the host remembers of a disk, or 0.
func (s saved) generation(disk core.ID) uint64 {
	if s.Disk != disk.String() {
		return 0
	}
	return s.Gen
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

// noteGeneration follows the disk. It doesn't follow a stale one, since the current disk may yet
// come back. p.mu is held.
func (p *process) noteGeneration() {
	if v := p.view(); v.Gen != 0 && !v.Saving && !v.Stale {
		p.saved.Disk, p.saved.Gen = v.Disk.String(), v.Gen
	}
}

// remembered is what remember has saved last.
type remembered struct {
	core.Header
	saved
	at time.Time
}

// outdates reports whether r is worth a write after last: a new state or vote is at once.
func (r remembered) outdates(last remembered) bool {
	return r.Vote != last.Vote || r.Gen != last.Gen && (r.Header != last.Header || r.at.Sub(last.at) >= rememberEvery)
}

// remember keeps the disk's generation and the vote in the state file.
func (p *process) remember(ctx context.Context) {
	for last := (remembered{}); sleep(ctx, p.Heartbeat); {
		var now remembered
		p.do(func(*core.Node) {
			p.noteGeneration()
			now = remembered{p.view().Header, p.saved, time.Now()}
		})
		if now.outdates(last) {
			last = now
			p.save()
		}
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
