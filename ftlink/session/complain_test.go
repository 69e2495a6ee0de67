package session

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// troubleCounter counts how often each line is reported.
type troubleCounter struct {
	Handler
	lines map[string]int
}

func (c troubleCounter) Trouble(err error) { c.lines[err.Error()]++ }

func complainingLink() (*Link, map[string]int) {
	lines := map[string]int{}
	return &Link{cfg: Config{Handler: troubleCounter{lines: lines}}, complaints: newComplaints()}, lines
}

// On a host without its direct NIC, the listener, the path and the beacons complain in turn.
func TestAlternatingTroublesComeOnceIn30Seconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, lines := complainingLink()
		troubles := []string{"listen for the peer", "direct path", "no sign"}
		for range 90 {
			for _, text := range troubles {
				l.complain(errors.New(text))
			}
			time.Sleep(time.Second)
		}
		for _, text := range troubles {
			if lines[text] != 3 {
				t.Errorf("%q was reported %d times in 90 s, want 3", text, lines[text])
			}
		}
	})
}

// A line about a refused connection has its port, so a port scan makes no two lines alike.
func TestDistinctTroublesTakeBoundedMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, lines := complainingLink()
		for port := range 30_000 {
			l.complain(fmt.Errorf("refused port %d", port))
			time.Sleep(10 * time.Millisecond)
		}
		if len(lines) < 1500 || len(lines) > 1510 {
			t.Errorf("%d lines were reported in 300 s, want 5 a second after a burst of 10", len(lines))
		}
		if kept := len(l.complaints.recent); kept > 160 {
			t.Errorf("%d lines are remembered, more than can be reported in 30 s", kept)
		}
	})
}
