package mirrorctl

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage/continuity"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

const (
	callReplicas    = "replicas' proofs"
	callEndReplicas = "end replicas"
)

func (s *Service) registerForce(t ops.Table) {
	ops.ForceMirror.Register(t, s.ForceMirror)
	ops.PlanForce.Register(t, s.PlanForce)
	link.Serve(s.cfg.Link, callReplicas, func(ctx context.Context, _ struct{}) ([]continuity.Replica, error) {
		return s.cfg.Storage.Replicas(ctx), nil
	})
	link.Serve(s.cfg.Link, callEndReplicas, func(ctx context.Context, vms []string) (struct{}, error) {
		return struct{}{}, s.cfg.Storage.PrepareForce(ctx, vms)
	})
}

// PlanForce implements ops.PlanForce.
func (s *Service) PlanForce(ctx context.Context, f api.MirrorForce) (plan api.ForcePlan, err error) {
	_, err = s.onMirror(ctx, admit.ChangeMirror, func() error {
		plan, err = s.planForce(ctx, f)
		return err
	})
	return plan, err
}

// ForceMirror implements ops.ForceMirror.
func (s *Service) ForceMirror(ctx context.Context, f api.MirrorForce) (api.Mirror, error) {
	var plan api.ForcePlan
	m, err := s.onMirror(ctx, admit.ChangeMirror, func() (err error) {
		if plan, err = s.planForce(ctx, f); err != nil {
			return err
		}
		if s.cfg.Link.State().Up() {
			_, err = link.Call[struct{}](ctx, s.cfg.Link, callEndReplicas, plan.Restarts)
		}
		if link.UnknownCall(err) { // planForce has checked that it runs no VM.
			err = nil
		}
		if err = cmp.Or(err, s.cfg.Storage.PrepareForce(ctx, plan.Restarts)); err != nil {
			return err
		}
		if err := s.cfg.Client.Force(ctx, f.Partial); err != nil {
			return s.notForced(ctx, f, err)
		}
		s.cfg.Report.Emit(api.EventVolume, api.ReasonMirrorForced, "", "peer", f.Off)
		if s.cfg.Settings().Volume.IsMirror() {
			go s.cfg.Storage.AcceptForced(plan.Restarts)
		}
		return nil
	})
	if err == nil {
		m.Forced = &plan
	}
	return m, err
}

func (s *Service) notForced(ctx context.Context, f api.MirrorForce, err error) error {
	if f.Partial || !s.Status(ctx).Disks[0].Partial {
		return refusal(api.ReasonConflict, err)
	}
	if _, other := s.cfg.Client.CanForce(ctx, true); other == nil {
		err = fmt.Errorf("%w; as a last resort, --partial starts it with that data", err)
	}
	return refusal(api.ReasonMirrorResyncing, err)
}

func (s *Service) planForce(ctx context.Context, f api.MirrorForce) (plan api.ForcePlan, err error) {
	off, peer := strings.TrimSpace(f.Off), s.cfg.Link.Partner()
	if off == "" || strings.EqualFold(off, s.cfg.Name) || peer != "" && !strings.EqualFold(off, peer) {
		return plan, invalid(fmt.Errorf("name the other host, %s, to confirm that it is powered off", cmp.Or(peer, "the former partner")))
	}
	if err := s.cfg.Gate.Check(ctx, admit.ForceMirror); err != nil {
		return plan, err
	}
	own, err := s.cfg.Client.CanForce(ctx, f.Partial)
	if err != nil {
		return plan, s.notForced(ctx, f, err)
	}
	m := s.Status(ctx)
	plan.Device, plan.Partial, plan.LastWrite = own.Device, own.Partial, own.LastWrite
	former := own.Device != m.Disks[0].Device
	// If a disk waits for the partner although there is a witness, the partner has won the vote.
	plan.Behind = former || own.State == api.DiskBehind || own.Stale || m.WaitsFor == api.WaitPartner && m.Witness.Holder == ""
	if s.cfg.Settings().Volume.IsMirror() {
		replicas, err := s.replicasOfPair(ctx)
		if err != nil {
			return plan, err
		}
		plan.Accepted = s.lossOnOwnDisk(ctx, replicas, own)
	}
	disk := "The disk of host " + s.cfg.Name
	if former {
		disk = fmt.Sprintf("The former disk %s of host %s", own.Device, s.cfg.Name)
	}
	plan.Text = describeForce(disk, plan, time.Now())
	return plan, nil
}

// lossOnOwnDisk returns what this host's disk lacks. If the comparison fails, all VMs restart. They
// also do on a partly resynced disk, whose stamps may be newer than its data.
func (s *Service) lossOnOwnDisk(ctx context.Context, replicas []continuity.Replica, own api.MirrorDisk) api.Accepted {
	verdict, err := func() (continuity.Verdict, error) {
		v, err := s.ownCopy(ctx, own.Device)
		if err != nil {
			return continuity.Verdict{}, err
		}
		return s.cfg.Storage.Ledger.Compare(ctx, v, storage.UnitAddress(s.cfg.Settings().Volume), replicas)
	}()
	switch {
	case err != nil:
		verdict.Outdated = &api.Outdated{Text: "The disk's state can't be compared: " + api.OneLine(err.Error())}
	case own.Partial:
		verdict.Outdated = &api.Outdated{Text: "Check all file systems and databases before you rely on them"}
	default:
		return verdict.Accepted(verdict.Interrupted)
	}
	for _, r := range replicas {
		verdict.Interrupted = append(verdict.Interrupted, r.Definition.Name)
	}
	return verdict.Accepted(verdict.Interrupted)
}

func describeForce(disk string, plan api.ForcePlan, now time.Time) string {
	text := disk + " has no record of its last write."
	if at := plan.LastWrite; !at.IsZero() {
		text = fmt.Sprintf("%s was last written %s ago, at %s.", disk,
			continuity.Span(max(time.Second, now.Sub(at))), at.UTC().Format(continuity.TimeLayout))
	}
	if plan.Partial {
		text += " Its resync is unfinished, so it mixes new data with old data or none, and any VM's disk may be corrupt."
	}
	switch o := plan.Outdated; {
	case o == nil && plan.Behind:
		return text + " The other disk was used alone after that. This host can't tell what was written there, and all of it is lost."
	case o == nil:
		return text + " It has all data that this host knows of, and the VMs that run keep running."
	case len(o.VMs) > 0:
		text += " It lacks data of " + strings.Join(o.VMs, ", ") + "."
	default:
		text += " " + o.Text + "."
	}
	if len(plan.Restarts) == 0 {
		return text + " No VM reboots."
	}
	return text + " VMs that reboot as after a power cut: " + strings.Join(plan.Restarts, ", ") + "."
}

// replicasOfPair returns this host's replicas, and those of a partner that has only lost its disk.
func (s *Service) replicasOfPair(ctx context.Context) ([]continuity.Replica, error) {
	own := s.cfg.Storage.Replicas(ctx)
	if !s.cfg.Link.State().Up() {
		return own, nil
	}
	theirs, err := link.Call[[]continuity.Replica](ctx, s.cfg.Link, callReplicas, struct{}{})
	if link.UnknownCall(err) {
		err = s.cfg.Gate.Check(ctx, admit.RewindPartner)
	}
	return append(own, theirs...), err
}
