package vmproc

import (
	"context"
	"errors"
	"testing"

	"github.com/duet-ft/duet/hvd/vm"
)

func TestRoom(t *testing.T) {
	if err := errors.Join(room(1<<30, 1<<30), room(1<<30, 0)); err != nil {
		t.Error(err)
	}
	if err := room(64<<30, 3<<30); err == nil || err.Error() != "the VM has 65536 MiB of memory, and this host has 3072 MiB left; give it less, or stop another one" {
		t.Error(err)
	}
}

// TestRemembersPartner seeds a host of an earlier release, and the same host after its update. Lead has to know which of them follows.
func TestRemembersPartner(t *testing.T) {
	g := &guest{Engine: &vm.Engine{}, rim: &rim{}}
	ended, end := context.WithCancel(t.Context())
	end() // there is no machine to wait for
	for _, plain := range []bool{true, false} {
		if _ = g.settleDisks(ended, plain); g.plain.Load() != plain {
			t.Errorf("a partner for which plain is %t was forgotten", plain)
		}
	}
}
