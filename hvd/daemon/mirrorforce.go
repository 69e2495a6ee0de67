package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/continuity"
	"github.com/duet-ft/duet/hvd/daemon/link"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/supervise"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	callReplicas    = "replicas' proofs"
	callEndReplicas = "end replicas"
	// forcedLimit is how long the daemon may take to log in to a mirror that was forced to start.
	// After that the owner has to accept its state.
	forcedLimit = 2 * time.Minute
)

func (d *configurer) registerForce() {
	ops.ForceMirror.Register(d.ops, d.ForceMirror)
	ops.PlanForce.Register(d.ops, d.PlanForce)
	link.Serve(d.link, callReplicas, func(ctx context.Context, _ struct{}) ([]continuity.Replica, error) { return d.replicas(ctx), nil })
	link.Serve(d.link, callEndReplicas, func(ctx context.Context, vms []string) (struct{}, error) {
		return struct{}{}, d.endReplicas(ctx, vms)
	})
}

// PlanForce implements ops.PlanForce.
func (d *configurer) PlanForce(ctx context.Context, f api.MirrorForce) (plan api.ForcePlan, err error) {
	_, err = d.onMirror(ctx, func() error {
		plan, err = d.planForce(ctx, f)
		return err
	})
	return plan, err
}

// ForceMirror implements ops.ForceMirror.
func (d *configurer) ForceMirror(ctx context.Context, f api.MirrorForce) (api.Mirror, error) {
	var plan api.ForcePlan
	m, err := d.onMirror(ctx, func() (err error) {
		if plan, err = d.planForce(ctx, f); err != nil {
			return err
		}
		if d.link.State().Up() {
			_, err = link.Call[struct{}](ctx, d.link, callEndReplicas, plan.Restarts)
		}
		if unknownCall(err) { // planForce has seen that it runs no VM
			err = nil
		}
		if err = cmp.Or(err, d.endReplicas(ctx, plan.Restarts)); err != nil {
			return err
		}
		if err := d.mirror().Force(ctx, f.Partial); err != nil {
			return d.notForced(ctx, err)
		}
		d.report.Emit(api.EventVolume, api.ReasonMirrorForced, "", "peer", f.Off)
		if d.config().Volume.IsMirror() {
			go d.acceptForced(plan.Restarts)
		}
		return nil
	})
	if err == nil {
		m.Forced = &plan
	}
	return m, err
}

func (d *configurer) notForced(ctx context.Context, err error) error {
	if d.mirrorStatus(ctx).Disks[0].Partial {
		return refusal(api.ReasonMirrorResyncing, err)
	}
	return refusal(api.ReasonConflict, err)
}

// acceptForced accepts the volume's state as soon as the daemon has it. The owner has agreed already.
func (d *configurer) acceptForced(ended []string) {
	ctx, cancel := context.WithTimeout(context.Background(), forcedLimit)
	defer cancel()
	for {
		d.volume.Wake()
		verdict, err := d.accept(ctx, true)
		if err == nil && d.link.State().Up() {
			d.startAll(ctx, "start", slices.DeleteFunc(verdict.Stopped, func(vm string) bool { return !slices.Contains(ended, vm) }))
		} else if err == nil { // the older state may give them to the host that is off
			d.startAll(ctx, "force-start", ended)
		}
		if err == nil {
			d.forcedAt.Store(nil)
			return
		}
		if !supervise.Sleep(ctx, leastPause) {
			d.report.Log("the forced volume's state couldn't be accepted: " + err.Error())
			return
		}
	}
}

func (d *configurer) planForce(ctx context.Context, f api.MirrorForce) (plan api.ForcePlan, err error) {
	switch off, peer := strings.TrimSpace(f.Off), d.link.Partner(); {
	case off == "" || strings.EqualFold(off, d.name) || peer != "" && !strings.EqualFold(off, peer):
		return plan, invalid(fmt.Errorf("name the other host, %s, to confirm that it is powered off", cmp.Or(peer, "the former partner")))
	case d.link.State().Up() && d.mirrorStatus(ctx).Disks[1].State == api.DiskUnknown: // else the mirror judges its disk
		return plan, conflictf(api.ReasonConflict, "host %s isn't off: it answers", peer)
	}
	if _, err := d.mirror().CanForce(ctx, f.Partial); err != nil {
		return plan, d.notForced(ctx, err)
	}
	m := d.mirrorStatus(ctx)
	own := m.Disks[0]
	plan.LastWrite = own.LastWrite
	// With a witness, a disk waits for its partner alone only if that has got the vote.
	plan.Behind = own.State == api.DiskBehind || own.Stale || m.WaitsFor == api.WaitPartner && m.Witness.Holder == ""
	if d.config().Volume.IsMirror() {
		replicas, err := d.replicasOfPair(ctx)
		if err != nil {
			return plan, err
		}
		plan.Accepted = d.lossOnOwnDisk(ctx, replicas)
	}
	plan.Text = describeForce(d.name, plan, time.Now())
	return plan, nil
}

