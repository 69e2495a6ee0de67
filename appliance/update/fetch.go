package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/google/renameio/v2"

	"github.com/duet-ft/duet/appliance/internal/redact"
	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/appliance/update/schedule"
	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/proxy"
)

// fetchLimit is how long a bundle may take to arrive.
const fetchLimit = time.Hour

// errNothingNew says that a bundle isn't what a schedule is for.
var errNothingNew = errors.New("nothing new")

// setSchedule replaces the schedule; an empty body ends it.
func (p *program) setSchedule(body io.Reader) error {
	b, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	path := filepath.Join(p.dir, scheduleFile)
	var next *schedule.Schedule
	if len(b) == 0 {
		err = os.Remove(path)
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	} else {
		s, bad := schedule.Parse(b)
		if bad != nil {
			return bad
		}
		next, err = &s, renameio.WriteFile(path, b, 0o600, renameio.IgnoreUmask())
	}
	if err != nil {
		return fmt.Errorf("the schedule can't be kept: %w", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.schedule = next
	return nil
}

// due says whether the host's clock has passed a time of its schedule between two moments, and where to look then. Of a pair
// one host comes later: the one whose name does.
func (p *program) due(from, to time.Time) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	from, to = from.Round(0), to.Round(0) // by the clock: with their monotonic parts Sub wouldn't see that it was set
	set := to.Sub(from) > time.Minute     // and no time has passed
	if p.schedule == nil || set || p.schedule.Next(from, p.second).After(to) {
		return ""
	}
	return p.schedule.URL
}

// scheduled says whether the host looks for updates by itself.
func (p *program) scheduled() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.schedule != nil
}

// fetchScheduled is fetch, and logs why a bundle isn't tried.
func (p *program) fetchScheduled(ctx context.Context, from string) {
	if err := p.fetch(ctx, from); err != nil {
		p.say(fmt.Sprintf("the update of the schedule: %v", redact.Error(err)))
	}
}

// fetch looks for a newer release, and tries it if there is one.
func (p *program) fetch(ctx context.Context, from string) error {
	if err := p.takes(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchLimit)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return err
	}
	a, err := proxy.Client.Do(r)
	if err != nil {
		return err
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", redact.URL(from), a.Status)
	}
	b, err := p.accept(a.Body, func(next trial.Bundle) error {
		if next.Number <= release.Number {
			return fmt.Errorf("%w: %s is release %d, and this host runs release %d", errNothingNew, next, next.Number, release.Number)
		}
		if why := p.m.SetAside(next.ID); why != "" {
			return fmt.Errorf("%w: %s", errNothingNew, why)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := p.store(ctx, b); err != nil {
		return err
	}
	return p.try(ctx)
}
