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

// idle says that VM db has its process, and that nothing is done to its disks.
func idle(ctx context.Context, d *instance) bool {
	vm, err := d.vms.VM(ctx, "db")
	return err == nil && vm.Live && vm.DiskWork == nil
}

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
	h.eventually(t, "the VM's disk is ready", func() bool { return idle(ctx, d) })
	armed.Store(true)
	<-looks
	err = d.disks.WhileStopped(ctx, "db", func(ctx context.Context, _ *volume.Volume) error {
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

// writerFunc is a function as an io.Writer.
type writerFunc func(p []byte)

func (f writerFunc) Write(p []byte) (int, error) { f(p); return len(p), nil }

// TestExportEndsFree expects that a VM is free by the time a client has the last byte of its disk: a script's next command may start or delete the VM.
func TestExportEndsFree(t *testing.T) {
	h, ctx := newHost(t, goodConfig), deadline(t)
	v, def := h.format(t), definition("db", 64)
	def.Disks[0].SizeBytes = 3 << 20
	def, err := define.Create(ctx, v, def)
	if err != nil {
		t.Fatal(err)
	}
	d := h.startInstance(t)
	h.eventually(t, "the VM's disk is ready", func() bool { return idle(ctx, d) })
	left := def.Disks[0].SizeBytes
	err = d.disks.ExportDisk(ctx, "db", "root", func(int64) {}, writerFunc(func(p []byte) {
		left -= uint64(len(p))
		b, err := define.Block(ctx, v, def)
		if err != nil || define.Held(b) != (left > 0) || idle(ctx, d) != (left == 0) {
			t.Errorf("with %d bytes to come, the VM is %s (%v)", left, define.Describe(b), err)
		}
	}))
	if err != nil || left != 0 {
		t.Errorf("%d bytes are missing: %v", left, err)
	}
}
