package main

import (
	"context"
	"time"

	"github.com/duet-ft/duet/image/pairlab"
)

// pullCable pulls the primary's cable to the clients, and plugs it in when the guest has moved.
func (s *scenario) pullCable(ctx context.Context) error {
	if _, err := s.lockstep(ctx); err != nil {
		return err
	}
	from, to := s.primary, s.pair.Peer(s.primary)
	s.tally.look(ctx, s.pair)
	s.load.Window()
	if err := s.pair.Host(from).Plug(ctx, pairlab.ManagementNIC, false); err != nil {
		return err
	}
	pulled := time.Now()
	s.out.cablePulled(from)
	s.await("the switchover", s.pair.Status)
	err := s.pair.Wait(ctx, 100*time.Millisecond, "host "+to+" to be handed the guest", func(ctx context.Context) (bool, string) {
		vm, err := s.pair.VM(ctx, to)
		return err == nil && vm.Live, pairlab.Describe(vm, err)
	})
	if err != nil {
		return err
	}
	s.primary, s.result.HandoverMS = to, ms(time.Since(pulled))
	s.out.switchedOver(from, to, s.result.HandoverMS)
	if err := s.answered(ctx); err != nil {
		return err
	}
	s.result.HandoverOutageMS = ms(s.load.Window().Gap)
	s.result.Handovers++
	s.out.answered(s.result.HandoverOutageMS, s.result.HandoverMS)
	s.out.detail("status: %s", s.pair.Status())
	if err := s.pair.Host(from).Plug(ctx, pairlab.ManagementNIC, true); err != nil {
		return err
	}
	if _, err := s.lockstep(ctx); err != nil {
		return err
	}
	s.out.cableBack(to, from)
	return nil
}
