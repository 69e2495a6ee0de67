package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
)

// failover kills the primary's host at its random moment, and checks what the clients and the guest have to say.
func (s *scenario) failover(ctx context.Context, number int) error {
	victim, survivor := s.primary, s.pair.Peer(s.primary)
	after := killTimes(s.opt.seed)[number]
	var err error
	if number == 0 {
		err = s.measureLoad(ctx, after)
	} else {
		err = s.sleep(ctx, "a random moment", after)
	}
	if err != nil {
		return err
	}
	s.tally.look(ctx, s.pair) // the victim's counters end with it
	vm, err := s.pair.VM(ctx, victim)
	if err != nil {
		return err
	}
	if !vm.Protected { // it would be the death of the guest, as without a pair
		s.out.secondaryDropped()
		if _, err := s.lockstep(ctx); err != nil {
			return err
		}
	}
	if _, err := s.mirrored(ctx); err != nil {
		return err
	}
	s.load.Window()
	if err := s.pair.Kill(victim); err != nil {
		return err
	}
	s.tally.killed(victim)
	s.out.killed(victim)
	s.out.detail("SIGKILL to its QEMU after %.3f s of load", after.Seconds())
	s.await("the failover", s.pair.Status)
	live, err := s.pair.WaitLive(ctx)
	if err != nil {
		return err
	}
	s.primary = live
	err = s.answered(ctx)
	w := s.load.Window()
	s.result.OutageMS = append(s.result.OutageMS, ms(w.Gap))
	liveMS := s.tellFailover(ctx, survivor)
	if err == nil {
		s.out.answered(ms(w.Gap), liveMS)
		err = s.sameBoot(ctx) // first, since it asks both hosts, and one that boots is silent
	}
	if err == nil {
		err = errors.Join(s.powerOn(ctx, victim), s.sleep(ctx, "more writes", settleFor))
	}
	if err != nil {
		s.check(ctx) // what is lost, if it can still be told
		return err
	}
	s.result.Failovers++
	return s.check(ctx)
}

// tellFailover notes how the survivor went live, and returns how long that took; 0 if unknown.
func (s *scenario) tellFailover(ctx context.Context, survivor string) (liveMS float64) {
	vm, err := s.pair.VM(ctx, survivor)
	f := vm.Failover
	s.out.tookOver(survivor, s.pair.Peer(survivor), f)
	if f == nil {
		s.out.detail("%s", pairlab.Describe(vm, err))
		return 0
	}
	s.result.DetectionMS = append(s.result.DetectionMS, f.DetectionMS)
	s.result.ClaimMS = append(s.result.ClaimMS, f.ClaimMS)
	s.result.LiveMS = append(s.result.LiveMS, f.LiveMS)
	return f.LiveMS
}

// check reads everything back.
func (s *scenario) check(ctx context.Context) error {
	l := s.load
	s.await("the clients to read back their writes", func() string { return fmt.Sprint(l.ReadBack(), " values so far") })
	r, err := l.Check(ctx)
	s.note(r)
	if err != nil {
		return err
	}
	s.out.readBack(r)
	return nil
}

// sameBoot asks the agent whether the guest is still the same.
func (s *scenario) sameBoot(ctx context.Context) error {
	// On a slow computer the clients leave a protected guest's agent no time for minutes.
	wake := s.load.Rest(time.Hour)
	s.await("the VM's agent to tell its uptime", s.guestProgress)
	info, err := s.pair.SameGuest(ctx, s.info)
	wake()
	if s.result.SameBoot = err == nil; err != nil {
		return err
	}
	s.out.sameBoot(s.info, info)
	s.info = info
	return nil
}

// note takes over where the clients stand.
func (s *scenario) note(r load.Result) {
	s.result.Connections, s.result.Resets, s.result.Acknowledged = r.Connections, r.Resets, r.Acknowledged
	s.result.Lost, s.result.Backwards, s.result.Doubled, s.result.Unread = r.Lost, r.Backwards, r.Doubled, r.Unread
}

// powerOn lets the killed host boot while the failover is checked.
func (s *scenario) powerOn(ctx context.Context, dead string) error {
	if s.opt.changesOutput() && s.result.Failovers == 0 {
		// The new secondary takes the other output rule, which is measured once it is the primary.
		if err := s.pair.SetOutput(ctx, volume.OutputReceived); err != nil {
			return err
		}
	}
	s.out.poweredOn(dead, s.primary)
	return s.pair.Boot(dead)
}

// comeBack waits until the killed host has booted, and protects the guest.
func (s *scenario) comeBack(ctx context.Context) error {
	dead := s.pair.Peer(s.primary)
	s.await("host "+dead+" to boot", func() string { return s.pair.BootStage(dead) })
	if err := s.pair.WaitHost(ctx, dead); err != nil {
		return err
	}
	s.out.detail("host %s has booted", dead)
	return s.protected(ctx)
}

// finish checks for the last time, ends the load, switches the guest off, and checks its file system.
func (s *scenario) finish(ctx context.Context) error {
	if err := s.check(ctx); err != nil {
		return err
	}
	if err := s.sameBoot(ctx); err != nil {
		return err
	}
	if err := s.compareDisks(ctx); err != nil {
		return err
	}
	s.tally.look(ctx, s.pair)
	if s.opt.keep {
		s.await("the hosts to trust the cable again", s.pair.Status)
		return s.pair.WaitFit(ctx) // until then, duet status reports the cable
	}
	s.stopLoad()
	s.await("the VM to shut down", s.guestProgress)
	if err := s.pair.Alone(ctx); err != nil {
		return err
	}
	if err := s.pair.Shutdown(ctx); err != nil {
		return err
	}
	s.stopWatching()
	s.await("e2fsck", func() string { return "this is the last step" })
	if err := s.pair.Fsck(ctx); err != nil {
		s.result.Fsck = firstLine(err)
		return err
	}
	s.result.Fsck = clean
	s.out.shutDown()
	return nil
}

func (s *scenario) stopLoad() {
	if s.load != nil {
		s.load.Close()
		s.load = nil
	}
}

// stopWatching ends the watcher and takes its sums.
func (s *scenario) stopWatching() {
	if s.cancel == nil {
		return
	}
	s.cancel()
	s.watcher.Wait()
	s.cancel = nil
	s.result.Resyncs, s.result.Divergences = s.tally.sums()
}

// close ends everything.
func (s *scenario) close() {
	s.stopLoad()
	s.stopWatching()
	if s.pair != nil {
		if err := s.pair.Close(); err != nil {
			s.out.say("while cleaning up: %v", err)
		}
	}
}
