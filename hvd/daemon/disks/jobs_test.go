package disks

import (
	"errors"
	"fmt"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/volume"
)

// TestManyWays has a partner name VMs without end.
func TestManyWays(t *testing.T) {
	s, refused := newTable(), 0
	for i := range 10 * volume.MaxVMs {
		if s.GiveWay(fmt.Sprint(i)) != nil {
			refused++
		}
	}
	if len(s.ways) > volume.MaxVMs || refused == 0 {
		t.Errorf("%d VMs are kept, %d refused", len(s.ways), refused)
	}
}

// TestNoZeroingAfterGiveWay has the partner ask for a VM just before this host begins to zero its disk. The partner tries only once more.
func TestNoZeroingAfterGiveWay(t *testing.T) {
	s := newTable()
	if err := s.GiveWay("db"); err != nil {
		t.Fatal(err)
	}
	if err := s.enter("db", &job{what: zeroing}); !errors.Is(err, define.ErrHeld) {
		t.Fatalf("zeroing: %v, want %v", err, define.ErrHeld)
	}
	if err := errors.Join(s.enter("web", &job{what: zeroing}), s.enter("db", &job{what: importing})); err != nil {
		t.Errorf("zeroing of another VM, and a job of a user: %v", err)
	}
}
