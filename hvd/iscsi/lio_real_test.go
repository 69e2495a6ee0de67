package iscsi

import (
	"context"
	"errors"
	"flag"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/lio"
)

// lioGuest is given by image/internal/liotest, which builds that guest.
var (
	lioGuest  = flag.String("lio.guest", "", "TestLIO: a disk image of the tests' guest, whose kernel serves as the target")
	lioKernel = flag.String("lio.kernel", "", "TestLIO: how the kernel's release begins, where the image has several")
	lioBlock  = flag.Bool("lio.block", false, "TestLIO: use the block backstore; needs Linux 6.2")
)

// startLIO boots a machine with Linux's own target.
func startLIO(t *testing.T, cfg lio.Config) *lio.Target {
	t.Helper()
	if *lioGuest == "" {
		t.Skip("go test ./image/internal/liotest -run TestLIO runs it: it takes an emulated machine")
	}
	cfg.Dir, cfg.Guest, cfg.Kernel, cfg.Size = t.TempDir(), *lioGuest, *lioKernel, 64<<20
	cfg.Block = cfg.Block || *lioBlock
	tg, err := lio.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			tg.Log(os.Stderr)
		}
		tg.Kill()
	})
	return tg
}

// Part is a part of TestLIO; PartsOfHosts are those of package iscsi_test.
type Part struct {
	Name string
	Run  func(*testing.T, *lio.Target)
}

var PartsOfHosts []Part

func partsOfHosts(t *testing.T, tg *lio.Target) {
	t.Run("no FUA", func(t *testing.T) {
		if s := dialTest(t, lioConfig(tg, "host")); s.HonoursFUA() {
			t.Errorf("%+v would get commits without a flush", s.Inquiry())
		}
	})
	for _, p := range PartsOfHosts {
		t.Run(p.Name, func(t *testing.T) { p.Run(t, tg) })
	}
}

// WaitFor is waitFor.
var WaitFor = waitFor

// StartLIO is startLIO.
var StartLIO = startLIO

// SwapUnasked sends a COMPARE AND WRITE without looking whether the target would refuse it.
func (s *Session) SwapUnasked(ctx context.Context) error {
	_, err := s.exec(ctx, command{op: "COMPARE AND WRITE", cdb: cdbCompareAndWrite(0, 1), out: make([]byte, 1024), once: true})
	return err
}

// Writing reports whether a write is on the wire.
func (s *Session) Writing() bool {
	c, _, err := s.online(s.ctx)
	return err == nil && len(c.writes()) > 0
}

func lioConfig(tg *lio.Target, name string) Config {
	return Config{
		Portal: tg.Portals()[0], Target: lio.IQN, Initiator: "iqn.2024-01.org.duet-ft:" + name,
		Timeout: 30 * time.Second, MaxOffline: 2 * time.Minute, // it is emulated
	}
}

// TestLIOCached has hosts fence each other on a volume as targetcli makes it by default: the target keeps writes in its memory until a flush.
func TestLIOCached(t *testing.T) { partsOfHosts(t, startLIO(t, lio.Config{WriteBack: true})) }

// TestLIO puts Linux's own target through what TestIstgt and TestTgtLikeIstgt do with the others. One machine serves all
// but the last part.
func TestLIO(t *testing.T) {
	tg := startLIO(t, lio.Config{})
	configOf := func(name string) Config { return lioConfig(tg, name) }
	t.Run("fence", func(t *testing.T) { fenceUnderLoad(t, configOf) })
	t.Run("late writes", func(t *testing.T) { fenceLateWrites(t, configOf) })
	partsOfHosts(t, tg)
	t.Run("races", func(t *testing.T) {
		// Behind all that was refused above, swaps have to be as atomic as ever.
		refusedSwaps(t, configOf)
		raceForBlock(t, configOf)
	})
	t.Run("impatience", func(t *testing.T) { impatience(t, configOf) })
	t.Run("cuts", func(t *testing.T) {
		cfg := configOf("cut")
		cutEverywhere(t, []Config{cfg, cfg, cfg, cfg}, true)
	})
	t.Run("space", func(t *testing.T) { givesSpaceBack(t, dialTest(t, configOf("host")), tg.Allocated) })
	t.Run("unmapped", func(t *testing.T) { unmapped(t, tg) })
}

// refusedSwaps: a host that may not write is refused. If the target itself had to do that, the races that follow would have several winners.
func refusedSwaps(t *testing.T, configOf func(string) Config) {
	a, b := dialTest(t, configOf("a")), dialTest(t, configOf("b"))
	mustDo(t, "join", a.Join(t.Context()))
	for range 4 {
		if _, err := b.CompareAndWrite(t.Context(), 9, make([]byte, 512), make([]byte, 512)); !errors.Is(err, ErrReservationConflict) {
			t.Errorf("an unregistered host swaps: %v", err)
		}
	}
	leave(t, a)
}

// unmapped has an administrator take the volume away from a session that uses it, which Linux's target doesn't tell, and map
// it again. What was asked for meanwhile waits. Then another volume takes its place, which must not get what was meant for the first.
func unmapped(t *testing.T, tg *lio.Target) {
	s := dialTest(t, lioConfig(tg, "host"))
	const last = 64<<20/512 - 8
	for _, other := range []bool{false, true} {
		mustDo(t, "unmap", tg.Unmap(t.Context()))
		results := make(chan error, 2)
		go func() { results <- s.Write(t.Context(), last, make([]byte, 512)) }()
		go func() { results <- s.Read(t.Context(), last, make([]byte, 512)) }()
		for s.Err() == nil {
			select {
			case err := <-results:
				t.Fatalf("without its volume, the target has answered: %v", err)
			case <-time.After(10 * time.Millisecond):
			}
		}
		mustDo(t, "map", tg.Map(t.Context(), other))
		for range 2 {
			switch err := <-results; {
			case !other && err != nil:
				t.Errorf("with the volume back: %v", err)
			case other && (err == nil || !strings.Contains(err.Error(), "another logical unit")):
				t.Errorf("with another volume there: %v", err)
			}
		}
	}
}

// TestLIORestart boots the machine three times more.
func TestLIORestart(t *testing.T) {
	tg := startLIO(t, lio.Config{})
	restartUnderLoad(t, lioConfig(tg, "host"), 128<<10, tg.Restart)
}

func TestLIOLogin(t *testing.T) {
	tg := startLIO(t, lio.Config{User: "duet", Secret: testSecret, OwnUser: "box", OwnSecret: ownSecret})
	loginWays(t, lioConfig(tg, "host"), tg.Portals()[1], true)
}

// givesSpaceBack: blocks that hold nothing any more take no place behind a target that is thin.
func givesSpaceBack(t *testing.T, s *Session, allocated func() (int64, error)) {
	const size = 16 << 20
	p := make([]byte, size)
	fillRandom(p, 1)
	var took []int64
	for _, step := range []func() error{
		func() error { return s.Write(t.Context(), 4096, p) },
		func() error { return s.Unmap(t.Context(), 4096, size/512) },
	} {
		mustDo(t, "change", step())
		mustDo(t, "sync", s.Sync(t.Context()))
		n, err := allocated()
		mustDo(t, "look", err)
		took = append(took, n)
	}
	if !s.Thin() || took[0]-took[1] < size*9/10 {
		t.Errorf("thin: %v; the volume takes %d bytes, and %d when %d were given back", s.Thin(), took[0], took[1], size)
	}
}
