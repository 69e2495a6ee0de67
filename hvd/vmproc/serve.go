package vmproc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/vm"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
	"github.com/duet-ft/duet/hvd/volume"
)

// serve answers the daemon on api.sock. Closing the server ends it.
func (p *Process) serve(ctx context.Context) (*http.Server, error) {
	l, err := p.warden.Listen()
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/vm", func(w http.ResponseWriter, _ *http.Request) { api.WriteJSON(w, p.status()) })
	mux.HandleFunc("GET /v1/vm/events", func(w http.ResponseWriter, _ *http.Request) { api.WriteJSON(w, p.news.list()) })
	mux.HandleFunc("GET /v1/vm/proof", p.serveProof)
	mux.HandleFunc("GET /v1/vm/console", p.serveConsole)
	mux.HandleFunc("GET /v1/vm/recording", p.serveRecording)
	mux.HandleFunc("GET /v1/vm/stream", p.serveStream)
	mux.HandleFunc("POST /v1/vm/stream/pause", p.servePause)
	for name := range commands {
		mux.HandleFunc("POST /v1/vm/"+name, p.serveCommand(name))
	}
	mux.HandleFunc("POST /v1/vm/peer", p.servePeer)
	mux.HandleFunc("POST /v1/vm/brief", p.serveBrief)
	mux.HandleFunc("GET /v1/vm/queue", p.serveQueue)
	mux.HandleFunc("POST /v1/vm/admit/{ticket}", p.serveAdmit)
	mux.HandleFunc("POST /v1/vm/renew", p.serveRenew)
	mux.HandleFunc("POST /v1/vm/cd", p.serveCD)
	mux.HandleFunc("POST /v1/vm/shutdown", p.serveShutdown)
	s := &http.Server{
		Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second, MaxHeaderBytes: 16 << 10,
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	go func() {
		if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			p.complain(err)
		}
	}()
	return s, nil
}

func refuse(w http.ResponseWriter, status int, reason api.Reason, why string) {
	api.WriteError(w, api.Refusef(status, reason, "%s", why))
}

// here is the guest that runs on this host; without one it is nil, and w has the
// answer.
func (p *Process) here(w http.ResponseWriter) *guest {
	g := p.guest()
	if g == nil || !g.rim.live.Load() {
		refuse(w, http.StatusConflict, pair.ReasonRunsElsewhere, fmt.Sprintf("VM %q doesn't run on this host", p.def.Name))
		return nil
	}
	return g
}

