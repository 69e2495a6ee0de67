package iscsi

import (
	"bytes"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/lio"
)

// vague is the one answer of Linux's target to all errors of its disk, be it full or have a bad block: LOGICAL UNIT COMMUNICATION FAILURE.
var vague = Sense{Key: senseNotReady, Code: 0x08}

// answer is what the target says to a command, before the session makes anything of it.
func answer(t *testing.T, s *Session, cmd command) (status byte, sense Sense) {
	t.Helper()
	s.mu.Lock()
	c := s.cur
	s.mu.Unlock()
	done, err := c.do(t.Context(), cmd)
	mustDo(t, cmd.op, err)
	return done.status, done.sense
}

func blockCommand(write bool, lba uint64) command {
	block := make([]byte, 512)
	if write {
		return command{op: "WRITE", cdb: cdbBlocks(scsiWrite16, lba, 1), out: block}
	}
	return command{op: "READ", cdb: cdbBlocks(scsiRead16, lba, 1), in: block}
}

// TestLIOTroubles: Linux's target as Debian installs it, and as targetcli sets it up for a file, on a slow disk with a bad block.
func TestLIOTroubles(t *testing.T) {
	const bad, rate, written = 8000, 2 << 20, 16 << 20
	tg := startLIO(t, lio.Config{NoSaved: true, BadBlocks: []int64{bad}, WriteBack: true, WriteRate: rate})
	cfg := lioConfig(tg, "a")
	cfg.Timeout = 3 * time.Second
	a, b := dialTest(t, cfg), dialTest(t, lioConfig(tg, "b"))

	t.Run("registrations", func(t *testing.T) {
		mustDo(t, "first join", a.Join(t.Context()))
		// It has no folder to save the registration in, says so, and has registered all the same.
		if err := b.Register(t.Context(), 0xb); err == nil {
			t.Error("the target can save registrations, so this test shows nothing")
		} else {
			t.Log(err)
		}
		if in, err := b.Registered(t.Context()); !in || err != nil {
			t.Errorf("registered: %v %v", in, err)
		}
	})
	t.Run("bad block", func(t *testing.T) {
		if status, sense := answer(t, a, blockCommand(false, bad)); status != statusCheckCondition || sense != vague {
			t.Errorf("the bad block: status %#x, %v; want %v", status, sense, vague)
		}
		mustDo(t, "read of others", a.Read(t.Context(), bad+4096, make([]byte, 4096)))
		if status, sense := answer(t, a, blockCommand(true, bad+4096)); status != statusGood {
			t.Errorf("write of another block: status %#x, %v", status, sense)
		}
	})
	t.Run("long flush", func(t *testing.T) {
		p := make([]byte, 1<<20)
		fillRandom(p, 1)
		for at := range written / len(p) {
			mustDo(t, "write", a.Write(t.Context(), uint64(16384+at*len(p)/512), p))
		}
		begun := time.Now()
		mustDo(t, "flush", a.Sync(t.Context()))
		t.Logf("the flush took %v", time.Since(begun).Round(time.Millisecond))
		if a.Logins() != 1 {
			t.Errorf("%d logins: the flush was begun anew, and Linux's target lets nobody in until the first one is over", a.Logins())
		}
		mustDo(t, "read of another host", dialTest(t, lioConfig(tg, "c")).Read(t.Context(), 0, p))
	})
}

// TestLIOFull: a thin volume whose storage is full, and gets more.
func TestLIOFull(t *testing.T) {
	const room = 8 << 20
	tg := startLIO(t, lio.Config{Room: room})
	s := dialTest(t, lioConfig(tg, "a"))
	full := false
	var at uint64
	for ; !full && at < 2*room/512; at += 8 {
		c := command{op: "WRITE", cdb: cdbBlocks(scsiWrite16, at, 8), out: make([]byte, 4096)}
		status, sense := answer(t, s, c)
		if full = status != statusGood; full && (status != statusCheckCondition || sense != vague) {
			t.Errorf("the full disk: status %#x, %v; want %v", status, sense, vague)
		}
	}
	if !full {
		t.Fatal("twice as much was written as there is room for")
	}
	t.Logf("full after %d KiB", at/2)
	mustDo(t, "read", s.Read(t.Context(), 0, make([]byte, 4096)))
	mustDo(t, "widen", tg.Widen(t.Context(), 2*room))
	mustDo(t, "write with more room", s.Write(t.Context(), at, make([]byte, 4096)))
}

// TestLIOWriteErrors sends bare WRITEs to a write-through target whose store runs full, and counts
// those that are lost despite status GOOD. The manual's advice on stores rests on it.
func TestLIOWriteErrors(t *testing.T) {
	const writes, room = 2000, 768 << 10
	data := bytes.Repeat([]byte{7}, 4096)
	for _, c := range []struct {
		name     string
		cfg      lio.Config
		sessions int
		safe     bool
	}{
		{"file system", lio.Config{Store: lio.Ext4, Room: room}, 2, true},
		{"pool, one session", lio.Config{Store: lio.Pool, Room: room}, 1, true},
		{"pool, block", lio.Config{Store: lio.Pool, Room: room, Block: true}, 2, true},
		{"pool", lio.Config{Store: lio.Pool, Room: room}, 2, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			tg := startLIO(t, c.cfg)
			good, each := make([][]uint64, c.sessions), writes/c.sessions
			var writing sync.WaitGroup
			for i := range good {
				s := dialTest(t, lioConfig(tg, "a"+strconv.Itoa(i)))
				writing.Go(func() {
					for n := range each {
						lba := uint64(i*each+n) * 8
						write := command{op: "WRITE", cdb: cdbBlocks(scsiWrite16, lba, 8), out: data}
						if status, _ := answer(t, s, write); status == statusGood {
							good[i] = append(good[i], lba)
						}
					}
				})
			}
			writing.Wait()
			mustDo(t, "widen", tg.Widen(t.Context(), 64<<20))
			mustDo(t, "drop the cache", tg.DropCache(t.Context()))
			reader, got := dialTest(t, lioConfig(tg, "b")), make([]byte, len(data))
			acknowledged, lost := slices.Concat(good...), 0
			for _, lba := range acknowledged {
				mustDo(t, "read", reader.Read(t.Context(), lba, got))
				if !bytes.Equal(got, data) {
					lost++
				}
			}
			t.Logf("%d of %d writes acknowledged, %d of them lost", len(acknowledged), writes, lost)
			if len(acknowledged) == 0 || len(acknowledged) == writes || c.safe && lost > 0 {
				t.Error("want some writes refused, and the others stored")
			}
		})
	}
}

// TestLIOSlow fences sessions whose writes wait for a slow disk without a cache.
func TestLIOSlow(t *testing.T) {
	tg := startLIO(t, lio.Config{WriteRate: 4 << 20})
	partsOfHosts(t, tg)
}
