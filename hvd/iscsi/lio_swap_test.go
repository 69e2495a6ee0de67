package iscsi_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/registrant"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/lio"
)

var contested = pair.Block{VM: pair.UUID{1}, Kind: pair.Free, Epoch: 1}

// replicas logs both hosts in for one VM, whose arbiter block has its slot's number.
func replicas(t *testing.T, tg *lio.Target, slot int) (sessions [2]*iscsi.Session, copies [2]*registrant.Copy) {
	hosts := []string{"a", "b"}
	for i, host := range hosts {
		s := dial(t, nexus.VMConfig(hostVolume(tg), host, slot, false))
		must(t, "join", s.Join(t.Context()))
		sessions[i], copies[i] = s, &registrant.Copy{
			Session: s, Arbiter: &arbiter.Executor{Blocks: s, LBA: uint64(slot), Size: 512, VM: contested.VM, Settle: s.Settle},
			Self: pair.HostID(2*i + 1), Peer: nexus.Initiator(hosts[1-i]), Oust: s.Oust, Atomic: !s.SplitsSwaps(),
			State: func() registrant.State { return registrant.State{Block: contested} }, Complain: func(error) {},
		}
	}
	return sessions, copies
}

// claim asks for the block until the outcome is known, as the protocol does.
func claim(ctx context.Context, t *testing.T, c *registrant.Copy) (won bool) {
	swap := pair.Arbiter{Kind: pair.Swap, Old: contested, New: pair.Block{VM: contested.VM, Kind: pair.Solo, Epoch: 2, Owner: c.Self}}
	for range 20 {
		done := c.Arbitrate(ctx, swap)
		if done.Answer != pair.Unknown {
			return done.Answer == pair.Swapped
		}
		t.Log(done.Err)
	}
	t.Error("the outcome stays unknown")
	return false
}

// TestLIOOneWinner has two hosts swap one block on a target that has refused a swap before. Its
// disk takes two seconds for a write, so both compare before either writes.
func TestLIOOneWinner(t *testing.T) {
	ctx, tg := t.Context(), iscsi.StartLIO(t, lio.Config{Block: true, WriteRate: 256})
	sessions, copies := replicas(t, tg, 0)
	if err := dial(t, nexus.VMConfig(hostVolume(tg), "c", 0, false)).SwapUnasked(ctx); !errors.Is(err, iscsi.ErrReservationConflict) {
		t.Fatalf("the swap of a host that isn't registered: %v", err)
	}
	old := arbiter.Encode(contested, 512)
	race := func(swap func(host int) bool) (won [2]bool) {
		must(t, "write", sessions[0].Write(ctx, 0, old))
		var both sync.WaitGroup
		for host := range won {
			both.Go(func() { won[host] = swap(host) })
		}
		both.Wait()
		return won
	}
	for try := 0; race(func(host int) bool {
		trusting := *copies[host]
		trusting.Atomic = true
		return claim(ctx, t, &trusting)
	}) != [2]bool{true, true}; try++ {
		if try == 10 {
			t.Fatal("swaps without a drain never make two winners, so this test shows nothing")
		}
	}
	var daemons [2]*iscsi.Session
	for i, host := range []string{"a", "b"} {
		daemons[i] = dial(t, nexus.Config(hostVolume(tg), nexus.Initiator(host), nexus.ISID(nexus.Daemon)))
		must(t, "join", daemons[i].Join(ctx))
	}
	for range 3 {
		if won := race(func(host int) bool { return claim(ctx, t, copies[host]) }); won[0] == won[1] {
			t.Errorf("the arbiter block's winners: %v", won)
		}
		won := race(func(host int) bool {
			mine, now := bytes.Repeat([]byte{byte(host + 1)}, 512), make([]byte, 512)
			won, err := volume.Swap(ctx, daemons[host], 0, old, mine)
			return won || err != nil && daemons[host].Read(ctx, 0, now) == nil && bytes.Equal(now, mine)
		})
		if won[0] == won[1] {
			t.Errorf("the lock block's winners: %v", won)
		}
	}
}

// onDisk reports whether the target's disk has data at a byte.
func onDisk(t *testing.T, file string, at int, data []byte) bool {
	all, err := os.ReadFile(file)
	must(t, "the target's disk", err)
	return bytes.HasPrefix(all[at:], data)
}

// TestLIOLoginWaitsForSwap shows for a file what TestLIOOneWinner relies on.
func TestLIOLoginWaitsForSwap(t *testing.T) {
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "volume")
	s, _ := replicas(t, iscsi.StartLIO(t, lio.Config{File: file, WriteRate: 512}), 0)
	old, new, now := make([]byte, 512), bytes.Repeat([]byte{1}, 512), make([]byte, 512)
	must(t, "a write that holds the next one up", s[0].Write(ctx, 0, old))
	go s[1].CompareAndWrite(ctx, 0, old, new)
	iscsi.WaitFor(t, func() bool { return s[0].Read(ctx, 0, now) == nil && bytes.Equal(now, new) }) // for the write half to begin
	t.Logf("the write half is over before the login: %v", onDisk(t, file, 0, new))
	must(t, "oust", s[0].Oust(ctx, s[1].Port()))
	if !onDisk(t, file, 0, new) {
		t.Error("the login hasn't waited for the write half")
	}
}

