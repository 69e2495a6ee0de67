package survey

import (
	"context"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// admittedFor is for how long no login tries a name again that the target has let in: pages ask each minute, and a login may take a second.
const admittedFor = 10 * time.Minute

// admitted remembers when the target has let initiator names in.
type admitted struct {
	mu sync.Mutex
	at map[string]time.Time
}

// ask says whether the target lets a name in. It calls door to find out, unless the target has lately let the name in.
func (a *admitted) ask(name string, door func() (bool, error)) (bool, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if at, ok := a.at[name]; ok && time.Since(at) < admittedFor {
		return true, nil
	}
	in, err := door()
	if in {
		if a.at == nil {
			a.at = map[string]time.Time{}
		}
		a.at[name] = time.Now()
	}
	return in, err
}

// triedFor is for how long no login tries the two portals again: pages ask each minute, and a login by a dead portal may take ten seconds.
const triedFor = 2 * time.Minute

// recheckAfter replaces triedFor when a portal fails for the first time, so that a blip isn't
// reported for long enough to raise an alert.
const recheckAfter = 10 * time.Second

// tried remembers how logins by the two portals went.
type tried struct {
	mu    sync.Mutex
	until time.Time // list holds
	list  []iscsi.Trial
}

// ask returns how the logins went. It calls try to find out, unless that was done lately.
func (t *tried) ask(ctx context.Context, try func(ctx context.Context) []iscsi.Trial) []iscsi.Trial {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Now().Before(t.until) {
		return t.list
	}
	list := try(ctx)
	if ctx.Err() == nil { // else the caller has left, which tells nothing of the portals
		holds := triedFor
		for i, trial := range list {
			if trial.Err != nil && (i >= len(t.list) || t.list[i].Err == nil) {
				holds = recheckAfter
			}
		}
		t.list, t.until = list, time.Now().Add(holds)
	}
	return list
}

// Surveyor looks at the volume whenever somebody asks, and remembers for a while how logins went. Its methods may be called concurrently.
type Surveyor struct {
	// Empty is Findings.Empty.
	Empty bool

	admitted admitted
	tried    tried
}

// Portals says how recent logins by each of two portals went; nil if there is only one.
func (y *Surveyor) Portals(ctx context.Context, b volume.Blocks) []iscsi.Trial {
	if s, ok := b.(*iscsi.Session); ok {
		return y.tried.ask(ctx, s.TryPortals)
	}
	return nil
}

// Report says what a volume and its target are like. hosts are those of the pair, as far as they are known.
func (y *Surveyor) Report(ctx context.Context, b volume.Blocks, hosts []string) (api.Report, error) {
	s, _ := b.(*iscsi.Session) // else it's one of a test
	f, err := Look(ctx, b, s)
	if err != nil {
		return api.Report{}, err
	}
	if s != nil {
		f.Portals = y.Portals(ctx, b)
		f.Names(ctx, hosts, func(ctx context.Context, name string) (bool, error) {
			return y.admitted.ask(name, func() (bool, error) { return s.Admits(ctx, name) })
		})
	}
	f.Empty = y.Empty
	return f.Report(), nil
}
