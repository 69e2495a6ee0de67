package daemon

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage/continuity"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/ops"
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
			return d.notForced(ctx, f, err)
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

func (d *configurer) notForced(ctx context.Context, f api.MirrorForce, err error) error {
	if f.Partial || !d.mirrorStatus(ctx).Disks[0].Partial {
		return refusal(api.ReasonConflict, err)
	}
	if _, other := d.mirror().CanForce(ctx, true); other == nil {
		err = fmt.Errorf("%w; as a last resort, --partial starts it with that data", err)
	}
	return refusal(api.ReasonMirrorResyncing, err)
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
	own, err := d.mirror().CanForce(ctx, f.Partial)
	if err != nil {
		return plan, d.notForced(ctx, f, err)
	}
	m := d.mirrorStatus(ctx)
	plan.Device, plan.Partial, plan.LastWrite = own.Device, own.Partial, own.LastWrite
	former := own.Device != m.Disks[0].Device
	// With a witness, a disk waits for its partner alone only if that has got the vote.
	plan.Behind = former || own.State == api.DiskBehind || own.Stale || m.WaitsFor == api.WaitPartner && m.Witness.Holder == ""
	if d.config().Volume.IsMirror() {
		replicas, err := d.replicasOfPair(ctx)
		if err != nil {
			return plan, err
		}
		plan.Accepted = d.lossOnOwnDisk(ctx, replicas, own)
	}
	disk := "The disk of host " + d.name
	if former {
		disk = fmt.Sprintf("The former disk %s of host %s", own.Device, d.name)
	}
	plan.Text = describeForce(disk, plan, time.Now())
	return plan, nil
}

// lossOnOwnDisk compares this host's disk with what the pair knows. If that fails, nothing proves
// that a VM may keep running. Nor does a partial disk, whose stamps may be newer than its data.
func (d *configurer) lossOnOwnDisk(ctx context.Context, replicas []continuity.Replica, own api.MirrorDisk) api.Accepted {
	verdict, err := func() (continuity.Verdict, error) {
		v, err := d.ownCopy(ctx, own.Device)
		if err != nil {
			return continuity.Verdict{}, err
		}
		return d.ledger.Compare(ctx, v, unitAddress(d.config().Volume), replicas)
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
