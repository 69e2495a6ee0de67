package target

import (
	"bytes"
	"io"
	"testing"
)

func (m *memStore) WriteDurably(off int64, data []byte, _ io.Closer, over func()) error {
	defer over()
	return m.do("write", off, len(data), MaxTransfer, func() {
		copy(m.data[off:], data)
		for at := off; at < off+int64(len(data)); at += 512 {
			delete(m.undo, at)
		}
	})
}

func durableWrite(lba uint64, data []byte) command {
	return command{cdb: cdb16(0x8a, flagFUA, lba, len(data)/512), out: data}
}

func TestWriteWithFUAIsOneCall(t *testing.T) {
	r := newRig(t, 1<<20, 512)
	c, data := r.login("a"), random(512)
	confirms := r.store.count("confirm")
	c.do(durableWrite(0, data), nil)
	if got := [3]int{r.store.count("write"), r.store.count("flush"), r.store.count("confirm") - confirms}; got != [3]int{1, 0, 0} {
		t.Errorf("writes, flushes and confirmations: %v", got)
	}
	if !bytes.Equal(r.store.afterPowerCut(1).unit(0, 512), data) {
		t.Error("it isn't durable")
	}
}

// earlyStore returns from a durable write before that is over.
type earlyStore struct {
	*memStore
	over chan func()
}

func (e earlyStore) WriteDurably(off int64, data []byte, conn io.Closer, over func()) error {
	return e.memStore.WriteDurably(off, data, conn, func() { e.over <- over })
}

func TestOrderedCommandWaitsAfterEarlyAnswer(t *testing.T) {
	store := earlyStore{newStore(t, 1<<20, 512), make(chan func(), 1)}
	cfg := configOf(store.memStore)
	cfg.Store = store
	target, err := New(cfg)
	must(t, err)
	t.Cleanup(target.Close)
	r := &rig{t: t, store: store.memStore, target: target}
	a, b := r.login("a"), r.login("b")
	a.do(durableWrite(0, random(512)), nil)
	b.start(barrier)
	b.ping()
	r.until(func(target *Target) bool {
		if len(target.set.waiting) != 1 {
			t.Error("it doesn't wait for the write")
		}
		return true
	})
	(<-store.over)()
	b.expect(nil)
}
