package daemon

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostkey"
)

// bareLink runs only a host's link, with the calls that serve adds.
func (h *host) bareLink(t *testing.T, name string, serve func(*link.Link)) *link.Link {
	return h.bareLinkUntil(t.Context(), t, name, serve)
}

func (h *host) bareLinkUntil(ctx context.Context, t *testing.T, name string, serve func(*link.Link)) *link.Link {
	key, err := hostkey.Load(h.opt.Key)
	if err != nil {
		t.Fatal(err)
	}
	l := link.New(link.Config{
		Self: session.Identity{Name: name, Key: key}, Settings: settings.Load(h.opt.Config).Config, Dial: h.opt.Link,
		Report: journal.NewReporter(name, journal.Memory(), h.log), Host: silentHost{},
	})
	serve(l)
	var running sync.WaitGroup
	running.Go(func() { l.Run(ctx) })
	t.Cleanup(running.Wait)
	return l
}

func statusOfError(err error) int {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Status
	}
	return 0
}

// TestCallsOfAnySize mixes sizes in both directions, while slow calls have taken all their slots.
func TestCallsOfAnySize(t *testing.T) {
	a, b := pairOf(t)
	ctx, release := deadline(t), make(chan struct{})
	defer close(release)
	serve := func(l *link.Link) {
		link.Serve(l, "same", func(_ context.Context, s string) (string, error) { return s, nil })
		link.Serve(l, "slow", func(context.Context, link.VM) (any, error) { return <-release, nil })
	}
	la, lb := a.bareLink(t, "a", serve), b.bareLink(t, "b", serve)
	a.eventually(t, "a session", func() bool { return la.State().Up() && lb.State().Up() })
	ended := make(chan error, 100)
	for range cap(ended) {
		go func() { ended <- la.Order(ctx, "db", "slow") }()
	}
	if err := <-ended; statusOfError(err) != 503 {
		t.Errorf("too many at once: %v", err)
	}
	var all sync.WaitGroup
	for i, size := range []int{4, link.MaxPart, link.MaxPart + 2, 2 * link.MaxPart, 1 << 20, link.MaxCall} {
		for _, l := range []*link.Link{la, lb} {
			all.Go(func() {
				text := strings.Repeat(string('ä'+rune(i)), size/2-1) // parts end within a character
				if got, err := link.Call[string](ctx, l, "same", text); err != nil || got != text {
					t.Errorf("%d of %d bytes: %v", len(got), len(text), err)
				}
			})
		}
	}
	all.Wait()
	if _, err := link.Call[string](ctx, la, "same", strings.Repeat("x", link.MaxCall)); statusOfError(err) != 413 {
		t.Errorf("beyond the limit: %v", err)
	}
}

// TestSessionEndsAfterItsCalls ends a session while a call is under way, as a host's new name does
// on both hosts. The call gets its answer, and later calls are refused.
func TestSessionEndsAfterItsCalls(t *testing.T) {
	for _, how := range []string{"the caller relinks", "the callee relinks", "the callee ends"} {
		t.Run(how, func(t *testing.T) {
			a, b := pairOf(t)
			ctx, begun, release := deadline(t), make(chan struct{}), make(chan struct{})
			lifeOfB, endB := context.WithCancel(t.Context())
			defer endB()
			serve := func(l *link.Link) {
				link.Serve(l, "quick", func(context.Context, string) (string, error) { return "", nil })
				link.Serve(l, "slow", func(context.Context, string) (string, error) {
					close(begun)
					<-release
					return "done", nil
				})
			}
			la, lb := a.bareLink(t, "a", serve), b.bareLinkUntil(lifeOfB, t, "b", serve)
			a.eventually(t, "a session", func() bool { return la.State().Up() && lb.State().Up() })
			var call sync.WaitGroup
			defer call.Wait()
			defer close(release)
			call.Go(func() {
				if got, err := link.Call[string](ctx, la, "slow", ""); got != "done" {
					t.Errorf("the call under way: %q, %v", got, err)
				}
			})
			<-begun

			map[string]func(){"the caller relinks": la.Relink, "the callee relinks": lb.Relink, "the callee ends": endB}[how]()
			for _, l := range []*link.Link{la, lb} {
				a.eventually(t, "a new call is refused", func() bool {
					_, err := link.Call[string](ctx, l, "quick", "")
					return statusOfError(err) == 503
				})
			}
		})
	}
}

// TestForwardedOnce: only a partner that doesn't know an operation's call is asked as 0.2.0 is.
func TestForwardedOnce(t *testing.T) {
	a, b := both(t)
	var orders atomic.Int32
	a.bareLink(t, "a", func(l *link.Link) {
		link.Serve(l, "stopVM", func(context.Context, []string) (any, error) { l.Relink(); return <-t.Context().Done(), nil })
		link.Serve(l, "getSettings", func(context.Context, []string) (any, error) { return nil, api.Errorf(404, "none") })
		link.Serve(l, "settings", func(_ context.Context, r ops.SettingsRequest) (api.Settings, error) {
			return api.Settings{Note: r.Action}, nil
		})
		for _, action := range []string{"stop", "shutdown"} {
			link.Serve(l, action, func(context.Context, link.VM) (int32, error) { return orders.Add(1), nil })
		}
	})
	ctx := deadline(t)
	if _, err := define.Create(ctx, b.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	d := b.startInstance(t)
	c := inSession(t, b)
	b.eventually(t, "b follows db", func() bool { v, _ := d.vms.VM(ctx, "db"); return v.Role == "secondary" })
	if _, err := ops.GetSettings.From(d.ops)(ctx, "a"); statusOfError(err) != 404 {
		t.Errorf("a refusal: %v", err)
	}
	if s, err := ops.UndoSettings.From(d.ops)(ctx, "a"); err != nil || s.Note != "undo" {
		t.Errorf("undo: %+v, %v", s, err)
	}
	if o, err := c.Act(ctx, "db", "shutdown"); err != nil || o.Line != "was told to shut down" {
		t.Errorf("shutdown: %+v, %v", o, err)
	}
	if _, err := c.Act(ctx, "db", "stop"); statusOfError(err) != 504 || orders.Load() != 1 {
		t.Errorf("a lost answer: %v, after %d orders", err, orders.Load())
	}
}