func (p *Process) serveConsole(w http.ResponseWriter, _ *http.Request) {
	g := p.here(w)
	if g == nil {
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write(g.rim.console.Tail())
}

func (p *Process) serveShutdown(w http.ResponseWriter, _ *http.Request) {
	g := p.here(w)
	if g == nil {
		return
	}
	if role := p.copy.Get().Role; role == pair.Pausing || role == pair.Yielding { // the other copy would know nothing of it
		refuse(w, http.StatusServiceUnavailable, pair.ReasonSwitchoverUnderWay, fmt.Sprintf("VM %q changes hosts at this moment; try again", p.def.Name))
		return
	}
	if !g.Input(event.Entry{Kind: event.Power}) {
		refuse(w, http.StatusServiceUnavailable, api.ReasonUnavailable, fmt.Sprintf("VM %q takes no input at the moment; try again", p.def.Name))
		return
	}
	p.care.press()
	g.rim.agents.ShutDownAfter(buttonFirst)
	api.WriteJSON(w, p.status())
}

// resting says that devices serve the guest no more; empty if all do.
func resting(faults []string) string {
	if len(faults) == 0 {
		return ""
	}
	return "the guest's driver broke a rule, and the device rests until the guest resets it: " + strings.Join(faults, "; ")
}

// owner is whose the VM is, as the block says to the host with that number.
func owner(b pair.Block, self pair.HostID) string {
	switch {
	case b.Epoch == 0:
		return ""
	case b.Off():
		return api.OwnerNobody
	case b.Owner == self:
		return api.OwnerThis
	}
	return api.OwnerOther
}

// describeUsage adds what this process and its warden use, and what the warden counts.
func (p *Process) describeUsage(s *api.VM) {
	p.measuring.Lock()
	defer p.measuring.Unlock()
	if u, err := p.warden.Usage(); err == nil {
		u.Goroutines += runtime.NumGoroutine()
		s.Usage, s.Counters.FramesDropped = &u.Usage, u.FramesDropped
	}
}

// status is this copy as of now.
func (p *Process) status() api.VM {
	now := p.copy.Get()
	s := api.VM{
		Name: p.def.Name, Role: now.Role.String(), Live: now.Role.Live(), Protected: now.Protected, Epoch: now.Block.Epoch,
		Output: cmp.Or(p.def.Output, volume.OutputVerified), Owner: owner(now.Block, p.self()),
	}
	p.describeUsage(&s)
	p.news.mu.Lock()
	s.Error, s.ErrorReason, s.Seed, s.Failover = p.news.trouble, p.news.reason, p.news.seed, p.news.failover
	s.Counters.Divergences = p.news.diverged
	p.news.mu.Unlock()
	if s.Here() == api.HereGuest && p.volumeLost.Load() {
		s.Error, s.ErrorReason = "its host can't reach the volume, so its disks wait", pair.ReasonVolumeLost
	}
	if s.Live && !p.leased() {
		s.Error, s.ErrorReason = "its host can't write to the volume and the other host doesn't hear it, so it sends nothing", pair.ReasonLeaseEnded
	}
	s.Parked = now.Role == pair.Standby && now.Block.Parked()
	s.Heir = s.Owner == api.OwnerOther && now.Block.Heir(p.self())
	s.CopyPending, s.Orphaned = now.Pending, now.Orphaned
	s.OwnerLives = s.Heir && now.OwnerLives
	t := p.peer.Load()
	if c := t.conn.Load(); c != nil {
		if via := c.Path(); via != 0 {
			s.Path = via.String()
		}
		s.LinkMS, s.EchoMS = ms(c.RoundTrip()), ms(t.link.EchoTime())
	}
	if a := p.address.Load(); a != nil && s.Live {
		s.Address = a.String()
	}
	s.CopyQueued = now.Role == pair.Alone && p.queue.get().Phase == upkeep.Waits
	g := p.guest()
	p.describeCare(&s, g)
	if g == nil {
		s.Booting = s.Live || now.Role == pair.Starting || now.Role == pair.Fencing
		return s
	}
	if now.Role == pair.Seeding {
		g.sent.describe(&s)
	}
	g.describe(&s)
	return s
}

// describe adds how the guest is, and what it does.
func (g *guest) describe(s *api.VM) {
	s.Booted = g.booted
	g.describeAgent(s)
	if k, _ := g.Kernel(); k.Count > 1 {
		s.Booted += fmt.Sprintf("; the guest has started %d kernels since", k.Count)
	}
	s.ChangesCD = g.drive() >= 0
	if s.Offloads = g.made.Board.Offloads; g.smp != nil {
		g.describeCheckpoints(s)
	} else {
		s.Accessed, s.Locator, s.LocatorWhy = g.accessedNow().String(), g.locator(), g.p.why
		s.MemoryCycleSeconds = int(g.m.SweepCycle().Seconds())
	}
	x := &g.Stats
	s.Error = cmp.Or(s.Error, resting(x.Faults()))
	s.Position, s.ClockNS = x.Position.Load(), x.Clock.Load()
	s.LSN, s.Verified = x.LSN.Load(), x.Verified.Load()
	s.LagMS = ms(g.Lag())
	median, p99 := x.Delays()
	added := x.Way.Added(time.Now())
	s.Counters = api.Counters{
		Exits: x.Exits.Load(), Ticks: x.Ticks.Load(), Inputs: x.Inputs.Load(),
		Resyncs: x.Resyncs.Load(), ResyncBytes: x.ResyncBytes.Load(), LogBytes: x.LogBytes.Load(),
		AtExit: x.AtExit.Load(), AtTrap: x.AtTrap.Load(), AtPoint: x.AtPoint.Load(), Points: x.Points.Load(), AtResync: x.AtResync.Load(), Traps: strings.Join(vm.TrapNames(x.Traps.Load()), ","),
		Throttled: x.Throttled.Load(), Divergences: x.Divergences.Load() + s.Counters.Divergences,
		DiskReads: g.rim.disks.Reads.Load(), DiskWrites: g.rim.disks.Writes.Load(),
		LoggedReads: x.Reads.Load(), ReadLogBytes: x.ReadLogBytes.Load(),
		ReadRefs: x.ReadRefs.Load(), RefLogBytes: x.RefLogBytes.Load(), RefsAsked: g.given.Load(),
		FramesIn: g.rim.framesIn.Load(), FramesOut: g.rim.framesOut.Load(),
		Promises: x.Promises.Load(), Recalls: x.Recalls.Load(),
		LargeFramesIn: x.LargeFrames.Load(), LargeFramesOut: g.rim.largeOut.Load(),
		FramesLost: x.FramesLost.Load(), FramesDropped: s.Counters.FramesDropped, GuestThreadMS: ms(x.ThreadTime()),
		DiskReadBytes: x.DiskRead.Load(), DiskWriteBytes: x.DiskWritten.Load(),
		NetInBytes: x.NetIn.Load(), NetOutBytes: x.NetOut.Load(),
		DelayMedianMS: ms(median), DelayP99MS: ms(p99),
		Added: api.AddedDelay{
			Samples: added.Samples, MedianMS: ms(added.Median), P99MS: ms(added.P99), LogMS: ms(added.Log),
			VolumeMedianMS: ms(added.VolumeMedian), VolumeP99MS: ms(added.VolumeP99),
		},
		Way: api.Way{
			GuestMS: ms(x.Way.Guest.Median()), LogMS: ms(x.Way.Log.Median()), AwayMS: ms(x.Way.Away.Median()),
			VolumeMS: ms(x.Way.Volume.Median()), OutMS: ms(x.Way.Out.Median()), ExecutedMS: ms(x.Way.Executed.Median()),
		},
	}
}
