package board

import (
	"bytes"
	"testing"
)

// binaryState returns a board's binary state, and fails unless that stands for its JSON state.
func binaryState(t testing.TB, b *Board) []byte {
	t.Helper()
	state, err := b.AppendBinaryState(nil)
	if err != nil {
		t.Fatal(err)
	}
	want, _ := b.State() // it fails where AppendBinaryState does
	if got, err := b.document(state); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("the binary state is another one: %v\n%s\n%s", err, got, want)
	}
	return state
}

func TestLayoutNamesTheDevices(t *testing.T) {
	plain, _ := newBoard(t)
	same, _ := newBoard(t)
	pc, _ := newPC(t, nil)
	if plain.Layout() != same.Layout() || plain.Layout() == pc.Layout() {
		t.Errorf("layouts %s, %s and %s", plain.Layout(), same.Layout(), pc.Layout())
	}
	if state := binaryState(t, pc); plain.Restore(state) == nil || pc.Restore(state[:len(state)-1]) == nil {
		t.Error("the state of another board is taken, or a part of one")
	}
}

// FuzzBinaryState restores damaged states. One that is accepted must not make a later call panic.
func FuzzBinaryState(f *testing.F) {
	document, memory := usedState(f)
	b, m := newBoard(f)
	copy(m.Bytes(), memory)
	if err := b.Restore(document); err != nil {
		f.Fatal(err)
	}
	state := binaryState(f, b)
	for at := 0; at < len(state); at += 23 {
		f.Add(uint16(at), []byte{0xff, byte(at)})
	}
	f.Fuzz(func(t *testing.T, at uint16, damage []byte) {
		b, m := newBoard(t)
		copy(m.Bytes(), memory)
		damaged := bytes.Clone(state)
		if copy(damaged[int(at)%len(state):], damage); b.Restore(damaged) == nil {
			for s := script(damage); len(s) > 0; b.TakeEffects() {
				s.step(b, m)
			}
			b.Advance(^uint64(0))
		}
	})
}
