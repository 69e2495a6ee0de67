package target

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"
)

// TestWaitingWriteIsFenced: a write that arrived before PREEMPT executes after it.
func TestWaitingWriteIsFenced(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	a, b := r.registered()
	a.start(solicited(0, 512))
	r2t, _ := a.get()
	b.do(reserveOut(actionPreempt, 2, 1), nil)
	b.do(barrier, nil)
	a.put(dataOut(r2t.ITT(), 0, 0, random(512)))
	a.expect(statusConflict)
	for _, cmd := range []command{
		write(0, random(512)),
		{cdb: cdb16(0x89, 0, 0, 1), out: append(make([]byte, 512), random(512)...)},
		{cdb: cdb16(0x93, 0, 0, 1), out: random(512)},
		{cdb: []byte{0x41, 8: 1}, out: random(512)},
		{cdb: []byte{0x42, 8: 24}, out: []byte{1: 22, 3: 16, 19: 1, 23: 0}},
	} {
		a.do(cmd, statusConflict)
	}
	if slices.Max(r.store.unit(0, 512)) != 0 || r.store.count("zero") != 0 {
		t.Error("the fenced port has written")
	}
}

// TestFenceHoldsBeforeItIsSaved: the victim writes nothing meanwhile, and learns of it only then.
func TestFenceHoldsBeforeItIsSaved(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	a, b := r.registered()
	entered, release := r.store.hold(flushes)
	b.start(reserveOut(actionPreempt, 2, 1))
	<-entered
	a.start(write(0, random(512)))
	a.do(barrier, nil)
	a.ping()
	b.ping()
	release()
	a.expect(statusConflict)
	b.expect(nil)
}

func TestPreemptAndAbortWaits(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	a, b := r.registered()
	entered, release := r.store.hold(unitWrites)
	a.start(write(0, random(512)))
	<-entered
	b.start(reserveOut(actionPreemptAndAbort, 2, 1))
	r.until(func(t *Target) bool {
		return slices.ContainsFunc(slices.Collect(maps.Keys(t.set.active)), func(k *task) bool { return k.aborted })
	})
	if keys := b.do(readKeys, nil); len(keys) != 16 {
		t.Errorf("PREEMPT AND ABORT was answered during the victim's write, or the keys are % x", keys)
	}
	release()
	b.expect(nil)
}

// TestFailedSave: the outcome is unknown, and what is listed afterwards is what the store holds.
func TestFailedSave(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	a, b := r.registered()
	r.store.setHook(func(call string, _ int64) error {
		if call == "flush" {
			return io.ErrClosedPipe
		}
		return nil
	})
	b.do(reserveOut(actionPreempt, 2, 1), errEnded)
	r.store.setHook(nil)
	listed := a.do(readKeys, nil)
	for _, p := range []float64{0, 1} {
		next := &rig{t: t}
		next.start(r.store.afterPowerCut(p))
		if stored := next.login("a").do(readKeys, nil); !bytes.Equal(listed, stored) {
			t.Errorf("keys % x were listed, and % x are stored", listed, stored)
		}
	}
}

// crowd returns a state whose record has many sectors.
func crowd(generation uint32) *state {
	s := &state{generation: generation, keys: map[string]uint64{}}
	for i := range uint64(130) {
		s.keys[fmt.Sprintf("iqn.2026-01.test.duet:%d,i,0x800000000000", i)] = i<<32 | uint64(generation)
	}
	return s
}

// TestTornRecord cuts the power before each flush of the first records.
func TestTornRecord(t *testing.T) {
	r := newRig(t, 4096, 512)
	for generation := uint32(1); generation <= 4; generation++ {
		r.store.setHook(func(call string, _ int64) error {
			for i := 0; call == "flush" && i < 20; i++ {
				next, err := New(configOf(r.store.afterPowerCut(float64(i*i) / 400)))
				if err != nil {
					return err
				}
				s := next.registry.saved
				if g := s.generation; g+1 < generation || g > 0 && !maps.Equal(s.keys, crowd(g).keys) {
					return fmt.Errorf("while saving generation %d: %d keys of generation %d", generation, len(s.keys), g)
				}
			}
			return nil
		})
		r.target.registry.latest = crowd(generation)
		r.target.registry.changes++
		must(t, r.target.save())
	}
}

// TestRecordOfLastLeaderIsFlushed: what a new leader has listed survives its power loss.
func TestRecordOfLastLeaderIsFlushed(t *testing.T) {
	m := newStore(t, 4096, 512)
	m.put(0, append(encodeRecord(crowd(7), 2), make([]byte, 512)...))
	for range 2 {
		next, err := New(configOf(m))
		if err != nil || next.registry.saved.generation != 7 {
			t.Fatalf("generation 7 is gone: %v", err)
		}
		m = m.afterPowerCut(1)
	}
}

func TestDamagedRecord(t *testing.T) {
	r := newRig(t, 4096, 512)
	_, b := r.registered()
	b.do(reserveOut(actionPreempt, 2, 1), nil)
	for name, damage := range map[string]func(m *memStore, at int64){
		"flipped": func(m *memStore, at int64) { m.data[at+recordHeader] ^= 1 },
		"zeroed":  func(m *memStore, at int64) { clear(m.data[at:][:512]) },
		"unreadable": func(m *memStore, at int64) {
			m.setHook(func(call string, off int64) error {
				if call == "read" && off == at {
					return ErrMedium
				}
				return nil
			})
		},
	} {
		for slot := range int64(4) {
			m := r.store.afterPowerCut(1)
			damage(m, slot*slotSize)
			next, err := New(configOf(m))
			if err != nil || !maps.Equal(next.registry.saved.keys, map[string]uint64{"b,i,0x000000000000": 2}) {
				t.Errorf("slot %d %s: the fence is lost (%v)", slot, name, err)
			}
		}
	}
	flipped, unreadable := r.store.afterPowerCut(1), newStore(t, 4096, 512)
	for slot := range 4 {
		flipped.data[slot*slotSize+20] ^= 1
	}
	unreadable.setHook(func(string, int64) error { return ErrMedium })
	for _, m := range []*memStore{flipped, unreadable} {
		if _, err := New(configOf(m)); !errors.Is(err, errDamaged) {
			t.Errorf("with four damaged slots: %v", err)
		}
	}
}

// TestRegistrationLimit: as many ports as READ FULL STATUS can list fit a slot.
func TestRegistrationLimit(t *testing.T) {
	s := &state{keys: map[string]uint64{}}
	var err error
	for i := 0; err == nil; i++ {
		s, err = s.apply(request{port: fmt.Sprintf("%0*d,i,0x800000000000", maxName, i), actionKey: 1})
	}
	if n := len(encodeRecord(s, 1)); err != senseNoRoom || n > slotSize || len(s.keys) < 200 {
		t.Errorf("%d ports in %d bytes: %v", len(s.keys), n, err)
	}
}
