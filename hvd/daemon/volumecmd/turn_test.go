package volumecmd

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/image/target"
	"github.com/duet-ft/duet/image/tier"
)

// told is a writer that tells of its first line.
type told chan string

func (c told) Write(p []byte) (int, error) {
	c <- string(p)
	return len(p), nil
}

// TestRuns has two runs write at once: by initiator names of their own, or one after another where the target lets in only the computer's.
func TestRuns(t *testing.T) {
	tier.In(t, "slow")
	if testing.Short() {
		t.Skip("-short: no real target")
	}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	computer := nexus.Initiator(nexus.Tool + label(host))
	for _, only := range []string{"", computer} {
		tg, err := target.Start(t.Context(), target.Config{Dir: t.TempDir(), Size: 64 << 20, Initiator: only})
		if errors.Is(err, target.ErrMissing) {
			t.Skip(err)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(tg.Stop)
		a := access{cfg: hostcfg.Volume{Portal: tg.Portal(), Target: tg.IQN()}}
		var runs [2]*store
		for i := range runs {
			if runs[i], err = a.open(t.Context(), true); err != nil {
				t.Fatal(err)
			}
		}
		names := [2]string{runs[0].login.Initiator, runs[1].login.Initiator}
		if one := names[0] == names[1]; one != (only != "") || !strings.HasPrefix(names[0], computer) {
			t.Errorf("with %q on the target's list, the names are %q", only, names)
		}
		begun, line := make(chan error), make(told, 1)
		if err := runs[0].awaitTurn(t.Context(), line); err != nil {
			t.Fatal(err)
		}
		go func() { begun <- runs[1].awaitTurn(t.Context(), line) }()
		if only != "" {
			<-line // it waits
		} else if err := <-begun; err != nil {
			t.Error(err)
		}
		if err := errors.Join(runs[0].join(t.Context()), runs[0].close(context.Background())); err != nil {
			t.Error(err)
		}
		if only != "" {
			if err := <-begun; err != nil {
				t.Error(err)
			}
		}
		if err := errors.Join(runs[1].join(t.Context()), runs[1].Write(t.Context(), 0, make([]byte, 512)), runs[1].close(context.Background())); err != nil {
			t.Error(err)
		}
	}
}
