package matrix

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon"
	format "github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/pairlab"
)

// scripted is a cell whose faults come in an order. The script gets the host on that side.
func scripted(name, text string, on Side, serves Serves, sees string, script func(*course, context.Context, string) error) Cell {
	c := single(Fault{Name: name, Text: text, reboots: true, apply: nothing, heal: restore}, on, serves, lost, sees)
	c.script = func(c *course, ctx context.Context) error { return script(c, ctx, c.hosts(on)[0]) }
	return c
}

// nativeOnly is for a script that logs in to the volume.
func (c Cell) nativeOnly() Cell {
	c.Harm[0].native = true
	return c
}

// restore repairs whatever a script has left broken.
func restore(ctx context.Context, r *rig, _ string) error {
	err := r.setWitness(ctx, true)
	for _, host := range pairlab.Names {
		if r.disk(host).Set(drive.Faults{}); r.disk(host).Pulled() {
			err = errors.Join(err, r.Host(host).InsertDrive(ctx, 0))
		}
		if r.Host(host).Off() != nil {
			err = errors.Join(err, r.Boot(host))
		}
	}
	if err != nil {
		return err
	}
	return errors.Join(r.WaitHost(ctx, pairlab.Names[0]), r.WaitHost(ctx, pairlab.Names[1]))
}

func (r *rig) setWitness(ctx context.Context, on bool) error {
	if r.witnessOff != on {
		return nil
	}
	if r.witnessOff = !on; on {
		return r.Target.Restart(ctx)
	}
	return r.Target.Kill()
}

// badDays are failures on top of each other, and failures that a person repairs.
func badDays() (cells []Cell) {
	for _, on := range []Side{Primary, Secondary} {
		moves := map[Side]Serves{Primary: Moves, Secondary: Stays}[on]
		cells = append(cells,
			scripted("killed-then-witness-off", "power loss on %s, then on the witness", on, moves, "the survivor continues", (*course).hostThenWitness),
			scripted("witness-off-killed-witness-back", "the witness is down, then power loss on %s; the witness returns", on, Waits,
				"failover once it is back", (*course).witnessReturns),
			scripted("witness-off-killed-host-back", "the witness is down, then power loss on %s; that host returns", on, Waits,
				"continues without the witness", (*course).hostReturns),
			scripted("witness-off-killed-forced", "the witness is down, then power loss on %s; forced start", on, Waits,
				"continues when forced", (*course).forced),
			scripted("disk-replaced", "the disk of %s is replaced", on, Stays, "used only on request; full resync", (*course).diskReplaced).copyingAll(),
			scripted("bad-block", "a bad block on %s", on, Stays, "rewritten from the other disk", (*course).badBlock).nativeOnly(),
			scripted("bad-block-in-source", "a bad block on %s while the other disk is replaced", on, Stays,
				"stays unpaired and names VM and offset", (*course).badSource).copyingAll().nativeOnly(),
			scripted("sole-flushes-fail", "one disk is pulled, then the disk of %s fails flushes", on, Waits,
				"unflushed writes are repeated", (*course).soleFlushFails),
			scripted("source-killed-in-resync", "power loss on %s while the other disk is in a resync", on, Waits,
				"waits for that host; a forced start is refused", (*course).sourceDies).copyingAll(),
		)
	}
	cells = append(cells,
		scripted("scrub", "the disks differ, and a scrub runs", Both, Stays, "names VM and offset", (*course).scrub).nativeOnly(),
		scripted("no-witness-other-killed", "no witness; power loss on the host without the vote", Both, Either, alone, (*course).voterSurvives).withoutWitness(),
		scripted("no-witness-voter-killed", "no witness; power loss on the host with the vote", Both, Waits, "continues when forced", (*course).voterDies).withoutWitness(),
		scripted("power-cut", "power loss on both and on the witness; both hosts return", Both, Waits, "needs no witness", (*course).bothReturn).restarts(),
	)
	for _, on := range []Side{Primary, Secondary} {
		cells = append(cells,
			scripted("power-cut-one-returns", "power loss on both; only %s returns", on, Waits, "waits for the witness", (*course).oneReturns).restarts(),
			scripted("stale-boots-first", "power loss on %s, then on the other host; the first returns first", on, Waits,
				"waits and names the other host", (*course).staleFirst).restarts(),
			scripted("stale-forced", "%s is forced with old data, and the other host returns", on, Waits,
				"a conflict until one disk is erased", (*course).conflict).restarts().copyingAll(),
		)
	}
	return cells
}

