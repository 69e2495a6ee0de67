package storage

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/target"
)

const (
	targetUser   = "duet"
	targetSecret = "secret-of-chap"
)

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// eventually waits until cond holds.
func eventually(ctx context.Context, t *testing.T, what string, cond func() bool) {
	t.Helper()
	for tick := time.Tick(10 * time.Millisecond); !cond(); {
		select {
		case <-tick:
		case <-ctx.Done():
			t.Fatalf("%s: %v", what, ctx.Err())
		}
	}
}

// startTarget serves a volume of some size by a real target.
func startTarget(t *testing.T, size int64) *target.Target {
	t.Helper()
	if testing.Short() {
		t.Skip("-short: no real target")
	}
	tg, err := target.Start(t.Context(), target.Config{Dir: t.TempDir(), Size: size, User: targetUser, Secret: targetSecret})
	if errors.Is(err, target.ErrMissing) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tg.Stop)
	return tg
}

// joined is a session that may write.
func joined(ctx context.Context, t *testing.T, tg *target.Target, initiator string, isid [6]byte) *iscsi.Session {
	t.Helper()
	s := loggedIn(ctx, t, tg, initiator, isid)
	if err := s.Join(ctx); err != nil {
		t.Fatal(err)
	}
	return s
}

func loggedIn(ctx context.Context, t *testing.T, tg *target.Target, initiator string, isid [6]byte) *iscsi.Session {
	t.Helper()
	s, err := iscsi.Dial(ctx, iscsi.Config{
		Portal: tg.Portal(), Target: tg.IQN(), User: targetUser, Secret: targetSecret, Initiator: initiator, ISID: isid,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// TestStay has the holder of the reservation leave, as the first releases' volume commands do, and then the host be shut out: the volume is soon
// reserved again, and the host makes a VM.
func TestStay(t *testing.T) {
	tg, ctx := startTarget(t, 128<<20), deadline(t)
	tool, stranger := loggedIn(ctx, t, tg, nexus.Initiator(nexus.Tool+"pc"), [6]byte{0x80, 1}), loggedIn(ctx, t, tg, "iqn.2020-01.com.example:x", [6]byte{})
	const key = 77
	if err := errors.Join(volume.Format(ctx, tool), tool.Register(ctx, key), tool.Reserve(ctx, key)); err != nil {
		t.Fatal(err)
	}
	events := journal.Memory()
	s := New(Config{
		Gate: admit.NewGate(func() admit.Hosts { return admit.Hosts{} }),
		Settings: func() *hostcfg.Config {
			return &hostcfg.Config{Name: "a", Volume: &hostcfg.Volume{Portal: tg.Portal(), Target: tg.IQN(), User: targetUser, Secret: targetSecret}}
		},
		Open: Open, Report: journal.NewReporter("a", events, func(string) {}), Poll: 20 * time.Millisecond, Retry: 20 * time.Millisecond,
		Defined: func(context.Context, *volume.Volume, volume.Contents) {}, GiveUp: func(bool) {},
	})
	life, end := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { s.Run(life) })
	defer running.Wait()
	defer end()
	eventually(ctx, t, "the volume is there", func() bool { return s.State().Line == "ok" })
	if err := tool.Register(ctx, 0); err != nil {
		t.Fatal(err)
	}
	eventually(ctx, t, "the volume is reserved again", func() bool {
		_, typ, err := stranger.Reservation(ctx)
		return err == nil && typ == iscsi.WriteExclusiveRegistrantsOnly
	})
	if err := stranger.Write(ctx, 9, make([]byte, 512)); !errors.Is(err, iscsi.ErrReservationConflict) {
		t.Errorf("a stranger writes: %v", err)
	}
	if err := errors.Join(tool.Join(ctx), tool.Fence(ctx, iscsi.Port{Initiator: nexus.Initiator("a"), ISID: nexus.ISID(nexus.Daemon)})); err != nil {
		t.Fatal(err)
	}
	eventually(ctx, t, "the host says that it was shut out", func() bool {
		return slices.ContainsFunc(events.List(), func(e api.Event) bool { return e.Reason == api.ReasonShutOut })
	})
	err := s.Change(ctx, func(v *volume.Volume) error {
		_, err := define.Create(ctx, v, volume.Definition{Name: "db", Slot: volume.AutoSlot, MemoryMiB: 64, Disks: []volume.DiskDef{{Name: "root", SizeBytes: 1 << 20}}})
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestUnnamedOffer(t *testing.T) {
	offered := &hostcfg.Config{Volume: &hostcfg.Volume{Portal: "192.0.2.1:3260", Target: "iqn.offered"}, Offered: true}
	if why := unnamed(offered); !strings.Contains(why, "iqn.offered") || !strings.Contains(why, "when it is paired") {
		t.Errorf("a host without a name in its files says %q", why)
	}
}

// TestOKMeansKnown looks at a session in the middle of its first look at the definitions. Programs wait for "ok" and then ask for the VMs: they must get
// neither a refusal nor a list that is still empty.
func TestOKMeansKnown(t *testing.T) {
	ctx, blocks := deadline(t), volume.NewMemory(1<<17, 512).Session("a")
	if err := volume.Format(ctx, blocks); err != nil {
		t.Fatal(err)
	}
	var s *Session
	var first sync.Once
	s = New(Config{
		Gate:     admit.NewGate(func() admit.Hosts { return admit.Hosts{} }),
		Settings: func() *hostcfg.Config { return &hostcfg.Config{Name: "a", Volume: &hostcfg.Volume{}} },
		Open: func(context.Context, Login) (Store, error) {
			none := func() error { return nil }
			return Store{Blocks: blocks, Join: func(ctx context.Context) (string, error) { return "", blocks.Join(ctx) }, Err: none, Close: none}, nil
		},
		Report: journal.NewReporter("a", journal.Memory(), func(string) {}), Poll: time.Hour, Retry: time.Hour, GiveUp: func(bool) {},
		Defined: func(context.Context, *volume.Volume, volume.Contents) {
			first.Do(func() {
				if line, err := s.State().Line, s.Known(); line != unreadLine || err == nil || err.Error() != line {
					t.Errorf("before the host has its VMs, the volume is %q and the definitions say %v; want %q from both", line, err, unreadLine)
				}
			})
		},
	})
	life, end := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { s.Run(life) })
	defer running.Wait()
	defer end()
	eventually(ctx, t, "the volume is there", func() bool { return s.State().Line == "ok" })
	if err := s.Known(); err != nil {
		t.Errorf("the volume is ok, but: %v", err)
	}
}
