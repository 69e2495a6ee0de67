package driver

import (
	"fmt"

	"github.com/duet-ft/duet/ftlink/pair"
)

// A switchover exchanges the roles of the two copies:
//
//	the live copy      the other one
//	Pause              Register
//	Yield              TakeOver, Reissue, GoLive
//
// Both guests keep their memory. The log then runs the other way on the same stream. When a switchover is given up, and what follows if
// the volume is lost meanwhile, is decided in ftlink/pair/switchover.go.

// pause lets the guest stand still.
func (d *Driver) pause(op uint64) {
	l := d.guest.live
	if l == nil || !d.change(paused, nil, l) {
		return
	}
	d.expectLog(true)
	loop := d.cfg.Loop
	if err := l.Pause(func(lsn uint64) { loop.tell(pair.Paused{Op: op, LSN: lsn}) }); err != nil {
		d.cfg.Say(err.Error()) // the protocol gives the switchover up then
	}
}

// expectLog says whether the peer's log may come already: the block makes the peer the primary, and this copy may learn it later.
func (d *Driver) expectLog(yes bool) {
	d.reports.wait(yes)
	if d.carrier != nil {
		d.carrier.expectLog(yes)
	}
}

// resume lets the guest go on here.
func (d *Driver) resume() {
	d.expectLog(false)
	l := d.guest.live
	if l == nil || !d.change(live, nil, l) {
		return
	}
	if err := l.Resume(); err != nil {
		d.broken(err)
	}
}

// yield makes the guest, which stands still, a replica of the other one.
func (d *Driver) yield(seed pair.Seed) {
	l, c := d.guest.live, d.carrier
	if l == nil || c == nil {
		return
	}
	f := &Follower{seed: seed, level: d.cfg.Level, stream: c.stream, reports: d.reports}
	r := l.Yield(f)
	f.replica = r
	d.wrote = false // nothing was under way, and nothing will be
	d.reports.wait(false)
	if !d.change(following, r, nil) {
		return
	}
	if err := c.follow(f); err != nil {
		d.broken(err)
		return
	}
	d.replay(r)
}

// takeOver makes the replica, which has executed all of the log, the one that leads. The rest of going live is as after a
// failover.
func (d *Driver) takeOver(seed pair.Seed) {
	c := d.carrier
	d.close()
	d.finish()
	l := d.guest.live
	if l == nil {
		return
	}
	t := &Transfer{seed: seed, leader: l, stream: c.stream, reports: d.reports, through: true}
	t.taken.Store(true)
	c.lead(t)
	err := d.guest.ended
	if err == nil {
		err = l.Lead(t.Log)
	}
	if err != nil {
		// Without a log this copy must not run, not even after a divergence, with which it could take over otherwise. So goLive
		// gets an error that rules it out, and the other copy takes the VM back.
		d.guest.ended = fmt.Errorf("it can't lead: %v", err)
		return
	}
	if d.stood != 0 {
		d.cfg.Event(pair.Event{
			At: d.now, Epoch: d.cfg.Machine.Block().Epoch, Kind: pair.AboutRole, From: pair.Primary, Role: pair.Primary,
			Reason: pair.ReasonPaused, Values: pair.ValuesOf("time", fmt.Sprintf("%d ms", (d.cfg.Now()-d.stood).Milliseconds())),
		}.Render())
	}
}

// Hear takes a message of the peer's that came over path p, and notes since when the peer's guest stands still for a switchover.
func (d *Driver) Hear(p pair.Path, m pair.Message) {
	switch {
	case m.Role != pair.Pausing && m.Role != pair.Yielding && m.Role != pair.Secondary:
		d.stood = 0
	case m.Role == pair.Pausing && d.stood == 0:
		d.stood = max(1, d.cfg.Now())
	}
	d.Step(pair.Received{Path: p, Msg: m})
}