// step is a part of a script.
type step func(context.Context) error

// inTurn runs steps up to the first that fails.
func inTurn(ctx context.Context, steps ...step) error {
	for n, do := range steps {
		if err := do(ctx); err != nil {
			return fmt.Errorf("step %d: %w", n+1, err)
		}
	}
	return nil
}

func (c *course) kill(host string) step {
	return func(context.Context) error { return c.rig.Kill(host) }
}

func (c *course) boot(host string) step {
	return func(context.Context) error { return c.rig.Boot(host) }
}

func (c *course) witness(on bool) step {
	return func(ctx context.Context) error { return c.rig.setWitness(ctx, on) }
}

func (c *course) apply(f Fault, host string) step {
	return func(ctx context.Context) error { return f.apply(ctx, c.rig, host) }
}

func (c *course) undo(f Fault, host string) step {
	return func(ctx context.Context) error { return f.heal(ctx, c.rig, host) }
}

// force repeats its request, which is refused until the daemon has noticed its partner's death.
func (c *course) force(host string) step {
	return func(ctx context.Context) error {
		return c.until(ctx, "a forced start of host "+host, func(ctx context.Context) (bool, string) {
			_, err := c.rig.API(host).ForceMirror(ctx, c.rig.Peer(host))
			return err == nil, fmt.Sprint(err)
		})
	}
}

// keeps waits until a host reports r, and fails unless it still does a second later.
func (c *course) keeps(host string, r *report) step {
	return func(ctx context.Context) error {
		if err := errors.Join(c.reported(host, r)(ctx), pairlab.Sleep(ctx, held)); err != nil {
			return err
		}
		if m, err := c.rig.Mirror(ctx, host); err != nil || !r.holds(m) {
			return fmt.Errorf("host %s no longer reports %s: %s", host, r.text, pairlab.DescribeMirror(m, err))
		}
		return nil
	}
}

// stalls is keeps for a host that waits for the volume. No client gets a write through meanwhile.
func (c *course) stalls(host string, what api.MirrorWait) step {
	return func(ctx context.Context) error {
		if err := c.reported(host, waitsFor(what))(ctx); err != nil {
			return err
		}
		brief, cancel := context.WithTimeout(ctx, held)
		defer cancel()
		if c.rig.Keep(brief, "x") == nil {
			return fmt.Errorf("%w: a write was acknowledged while host %s waits for the volume", errUnsafe, host)
		}
		return c.keeps(host, waitsFor(what))(ctx)
	}
}

// names fails unless a host's status names its partner as what the mirror waits for.
func (c *course) names(host string) step {
	return func(ctx context.Context) error {
		s, err := c.rig.API(host).Status(ctx)
		if err == nil && !slices.ContainsFunc(s.Components, func(part api.Component) bool {
			return part.Kind == api.ComponentMirror && strings.Contains(strings.ToLower(part.Text), "host "+c.rig.Peer(host))
		}) {
			err = fmt.Errorf("host %s doesn't name its partner: %+v", host, s.Components)
		}
		return err
	}
}

func (c *course) hostThenWitness(ctx context.Context, host string) error {
	other := c.rig.Peer(host)
	c.out.To = other
	down := &report{"degraded, without its witness", func(m api.Mirror) bool { return degraded.holds(m) && !m.Witness.OK }}
	return inTurn(ctx, c.kill(host), c.answered, c.witness(false), c.keeps(other, down), c.answered)
}

// witnessThenHost leaves the other host waiting, until then has come.
func (c *course) witnessThenHost(ctx context.Context, host string, then step) error {
	other := c.rig.Peer(host)
	return inTurn(ctx, c.witness(false), c.reported(other, witnessDown), c.answered,
		c.kill(host), c.stalls(other, api.WaitPartnerOrWitness), then, c.answered)
}

func (c *course) witnessReturns(ctx context.Context, host string) error {
	return c.witnessThenHost(ctx, host, c.witness(true))
}

func (c *course) hostReturns(ctx context.Context, host string) error {
	return c.witnessThenHost(ctx, host, c.boot(host))
}

func (c *course) forced(ctx context.Context, host string) error {
	return c.witnessThenHost(ctx, host, c.force(c.rig.Peer(host)))
}

// voter is the host that votes in place of a witness.
func (c *course) voter(ctx context.Context) (string, error) {
	m, err := c.rig.Mirror(ctx, c.first)
	if err == nil && m.Witness.Holder != pairlab.Names[0] {
		err = fmt.Errorf("the host with the first name doesn't hold the vote: %+v", m.Witness)
	}
	return m.Witness.Holder, err
}

