package warden

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmsock"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/tap"
	"github.com/duet-ft/duet/hvd/tap/filter"
	"github.com/duet-ft/duet/hvd/volume"
)

// frameBuffer is how many bytes of frames wait between the process and the warden at most, in each direction.
const frameBuffer = 1 << 20

// network is the VM's tap, while its guest is live here or may go live.
type network struct {
	rules    atomic.Pointer[filter.Rules]
	learning sync.Mutex

	mu     sync.Mutex
	inside *net.UnixConn // to the process; nil: no tap is on
	pumps  sync.WaitGroup
	spare  *tap.Tap // one that is off, or nil
	guests int      // calls of keepTap that are under way
}

// close removes the tap, once the frames have left that the process has sent.
func (n *network) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closeLocked()
}

func (n *network) closeLocked() {
	if n.inside != nil {
		_ = n.inside.CloseRead() // it fails if the pumps have ended
		n.pumps.Wait()
		n.inside = nil
	}
}

// keepTap has a tap ready until ctx ends, whenever none is on. A failover then needn't wait until one is made.
func (w *Warden) keepTap(ctx context.Context, _ none) (none, error) {
	w.changeNetwork(func(n *network) { n.guests++ })
	<-ctx.Done()
	w.changeNetwork(func(n *network) { n.guests-- })
	return none{}, nil
}

// changeNetwork calls change under the lock, and then makes or removes the spare tap.
func (w *Warden) changeNetwork(change func(*network)) {
	n := &w.network
	n.mu.Lock()
	defer n.mu.Unlock()
	change(n)
	switch wanted := n.guests > 0 && n.inside == nil; {
	case wanted && n.spare == nil:
		// openTap tries both again, and says why they fail.
		if n.spare, _ = tap.Prepare(w.tapName(), hostcfg.Bridge); n.spare != nil {
			_ = n.spare.Carry(w.largestMTU()) // a bridge takes the MTU of its smallest port
		}
	case !wanted && n.spare != nil:
		n.spare.Close()
		n.spare = nil
	}
}

func (w *Warden) tapName() string { return fmt.Sprintf("duet%d", w.share.Definition.Slot) }

func (w *Warden) largestMTU() int {
	return slices.MaxFunc(w.share.Definition.NICs(), func(a, b volume.NICDef) int { return cmp.Compare(a.MTU, b.MTU) }).MTU
}

// takeTap returns a tap that is on: the spare one, if it works. The network's lock is held.
func (w *Warden) takeTap() (*tap.Tap, error) {
	if t := w.network.spare; t != nil {
		if w.network.spare = nil; t.On() == nil {
			return t, nil
		}
		t.Close()
	}
	return tap.Open(w.tapName(), hostcfg.Bridge)
}

// goLive opens all that a live guest has on this host. A guest runs without each of them.
func (w *Warden) goLive(context.Context, none) (a liveAnswer, files descriptors, _ error) {
	for part, open := range [parts]func() (descriptors, error){
		partFrames:  func() (d descriptors, err error) { d, a.Small, err = w.openTap(); return d, err },
		partVsock:   func() (descriptors, error) { return w.listen(vmsock.VsockName) },
		partConsole: func() (descriptors, error) { return w.listen(vmsock.ConsoleName) },
		partScreen: func() (descriptors, error) {
			if w.share.Definition.Boot != volume.BootFirmware {
				return nil, fmt.Errorf("VM %s has no screen", w.cfg.Name)
			}
			return w.listen(vmsock.ScreenName)
		},
	} {
		d, err := open()
		if files = append(files, d...); err != nil {
			a.Lacks[part] = err.Error()
		}
	}
	return a, files, nil
}

// openTap puts the VM on the host's bridge, and returns the socket for its frames. small says why large packets are lost.
func (w *Warden) openTap() (_ descriptors, small string, err error) {
	n := &w.network
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closeLocked() // it is the same device
	if n.rules.Load() == nil {
		w.learnNetwork()
	}
	t, err := w.takeTap()
	if err != nil {
		return nil, "", err
	}
	inside, other, err := socketPair(unix.SOCK_SEQPACKET, frameBuffer)
	if err != nil {
		t.Close()
		return nil, "", err
	}
	if err := t.Carry(w.largestMTU()); err != nil {
		small = err.Error()
	}
	n.inside = inside
	n.pumps.Go(func() {
		w.send(t, inside)
		go w.changeNetwork(func(n *network) { // closeLocked may have the lock, and wait for this pump
			if n.inside == inside {
				n.closeLocked()
			}
		})
	})
	n.pumps.Go(func() { receive(inside, t) })
	return other, small, nil
}

// send puts the frames on the network that the filter lets pass, until the process has closed its socket. Then it closes both ends.
func (w *Warden) send(t *tap.Tap, inside *net.UnixConn) {
	defer inside.Close()
	defer t.Close()
	for buf := make([]byte, tap.MaxFrame); ; {
		n, err := inside.Read(buf)
		if err != nil {
			return
		}
		if v := w.network.rules.Load().Judge(buf[:n]); v.Kind != filter.Passes {
			if w.told.due(int(v.Kind)) {
				w.tell(api.EventGuest, api.ReasonFrameDropped, "sent a frame that was dropped: "+v.String())
			}
		} else if err := t.Write(buf[:n]); err != nil && w.told.due(int(filter.Passes)) {
			w.say(err.Error())
		}
	}
}

// receive gives the process what comes from the network. While the process takes nothing, the tap's queue overflows.
func receive(inside *net.UnixConn, t *tap.Tap) {
	for buf := make([]byte, tap.MaxFrame); ; {
		n, err := t.Read(buf)
		if err != nil {
			return
		}
		if _, err := inside.Write(buf[:n]); err != nil {
			return
		}
	}
}
