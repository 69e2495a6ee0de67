package survey

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/iscsi"
)

// TestAdmitted: a target is asked again about a name that it refuses, and for a while not about one that it lets in.
func TestAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a admitted
		asked, in := 0, false
		ask := func(want int) {
			t.Helper()
			got, err := a.ask("a", func() (bool, error) { asked++; return in, nil })
			if got != in || err != nil || asked != want {
				t.Errorf("%v, %v, asked %d times; want %v, %d times", got, err, asked, in, want)
			}
		}
		ask(1)
		in = true
		ask(2)
		ask(2)
		time.Sleep(admittedFor)
		ask(3)
	})
}

// TestTried: a portal that nobody answers is tried once in a while, and again at once if the caller left before the end.
func TestTried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p tried
		asked := 0
		ask := func(ctx context.Context, want int) {
			t.Helper()
			list := p.ask(ctx, func(ctx context.Context) []iscsi.Trial {
				asked++
				return []iscsi.Trial{{Portal: "192.0.2.5:3260", Err: ctx.Err()}}
			})
			if len(list) != 1 || list[0].Err != ctx.Err() || asked != want {
				t.Errorf("%v, asked %d times, want %d", list, asked, want)
			}
		}
		left, leave := context.WithCancel(t.Context())
		leave()
		ask(left, 1)
		ask(t.Context(), 2)
		ask(t.Context(), 2)
		time.Sleep(triedFor)
		ask(t.Context(), 3)
	})
}

func TestFirstFailureIsCheckedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p tried
		asked := 0
		for i, want := range []int{1, 2, 2} {
			p.ask(t.Context(), func(context.Context) []iscsi.Trial {
				asked++
				return []iscsi.Trial{{}, {Err: iscsi.ErrOffline}}
			})
			if asked != want {
				t.Errorf("after %d pauses: asked %d times, want %d", i, asked, want)
			}
			time.Sleep(recheckAfter)
		}
	})
}
