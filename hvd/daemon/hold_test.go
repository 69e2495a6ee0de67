package daemon

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/volume"
)

// TestKeepsOwnHold has a user's change of a VM begin just as the daemon looks for holds that a crash has left. The daemon must not free the VM under
// that change: a host could start the VM while its disks are written.
func TestKeepsOwnHold(t *testing.T) {
	h, ctx := newHost(t, goodConfig), deadline(t)
	v := h.format(t)
	def, err := define.Create(ctx, v, definition("db", 64))
	if err != nil {
		t.Fatal(err)
	}
	var armed atomic.Bool
	looks, begun := make(chan struct{}), make(chan struct{})
	h.fault = func(op volume.Op, lba uint64, _ int) volume.Fault {
		if op == volume.OpRead && lba == v.ArbiterLBA(def.Slot) && armed.CompareAndSwap(true, false) {
			close(looks)
			<-begun
		}
		return volume.Fault{}
	}
	d := h.startInstance(t)
	goOn := sync.OnceFunc(func() { close(begun) })
	defer goOn()
	h.eventually(t, "the VM's disk is ready", func() bool {
		vm, err := d.VM(ctx, "db")
		return err == nil && vm.Live && vm.DiskWork == nil
	})
	armed.Store(true)
	<-looks
	err = d.WhileStopped(ctx, "db", func(ctx context.Context, _ *volume.Volume) error {
		goOn()
		ended := d.volume.Changed(ctx) // waits for the end of the daemon's look
		b, err := define.Block(ctx, v, def)
		if !define.Held(b) {
			t.Errorf("in the middle of its change the VM is %s", define.Describe(b))
		}
		return errors.Join(ended, err)
	})
	if err != nil {
		t.Error(err)
	}
}
