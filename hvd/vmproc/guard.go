package vmproc

import (
	"fmt"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// guardVolume ends this process if its volume goes back in time; see hvd/internal/stamp.
func (p *Process) guardVolume() {
	g := &stamp.Guard{
		Memory: stamp.NewMemory(p.remembered), Store: stamp.StoreOf(p.session, p.share, p.disks),
		Host: p.self(), Run: p.incarnation, Replica: p.replica, Now: time.Now, Stamping: new(sync.Mutex),
	}
	g.WentBack = func() {
		// The daemon must have this line before the process ends, or it would start the next one.
		fmt.Fprintln(os.Stderr, vmsock.LacksLine(*g.Lacks()))
		go func() { // the caller may be a login, for which Close waits
			p.session.Close()
			p.call((*driver.Driver).WentBack)
		}()
	}
	p.guard.Store(g)
	go func() {
		for tick := time.Tick(stamp.Every); ; {
			select {
			case <-p.life.Done():
				return
			case <-tick:
				_ = g.Tick(iscsi.Urgent(p.life)) // the protocol reports a volume that doesn't answer
			}
		}
	}()
}

func (p *Process) replica() stamp.Replica {
	now := p.copy.Get()
	r := stamp.Replica{Role: now.Role, Epoch: now.Durable, Seed: now.Seed}
	if g, ok := now.Guest.(*guest); ok {
		r.Progress, r.Samples = g.rim.disks.Progress(), g.rim.disks.Samples
	}
	return r
}

func (p *Process) serveProof(w http.ResponseWriter, _ *http.Request) {
	api.WriteJSON(w, p.guard.Load().Proof())
}
