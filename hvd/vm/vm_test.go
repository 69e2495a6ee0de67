package vm

import (
	"errors"
	"testing"

	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

// TestDoEnded asks for something to be done while the loop ends, and behind that.
func TestDoEnded(t *testing.T) {
	for range 100 { // which of several channels is looked at first is random
		e := bare(&engine{do: make(chan func(), 1), over: make(chan struct{})})
		go func() {
			(<-e.do)()
			close(e.over)
		}()
		ran := 0
		count := func(*machine.Machine) error {
			ran++
			return nil
		}
		if err := e.Do(t.Context(), count); err != nil || ran != 1 {
			t.Fatalf("the last thing ran %d times, %v", ran, err)
		}
		<-e.over
		for range 3 {
			if err := e.Do(t.Context(), count); !errors.Is(err, ErrEnded) || ran != 1 {
				t.Fatalf("behind the end: ran %d times, %v", ran, err)
			}
		}
	}
}

// TestPausedWithoutLog: a guest that is switched off while it stands still for a switchover has no log any more that could be cut.
func TestPausedWithoutLog(t *testing.T) {
	e := bare(&engine{paused: &paused{
		idle: func() bool { return true },
		done: func(uint64) { t.Error("its log is said to have ended") },
	}})
	if err := e.bell.open(); err != nil {
		t.Fatal(err)
	}
	defer e.bell.close()
	if err := e.standStill(); err != nil {
		t.Error(err)
	}
}

// TestLastPages are sent as they were when the guest stood still.
func TestLastPages(t *testing.T) {
	m, err := mem.New(128 * mem.PageSize)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	changed := []int{3, 4, 64, 127}
	for _, p := range changed {
		m.Page(p)[mem.PageSize-1] = byte(p)
	}
	var l last
	l.copyPages(m, []uint64{1<<3 | 1<<4, 1 | 1<<63})
	clear(m.Bytes())
	for _, p := range changed {
		if got := l.page(p); len(got) != mem.PageSize || got[mem.PageSize-1] != byte(p) {
			t.Errorf("page %d ends with %v", p, got[len(got)-1])
		}
	}
}