func (c *course) voterSurvives(ctx context.Context, _ string) error {
	voter, err := c.voter(ctx)
	if err != nil {
		return err
	}
	return inTurn(ctx, c.kill(c.rig.Peer(voter)), c.reported(voter, degraded), c.answered)
}

func (c *course) voterDies(ctx context.Context, _ string) error {
	voter, err := c.voter(ctx)
	if err != nil {
		return err
	}
	other := c.rig.Peer(voter)
	return inTurn(ctx, c.kill(voter), c.stalls(other, api.WaitPartner), c.names(other), c.force(other), c.answered)
}

// blackout takes the witness first, so that neither host goes on alone for a moment.
func (c *course) blackout(ctx context.Context) error {
	return inTurn(ctx, c.witness(false), c.kill(c.first), c.kill(c.second))
}

// serves waits until a host has the volume and the guest answers.
func (c *course) serves(host string) step {
	return func(ctx context.Context) error {
		if err := c.rig.WaitHost(ctx, host); err != nil {
			return err
		}
		return c.rig.StartGuest(ctx, host)
	}
}

func (c *course) bothReturn(ctx context.Context, _ string) error {
	return inTurn(ctx, c.blackout, c.boot(c.first), c.boot(c.second), c.reported(c.first, witnessDown), c.serves(c.first))
}

func (c *course) oneReturns(ctx context.Context, host string) error {
	return inTurn(ctx, c.blackout, c.boot(host), c.keeps(host, waitsFor(api.WaitPartnerOrWitness)), c.witness(true), c.serves(host))
}

// leaveStale has a host miss writes, and then be the only one that is on.
func (c *course) leaveStale(host string, meanwhile step) step {
	other := c.rig.Peer(host)
	return func(ctx context.Context) error {
		return inTurn(ctx, c.kill(host), c.reported(other, degraded), meanwhile, c.kill(other),
			c.boot(host), c.keeps(host, waitsFor(api.WaitPartner)), c.names(host))
	}
}

func (c *course) staleFirst(ctx context.Context, host string) error {
	return c.leaveStale(host, c.answered)(ctx)
}

// conflict has the clients pause, since a forced start gives up what the host has missed.
func (c *course) conflict(ctx context.Context, host string) error {
	resume, err := c.load.Pause(ctx)
	if err != nil {
		return err
	}
	other := c.rig.Peer(host)
	conflict := &report{"a conflict", func(m api.Mirror) bool { return m.State == api.MirrorConflict }}
	defer resume()
	return inTurn(ctx, c.leaveStale(host, func(context.Context) error { return nil }), c.force(host), c.reported(host, degraded),
		c.boot(other), c.keeps(other, conflict), c.replace(other, true))
}

// replace has a host take its first disk into the mirror.
func (c *course) replace(host string, erase bool) step {
	return func(ctx context.Context) error { return c.rig.UseDisk(ctx, host, erase) }
}

// swapDisk pulls a host's disk and inserts a blank one with these faults.
func (c *course) swapDisk(host string, f drive.Faults) step {
	return func(ctx context.Context) error {
		renew := func(context.Context) error {
			defer c.rig.disk(host).Set(f)
			return c.rig.disk(host).Renew()
		}
		return inTurn(ctx, c.apply(diskPulled, host), c.reported(c.rig.Peer(host), degraded), c.answered, renew, c.undo(diskPulled, host))
	}
}

func (c *course) diskReplaced(ctx context.Context, host string) error {
	if err := c.swapDisk(host, drive.Faults{})(ctx); err != nil {
		return err
	}
	written := c.rig.disk(host).Counts().WrittenBytes
	untouched := func(context.Context) error {
		if c.rig.disk(host).Counts().WrittenBytes != written {
			return fmt.Errorf("%w: host %s has written to a new disk unasked", errUnsafe, host)
		}
		return nil
	}
	return inTurn(ctx, c.keeps(host, degraded), untouched, c.replace(host, false))
}

// inGuest is a place on the guest's disk that it doesn't use.
const inGuest = 3 << 19

// place returns where inGuest is on the hosts' disks.
func (c *course) place(ctx context.Context) (off int64, err error) {
	err = c.rig.OnVolume(ctx, func(v *format.Volume) error {
		e, err := v.Disk(ctx, pairlab.Guest, "root")
		off = daemon.MirrorDataOffset + int64(e.FirstLBA)*drive.SectorSize + inGuest
		return err
	})
	return off, err
}

