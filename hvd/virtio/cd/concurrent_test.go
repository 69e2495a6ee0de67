package cd

import (
	"testing"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// TestAbortFindsALateCommand: another CPU adds a command just after the device has emptied the
// request queue. Once its abort is answered, the command must not be carried out.
func TestAbortFindsALateCommand(t *testing.T) {
	g := newDriver(t, cdBlocks, 2*mib)
	var atFence func()
	bus := virtio.Bus{Mem: g.m, INTx: func(bool) {}, Fence: func() {
		if f := atFence; f != nil {
			atFence = nil
			f()
		}
	}}
	var err error
	g.d, err = New(g.cfg, virtio.Spec{}, bus, func(r blk.Request) { g.out = append(g.out, r) })
	g.must(err)
	g.start()
	atFence = func() {
		request, response := g.request(1, read10(0, 1))
		g.rings[requestQueue].Add([]virtio.Segment{request}, []virtio.Segment{response, {Addr: dataAt, Len: BlockSize}})
	}
	if r := g.manage(abortTask, 1); r != responseOK {
		t.Fatalf("abort: %d", r)
	}
	if used := g.rings[requestQueue].Used(); len(used) != 1 || g.result(1).response != responseAborted {
		t.Errorf("the abort was answered, and of the command %v", used)
	}
}
