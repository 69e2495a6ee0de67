package settings

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
)

const (
	// callShared exchanges the pair's settings.
	callShared = "shared settings"
	// shareEvery is the number of polls between two exchanges. They are repeated in case one host
	// couldn't adopt a change.
	shareEvery = 10
	// compareEvery is the shortest time between two comparisons of the hosts.
	compareEvery = 200 * time.Millisecond
)

// sharedReply is the partner's answer to this host's entries.
type sharedReply struct {
	Entries map[string]hostset.Entry `json:"entries"`
	Note    string                   `json:"note,omitempty"` // for the user who made the change
}

// keepShared exchanges the pair's settings at the start of each session and then periodically. It
// also compares the hosts' other settings.
func (s *Service) keepShared(ctx context.Context) {
	var since *time.Time
	var last, compared time.Time
	for supervise.Sleep(ctx, min(s.cfg.Poll, time.Second/4)) {
		if now := s.cfg.Link.State(); now.Up() && (now.Since != since || time.Since(last) > shareEvery*s.cfg.Poll) {
			since, last = now.Since, time.Now()
			s.shareNow(ctx)
		}
		if s.cfg.Link.State().Up() && time.Since(compared) > max(s.cfg.Poll, compareEvery) {
			compared = time.Now()
			s.differences.Store(new(s.compare(ctx)))
		}
	}
}

// shareNow exchanges the pair's settings, and returns a note for the user about the partner.
func (s *Service) shareNow(ctx context.Context) (note string) {
	peer := s.cfg.Link.Partner()
	if peer == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, link.SlowCall)
	defer cancel()
	reply, err := link.Call[sharedReply](ctx, s.cfg.Link, callShared, s.sharedEntries(ctx))
	if err != nil {
		return fmt.Sprintf("host %s gets the pair's settings later (%s)", peer, api.OneLine(err.Error()))
	}
	s.adoptShared(ctx, reply.Entries)
	return api.OneLine(reply.Note)
}

// sharedEntries returns the pair's settings for the partner. It holds the staged ones back while a
// partner of an older release would restart for them in the middle of a move.
func (s *Service) sharedEntries(ctx context.Context) map[string]hostset.Entry {
	holdBack := s.hasStaged() && !s.cfg.Gate.Ask(ctx, admit.Request{Action: admit.ShareSettings}).Allowed()
	return locked(s.store, func(st *hostset.Store) map[string]hostset.Entry {
		if st.Meet(s.cfg.Link.PartnerKey()) != nil {
			return nil
		}
		entries := st.Entries()
		maps.DeleteFunc(entries, func(path string, _ hostset.Entry) bool {
			_, staged := st.Staged[path]
			return holdBack && staged
		})
		return entries
	})
}

// adoptShared takes over the partner's newer settings, and returns a note for the user there.
func (s *Service) adoptShared(ctx context.Context, theirs map[string]hostset.Entry) (note string) {
	return s.takeOver(ctx, func(st *hostset.Store, f hostset.Facts) (hostset.Values, error) { return st.Adopt(theirs, f) })
}

// takeOver stores the partner's settings by calling take, applies them, and returns a note for the
// user.
func (s *Service) takeOver(ctx context.Context, take func(*hostset.Store, hostset.Facts) (hostset.Values, error)) (note string) {
	facts := s.facts()
	var staged []string
	err := locked(s.store, func(st *hostset.Store) error {
		if err := st.Meet(s.cfg.Link.PartnerKey()); err != nil || s.cfg.Gate.Check(ctx, admit.ChangeSettings) != nil {
			return err
		}
		changed, err := take(st, facts)
		s.changed(changed)
		for _, path := range changed.Paths() {
			if _, ok := st.Staged[path]; ok {
				staged = append(staged, path)
			}
		}
		return err
	})
	if fields := strings.Join(staged, ", "); fields != "" {
		switch answer := s.apply(ctx); answer.Answer {
		case api.AdmitWait:
			note = fmt.Sprintf("host %s applies %s later: it waits while %s", s.cfg.Name, fields, answer.Text)
		case api.AdmitRefuse:
			note = fmt.Sprintf("host %s applies %s at its next restart: duet host restart %[1]s", s.cfg.Name, fields)
		}
	}
	if err != nil {
		note = fmt.Sprintf("host %s can't take over the pair's settings now: %s", s.cfg.Name, api.OneLine(err.Error()))
		s.cfg.Report.LogChange("shared settings", note)
	}
	return note
}
