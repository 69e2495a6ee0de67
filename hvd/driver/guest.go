package driver

import (
	"errors"

	"github.com/duet-ft/duet/ftlink/pair"
)

var errNoGuest = errors.New("there is no guest here that could go on")

// change takes the guest to another stage, and says whether that went well. A stage that may not follow the present one is a mistake in
// this package. This copy ends then, and the other host's goes on.
func (d *Driver) change(s stage, r Replica, l Live) bool {
	err := d.guest.to(s, r, l)
	if err != nil {
		d.broken(err)
		return false
	}
	d.publish()
	return true
}

// broken ends a copy that can't go on.
func (d *Driver) broken(err error) {
	d.cfg.Trouble(err)
	d.Step(pair.Faulted{Fault: pair.Crashed})
}

// boot loads the guest from its disk. That takes seconds, and heartbeats go on.
func (d *Driver) boot(epoch uint64) {
	if !d.change(booting, nil, nil) {
		return
	}
	d.attempt++
	loop, attempt := d.cfg.Loop, d.attempt
	d.cancel = d.cfg.Host.Boot(epoch, func(l Live, err error) {
		loop(func(d *Driver) { d.booted(attempt, l, err) })
	})
}

// booted takes the guest that an attempt to boot has made, or why there is none. The copy may have been halted meanwhile, and another
// attempt be under way.
func (d *Driver) booted(attempt uint64, l Live, err error) {
	if d.guest.stage != booting || attempt != d.attempt {
		if l != nil {
			l.Halt()
		}
		return
	}
	d.cancel()
	d.cancel = nil
	if err != nil {
		d.unbooted(err)
		return
	}
	d.cfg.Trouble(nil)
	d.wrote = true
	d.change(standing, nil, l)
	if d.shut { // it was stopped while it was loaded, and may run at the other host by now
		d.gate(pair.GateClosed)
	}
	d.run()
	if !d.shut {
		d.cfg.Network.Announce()
	}
	if seed := d.toSeed; seed != nil {
		d.startSeed(*seed)
	}
}

// unbooted tells the protocol why there is no guest.
func (d *Driver) unbooted(err error) {
	d.guest = guest{}
	d.publish()
	fault := pair.Crashed // a volume that can't be read, or a host that is out of something, may do better in a moment
	switch {
	case errors.Is(err, ErrOutdated):
		d.cfg.Say(err.Error())
		defer d.End()
	case errors.Is(err, ErrUnbootable):
		fault = pair.Unbootable
		fallthrough
	default:
		d.cfg.Trouble(NotBooted{err})
	}
	d.Step(pair.Faulted{Fault: fault})
}

// announce tells the network where the VM is, once it can answer.
func (d *Driver) announce() {
	if d.guest.live != nil {
		d.cfg.Network.Announce()
	}
}

// gate says when effects may leave. A guest that is still being loaded gets an open gate, unless the protocol has closed it by then.
func (d *Driver) gate(mode pair.GateMode) {
	d.mode, d.shut = mode, mode == pair.GateClosed
	l := d.guest.live
	if l == nil {
		return
	}
	lsn, err := l.Gate(mode)
	if err != nil {
		d.broken(err)
		return
	}
	d.gates++
	if mode != pair.GateAcked {
		return
	}
	s, ok := l.(Saver)
	if !ok {
		d.Step(pair.Gated{LSN: lsn})
		return
	}
	loop, gates := d.cfg.Loop, d.gates
	s.Saved(func() {
		loop(func(d *Driver) {
			if d.guest.live == l && d.gates == gates { // else the protocol has asked for something else since
				d.Step(pair.Gated{LSN: lsn})
			}
		})
	})
}

// seal has the replica take no more log, and cuts the stream. The protocol takes the link for down from here on, so it has to learn of
// the next stream.
func (d *Driver) seal() {
	d.close()
	d.cut()
}

// close ends the log that the replica follows. From here on it acknowledges nothing.
func (d *Driver) close() {
	if r := d.guest.replica; r != nil && d.guest.stage == following {
		d.carrier.follower().seal()
		r.Close()
		d.change(closed, r, nil)
	}
}

// finish waits until the replica has executed all of its log.
func (d *Driver) finish() {
	if r := d.guest.replica; r != nil && d.guest.stage == closed {
		l, err := r.Finish()
		if d.change(standing, nil, l) {
			d.guest.ended = err
		}
	}
}

// reissue submits the disk requests that the guest waits for.
func (d *Driver) reissue() {
	d.finish()
	if l := d.guest.live; l != nil {
		d.wrote = true
		d.publish() // before the volume sees any of it
		l.Reissue()
	}
}

// goLive lets the former replica run by itself, if it can.
func (d *Driver) goLive() {
	if d.guest.live == nil {
		d.broken(errNoGuest)
		return
	}
	if !mayGoLive(d.guest.ended) {
		d.cfg.Trouble(cantGoOn{d.guest.ended})
		d.Step(pair.Faulted{Fault: pair.Crashed})
		return
	}
	d.run()
}

// run lets the guest run by itself.
func (d *Driver) run() {
	l := d.guest.live
	if !d.change(live, nil, l) {
		return
	}
	loop := d.cfg.Loop
	l.Run(func(err error) {
		loop(func(d *Driver) {
			if d.guest.live == l {
				d.ended(ofLive(err))
			}
		})
	})
}

// ended tells the protocol why the guest has ended by itself.
func (d *Driver) ended(err error) {
	d.cfg.Trouble(err)
	d.Step(pair.Faulted{Fault: faultOf(err)})
}

// halt destroys the copy. If its guest may have writes under way, the process ends as well, and with it the session with the volume: so
// no late write lands once the VM runs elsewhere, or is started again.
func (d *Driver) halt() {
	if d.cancel != nil {
		d.cancel() // booted destroys a guest that comes all the same
		d.cancel = nil
	}
	d.expectLog(false)
	g := d.guest
	d.guest = guest{}
	d.over = d.over || d.wrote
	d.publish()
	switch {
	case g.live != nil:
		g.live.Halt()
	case g.replica != nil:
		g.replica.Halt()
	}
	d.lease(pair.Forever)
}

// Lost tells the protocol that the block gives the VM to another host, and that this copy has no session with the volume any
// more.
func (d *Driver) Lost(b pair.Block) {
	d.Step(pair.ArbiterDone{Answer: pair.Current, Block: b})
	d.Step(pair.Faulted{Fault: pair.Crashed}) // whatever the protocol makes of the block
	d.End()                                   // also one that has given the VM away since: the next process logs in anew
}

// WentBack ends a copy whose volume lacks writes that it had acknowledged, whatever its role.
func (d *Driver) WentBack() {
	d.Step(pair.Faulted{Fault: pair.WentBack})
	d.End()
}

// Meet gives a copy whose guest runs alone another peer. The caller then ends the link to the former peer, and makes one to the new peer
// with NewLink.
func (d *Driver) Meet(peer pair.HostID) error { return d.cfg.Machine.Replace(peer) }

// Booting says that the guest is loaded from its disk at this moment.
func (d *Driver) Booting() bool { return d.guest.stage == booting }