// TestLIOTakeoverDuringLongFlush has the primary's flush take a minute, twice: the secondary's
// probe lasts as long as the first one, and its takeover outlasts the second one.
func TestLIOTakeoverDuringLongFlush(t *testing.T) {
	const rate, at = 128 << 10, 1 << 20
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "volume")
	s, c := replicas(t, iscsi.StartLIO(t, lio.Config{File: file, WriteBack: true, WriteRate: rate}), 0)
	must(t, "write", s[0].Write(ctx, 0, arbiter.Encode(contested, 512)))
	flush := func(value byte) ([]byte, time.Time) {
		data := bytes.Repeat([]byte{value}, 64*rate)
		must(t, "write", s[0].Write(ctx, at/512, data))
		go s[0].Sync(ctx)
		return data, time.Now()
	}
	data, begun := flush(1)
	must(t, "probe", c[1].Arbitrate(ctx, pair.Arbiter{Kind: pair.Read, Flush: true}).Err)
	probed := time.Now()
	if !onDisk(t, file, at, data) {
		t.Error("the probe has overtaken the primary's flush")
	}
	must(t, "the primary's read", c[0].Arbitrate(ctx, pair.Arbiter{Kind: pair.Read}).Err)
	t.Logf("the probe took %v; the primary read %v later, after %d logins", probed.Sub(begun), time.Since(probed), s[0].Logins())

	_, begun = flush(2)
	if !claim(ctx, t, c[1]) {
		t.Fatal("the secondary doesn't win")
	}
	must(t, "fence", c[1].Fence(ctx, c[1].Peer))
	t.Logf("the takeover took %v", time.Since(begun))
}

// TestLIOTakeoversOnSlowDisk takes several VMs from a host that is alive and writes, as after a cut
// link. One VM's takeover then ends a session while another one's waits for the disk.
func TestLIOTakeoversOnSlowDisk(t *testing.T) {
	const vms = 8
	tg := iscsi.StartLIO(t, lio.Config{WriteRate: 256 << 10})
	var primaries [vms]*iscsi.Session
	var secondaries [vms]*registrant.Copy
	for slot := range vms {
		s, c := replicas(t, tg, slot)
		must(t, "write", s[0].Write(t.Context(), uint64(slot), arbiter.Encode(contested, 512)))
		primaries[slot], secondaries[slot] = s[0], c[1]
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute) // only a hang takes that long
	defer cancel()
	var all sync.WaitGroup
	for slot, c := range secondaries {
		all.Go(func() {
			var err error
			for err == nil {
				err = primaries[slot].Write(ctx, uint64(slot+1)*64, make([]byte, 16<<10))
			}
			if !errors.Is(err, iscsi.ErrReservationConflict) {
				t.Errorf("VM %d: the primary's write: %v", slot, err)
			}
		})
		all.Go(func() {
			if !claim(ctx, t, c) {
				t.Errorf("VM %d isn't taken over", slot)
			} else if err := c.Fence(ctx, c.Peer); err != nil {
				t.Errorf("VM %d: fence: %v", slot, err)
			}
		})
	}
	all.Wait()
}

// TestLIOFenceWaitsForWrite fences a session whose write is at the target's slow disk.
func TestLIOFenceWaitsForWrite(t *testing.T) {
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "volume")
	tg := iscsi.StartLIO(t, lio.Config{File: file, WriteRate: 1024})
	for slot, state := range []string{"connected", "reconnecting", "closed", "stalled"} {
		s, c := replicas(t, tg, slot)
		data := bytes.Repeat([]byte{byte(slot + 1)}, 4096)
		first := data
		if state == "stalled" { // for longer than either side allows a login
			first = make([]byte, 36<<10)
		}
		must(t, "a write that holds the next one up", s[0].Write(ctx, 128, first))
		go s[0].Write(ctx, 64, data)
		iscsi.WaitFor(t, s[0].Writing)
		for range 20 { // each round trip lets the target read the other connection
			must(t, "ping", s[1].Measure(ctx))
		}
		switch state {
		case "reconnecting":
			s[0].Relogin(errors.New("cut"))
		case "closed":
			s[0].Close()
		}
		t.Logf("%s: the write is over before the fence: %v", state, onDisk(t, file, 64*512, data))
		must(t, "fence", c[1].Fence(ctx, c[1].Peer))
		if !onDisk(t, file, 64*512, data) {
			t.Errorf("%s: the fence hasn't waited for the write", state)
		}
	}
}
