package vmproc

import (
	"errors"
	"testing"
)

func TestRoom(t *testing.T) {
	if err := errors.Join(room(1<<30, 1<<30), room(1<<30, 0)); err != nil {
		t.Error(err)
	}
	if err := room(64<<30, 3<<30); err == nil || err.Error() != "the VM has 65536 MiB of memory, and this host has 3072 MiB left; give it less, or stop another one" {
		t.Error(err)
	}
}
