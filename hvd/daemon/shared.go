package daemon

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
)

// shareEvery is after how many polls the hosts compare the pair's settings again, in case one of
// them couldn't take a change.
const shareEvery = 10

// sharedReply is the partner's answer to this host's entries.
type sharedReply struct {
	Entries map[string]hostset.Entry `json:"entries"`
	Note    string                   `json:"note,omitempty"` // what the user who changed them should know
}

// keepShared exchanges the pair's settings at the start of each session, and then now and again.
// It also compares the hosts.
func (d *configurer) keepShared(ctx context.Context) {
	var since *time.Time
	var last, compared time.Time
	for supervise.Sleep(ctx, min(d.opt.Poll, time.Second/4)) {
		if now := d.link.State(); now.Up() && (now.Since != since || time.Since(last) > shareEvery*d.opt.Poll) {
			since, last = now.Since, time.Now()
			d.shareNow(ctx)
		}
		if d.link.State().Up() && time.Since(compared) > max(d.opt.Poll, leastPause) {
			compared = time.Now()
			d.differences.Store(new(d.compare(ctx)))
		}
	}
}

// shareNow exchanges the pair's settings, and returns what the user should know of the partner.
func (d *configurer) shareNow(ctx context.Context) (note string) {
	peer := d.link.Partner()
	if peer == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	reply, err := link.Call[sharedReply](ctx, d.link, callShared, d.sharedEntries())
	if err != nil {
		return fmt.Sprintf("host %s gets the pair's settings later (%s)", peer, api.OneLine(err.Error()))
	}
	d.adoptShared(ctx, reply.Entries)
	return api.OneLine(reply.Note)
}

func (d *core) peerKey() string {
	if peer := d.config().Peer; peer != nil {
		return peer.Key
	}
	return ""
}

func (d *configurer) sharedEntries() map[string]hostset.Entry {
	return withStore(d, func(s *hostset.Store) map[string]hostset.Entry {
		if s.Meet(d.peerKey()) != nil {
			return nil
		}
		return s.Entries()
	})
}

// adoptShared takes over the partner's newer settings, and returns what its user should know.
func (d *configurer) adoptShared(ctx context.Context, theirs map[string]hostset.Entry) (note string) {
	return d.takeOver(ctx, func(s *hostset.Store, f hostset.Facts) (hostset.Values, error) { return s.Adopt(theirs, f) })
}

// takeOver applies the partner's settings that take stores.
func (d *configurer) takeOver(ctx context.Context, take func(*hostset.Store, hostset.Facts) (hostset.Values, error)) (note string) {
	facts := d.checkFacts()
	var waits []string
	err := withStore(d, func(s *hostset.Store) error {
		if err := s.Meet(d.peerKey()); err != nil || d.restarting() {
			return err
		}
		changed, err := take(s, facts)
		d.changed(changed)
		for _, path := range changed.Paths() {
			if _, staged := s.Staged[path]; staged {
				waits = append(waits, path)
			}
		}
		return err
	})
	switch {
	case len(waits) == 0:
	case d.vacant(ctx):
		d.restartSoon()
	default:
		note = fmt.Sprintf("host %s applies %s at its next restart: duet host restart %[1]s", d.name, strings.Join(waits, ", "))
	}
	if err != nil {
		note = fmt.Sprintf("host %s can't take over the pair's settings now: %s", d.name, api.OneLine(err.Error()))
		d.report.LogChange("shared settings", note)
	}
	return note
}