// lossOnOwnDisk compares this host's disk with what the pair knows. If that fails, nothing proves
// that a VM may keep running.
func (d *configurer) lossOnOwnDisk(ctx context.Context, replicas []continuity.Replica) api.Accepted {
	verdict, err := func() (continuity.Verdict, error) {
		disk, err := d.mirror().OwnDisk(ctx)
		if err != nil {
			return continuity.Verdict{}, err
		}
		v, err := volume.Open(ctx, readOnly{disk})
		if err != nil {
			return continuity.Verdict{}, err
		}
		return d.ledger.Compare(ctx, v, unitAddress(d.config().Volume), replicas)
	}()
	if err == nil {
		return verdict.Accepted(verdict.Interrupted)
	}
	verdict.Outdated = &api.Outdated{Text: "The disk's state can't be compared: " + api.OneLine(err.Error())}
	for _, r := range replicas {
		verdict.Interrupted = append(verdict.Interrupted, r.Definition.Name)
	}
	return verdict.Accepted(verdict.Interrupted)
}

func describeForce(host string, plan api.ForcePlan, now time.Time) string {
	text := fmt.Sprintf("The disk of host %s has no record of its last write.", host)
	if at := plan.LastWrite; !at.IsZero() {
		text = fmt.Sprintf("The disk of host %s was last written %s ago, at %s.", host,
			continuity.Span(max(time.Second, now.Sub(at))), at.UTC().Format(continuity.TimeLayout))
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

// replicas returns those of running VMs on this host.
func (d *core) replicas(ctx context.Context) (list []continuity.Replica) {
	var mu sync.Mutex
	d.fleet.Each(func(vm *fleet.VM) {
		if vm.State(ctx).Here() == api.HereNothing {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, fleet.AskLimit)
		defer cancel()
		r := continuity.Replica{}
		r.Definition, _ = vm.Definition()
		if proof, err := vm.Socket.Proof(ctx); err == nil {
			r.Proof = &proof
		}
		mu.Lock()
		defer mu.Unlock()
		list = append(list, r)
	})
	return list
}

// replicasOfPair adds those of a partner that has only lost its disk.
func (d *core) replicasOfPair(ctx context.Context) ([]continuity.Replica, error) {
	own, session := d.replicas(ctx), d.link.State()
	if !session.Up() {
		return own, nil
	}
	theirs, err := link.Call[[]continuity.Replica](ctx, d.link, callReplicas, struct{}{})
	if unknownCall(err) {
		err = nil
		if p := session.Partner; p != nil && slices.ContainsFunc(p.VMs, func(c api.Copy) bool { return c.Live || c.Role == "secondary" }) {
			err = api.Refusef(http.StatusConflict, api.ReasonOlderPartner,
				"host %s has an older release, whose VMs would continue on an older disk: power it off first", p.Name)
		}
	}
	return append(own, theirs...), err
}

// forced reports whether a forced start is under way.
func (d *core) forced() bool {
	at := d.forcedAt.Load()
	return at != nil && time.Since(*at) < forcedLimit
}

// endReplicas prepares a forced start, and ends these VMs' processes. The next ones start when the
// volume has been compared.
func (d *core) endReplicas(ctx context.Context, vms []string) error {
	d.forcedAt.Store(new(time.Now()))
	var all errgroup.Group
	for _, vm := range vms {
		all.Go(func() error { return d.fleet.End(ctx, vm) })
	}
	return all.Wait()
}

// readOnly is a mirror's disk as a volume.
type readOnly struct{ *mirror.OwnDisk }

func (readOnly) Write(context.Context, uint64, []byte) error { return errors.ErrUnsupported }
func (readOnly) Sync(context.Context) error                  { return errors.ErrUnsupported }
func (readOnly) Measure(context.Context) error               { return nil }

func (readOnly) CompareAndWrite(context.Context, uint64, []byte, []byte) (bool, error) {
	return false, errors.ErrUnsupported
}
