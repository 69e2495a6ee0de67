package warden

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/usage"
)

// handleProcess serves what the process needs of this host: the files in the VM's directory, and what the kernel knows.
func (w *Warden) handleProcess() {
	handle(w, callUsage, w.usage)
	handle(w, callRecord, func(_ context.Context, r api.GuestRecord) (none, error) {
		return none{}, vmsock.SaveRecord(w.cfg.RunDir, r)
	})
	handleSocket(w, callListen, func(context.Context, none) (descriptors, error) { return w.listen(vmsock.APIName) })
	handleSocket(w, callVsock, func(ctx context.Context, _ none) (descriptors, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(w.cfg.RunDir, vmsock.VsockName))
		if err != nil {
			return nil, err
		}
		return handOver(c.(*net.UnixConn))
	})
	handle(w, callStayAwake, w.stayAwake)
	handle(w, callPlace, w.place)
	handle(w, callKnock, w.knock)
	handleSocket(w, callCounter, w.counter)
}

// listen makes a socket in the VM's directory, in place of one that is there. The process can't write there, so it can't lead the daemon elsewhere.
func (w *Warden) listen(name string) (descriptors, error) {
	if err := os.MkdirAll(w.cfg.RunDir, 0o700); err != nil {
		return nil, err
	}
	path := filepath.Join(w.cfg.RunDir, name)
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	return handOver(l)
}

func (w *Warden) usage(context.Context, none) (u Usage, _ error) {
	u.Usage = usage.WithChild(w.cfg.Inmate.PID)
	u.FreeBytes, _ = usage.OfHost()
	u.FramesDropped = w.network.dropped.Load()
	return u, nil
}

// knock connects to a guest's TCP port, and sends nothing.
func (w *Warden) knock(ctx context.Context, at netip.AddrPort) (none, error) {
	if w.cfg.Knock != nil {
		return none{}, w.cfg.Knock(ctx, at)
	}
	a := at.Addr().Unmap().WithZone("")
	if r := w.network.rules.Load(); r == nil || !a.IsGlobalUnicast() || slices.Contains(r.Hosts, a) || slices.Contains(r.Storage, a) {
		return none{}, fmt.Errorf("%v is no guest's address", a)
	}
	conn, err := (&net.Dialer{Timeout: time.Minute}).DialContext(ctx, "tcp", netip.AddrPortFrom(a, at.Port()).String())
	if err != nil {
		return none{}, err
	}
	return none{}, conn.Close()
}

// counter opens a counter for one of the process' threads. It counts only while that thread runs a guest, and takes no samples.
func (w *Warden) counter(_ context.Context, c counter) (descriptors, error) {
	thread := c.Thread
	if outside := w.cfg.Inmate.Thread; outside != nil {
		var err error
		if thread, err = outside(c.Thread); err != nil {
			return nil, fmt.Errorf("a counter for thread %d: %w (%w)", c.Thread, ErrRefused, err)
		}
	}
	fd, err := kvm.OpenEvent(c.Config, thread)
	if err != nil {
		return nil, err
	}
	return descriptors{fd}, nil
}