// namesPlace reports whether ranges has inGuest, with the name of its VM.
func namesPlace(ranges []api.MirrorRange) bool {
	return slices.ContainsFunc(ranges, func(r api.MirrorRange) bool {
		return r.VM == pairlab.Guest && r.DiskOffset <= inGuest && inGuest < r.DiskOffset+r.Bytes
	})
}

// scrubbed runs a scrub, and waits until it has ended as wanted.
func (c *course) scrubbed(ctx context.Context, what string, wanted func(*api.MirrorScrub) bool) error {
	if _, err := c.rig.API(c.first).ScrubMirror(ctx); err != nil {
		return err
	}
	_, err := c.rig.WaitMirror(ctx, c.first, "a scrub "+what, func(m api.Mirror) bool { return m.LastScrub != nil && wanted(m.LastScrub) })
	return err
}

// badBlock spoils the volume's partition table. The leader finds that by a read, and the follower
// by a scrub.
func (c *course) badBlock(ctx context.Context, host string) error {
	c.rig.disk(host).Spoil(daemon.MirrorDataOffset + drive.SectorSize)
	_, err := c.place(ctx)
	if err == nil && host != c.hosts(c.cell.Leader)[0] {
		err = c.scrubbed(ctx, "without unreadable ranges", func(s *api.MirrorScrub) bool { return len(s.Unreadable) == 0 })
	}
	if err != nil {
		return err
	}
	_, err = c.rig.WaitMirror(ctx, host, "the repair", func(m api.Mirror) bool {
		return m.Disks[0].Repaired > 0 && c.rig.disk(host).Spoiled() == 0
	})
	return err
}

func (c *course) badSource(ctx context.Context, host string) error {
	off, err := c.place(ctx)
	if err != nil {
		return err
	}
	c.rig.disk(host).Spoil(off)
	defer c.rig.disk(host).Mend()
	other := c.rig.Peer(host)
	stuck := &report{"the unreadable range", func(m api.Mirror) bool { return m.State != api.MirrorMirrored && namesPlace(m.Unreadable) }}
	return inTurn(ctx, c.swapDisk(other, drive.Faults{}), c.replace(other, false), c.keeps(host, stuck), c.answered)
}

func (c *course) scrub(ctx context.Context, host string) error {
	off, err := c.place(ctx)
	if err := errors.Join(err, c.rig.disk(host).Flip(off)); err != nil {
		return err
	}
	err = c.scrubbed(ctx, "that names the guest", func(s *api.MirrorScrub) bool { return namesPlace(s.Mismatches) })
	return errors.Join(err, c.rig.disk(host).Flip(off))
}

func (c *course) soleFlushFails(ctx context.Context, host string) error {
	before := c.rig.disk(host).Counts()
	failed := func(ctx context.Context) error {
		return c.until(ctx, "a flush to fail", func(context.Context) (bool, string) {
			now := c.rig.disk(host).Counts()
			return now.Failed > before.Failed, fmt.Sprintf("%+v", now)
		})
	}
	return inTurn(ctx, c.apply(diskPulled, c.rig.Peer(host)), c.reported(host, degraded), c.answered,
		c.apply(flushesFail, host), failed, c.undo(flushesFail, host), c.answered)
}

func (c *course) sourceDies(ctx context.Context, host string) error {
	other := c.rig.Peer(host)
	partial := &report{"a resync", func(m api.Mirror) bool { return m.State == api.MirrorResyncing && m.Disks[0].Partial }}
	refused := func(ctx context.Context) error {
		var refusal error
		err := c.until(ctx, "a refusal that names the resync", func(ctx context.Context) (bool, string) {
			_, refusal = c.rig.API(other).ForceMirror(ctx, host)
			e, _ := errors.AsType[*api.Error](refusal)
			return refusal == nil || e != nil && e.Reason == api.ReasonMirrorResyncing, fmt.Sprint(refusal)
		})
		if refusal == nil {
			return fmt.Errorf("%w: a half-resynced disk was forced", errUnsafe)
		}
		return err
	}
	return inTurn(ctx, c.swapDisk(other, drive.Faults{Delay: 100 * time.Millisecond}), c.replace(other, false), c.reported(other, partial),
		c.kill(host), c.stalls(other, api.WaitPartner), c.names(other), refused)
}
