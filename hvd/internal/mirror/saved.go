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
	// Scrub is the one that hasn't ended, and Dispute what scrubs have found.
	Scrub   *scrubbing `json:"scrub,omitempty"`
	Dispute dispute    `json:"dispute,omitzero"`
	// Replacement identifies the fill that the owner has begun.
	Replacement core.ID `json:"replacement,omitzero"`
	// GrowTo is the size of the data that the owner has asked for, until it has that.
	GrowTo int64 `json:"grow_to,omitempty"`
}

// generation returns what the host remembers of a disk, or 0.
func (s saved) generation(disk core.ID) uint64 {
	if s.Disk != disk.String() {
		return 0
	}
	return s.Gen
}

// loadSaved takes a file that is missing or damaged for an empty one.
func loadSaved(path string, volume ID) (s saved) {
	if b, err := os.ReadFile(path); err != nil || json.Unmarshal(b, &s) != nil || s.Volume != volume.String() {
		return saved{Volume: volume.String()}
	}
	if s.LastScrub != nil && s.Dispute.Version == 0 { // release 0.3.0 has written it
		s.Dispute = s.Dispute.of(s.LastScrub)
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

// outdates reports whether r is worth a write after last. A new state, vote or finding is at once.
func (r remembered) outdates(last remembered) bool {
	since := r.at.Sub(last.at)
	return r.Vote != last.Vote || r.LastScrub != last.LastScrub || r.Dispute.outdates(last.Dispute) ||
		r.GrowTo != last.GrowTo || r.Replacement != last.Replacement ||
		r.Gen != last.Gen && (r.Header != last.Header || since >= rememberEvery) ||
		r.Scrub != nil && (last.Scrub == nil || r.Scrub.Done != last.Scrub.Done && since >= rememberEvery/2)
}

// remember keeps the state file up to date.
func (p *process) remember(ctx context.Context) {
	for last := (remembered{}); sleep(ctx, p.untilTick()); {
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
