package continuity

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/volume"
)

// readsAtOnce bounds how many VMs, or pages of one VM, are read at the same time.
const readsAtOnce = 8

// survey is a volume's present state. It must be read after the records that it is compared with,
// since a running VM advances both.
type survey struct {
	volume.Inventory
	v      *volume.Volume
	era    uint64
	digest uint64
	vms    map[int]*surveyed // by slot
	// verified has the samples that were compared since the last login.
	verified map[string]bool
}

// surveyed is one VM's part of a survey.
type surveyed struct {
	stamp.Finding
	def   volume.Definition
	store stamp.Store
	// restless is set if the disks don't match the VM's samples, which Record.next then drops.
	restless bool
	// earlier is Slot.Returned of both hosts, and returned is what this survey adds to it.
	earlier, returned []Returned
}

func (vm *surveyed) runs() bool { return vm.Block.Epoch != 0 && !vm.Block.Off() && !vm.Block.Parked() }

// read surveys a volume. It uses knownEra if the volume's era is damaged.
func read(ctx context.Context, v *volume.Volume, knownEra uint64) (s *survey, err error) {
	s = &survey{v: v, vms: map[int]*surveyed{}, verified: map[string]bool{}}
	era, intact, err := stamp.ReadEra(ctx, v.Blocks(), v.EraLBA())
	if err != nil {
		return nil, err
	}
	s.era = era
	if !intact {
		s.era = knownEra
	}
	if s.Inventory, err = v.Inventory(ctx); err != nil {
		return nil, err
	}
	s.digest = digestOf(s.Contents)
	var all errgroup.Group
	all.SetLimit(readsAtOnce)
	for _, share := range s.Shares {
		disks, _, _ := share.Open(v.Blocks()) // disks that aren't ready have no samples
		vm := &surveyed{def: share.Definition, store: stamp.StoreOf(v.Blocks(), share, disks)}
		s.vms[vm.def.Slot] = vm
		all.Go(func() (err error) {
			if vm.Finding, err = vm.store.Check(ctx, stamp.Proof{}); stamp.Unreadable(err) {
				return nil // without its arbiter block this VM can't start, but the others can
			}
			return err
		})
	}
	return s, all.Wait()
}

// loss is the part of a record that a volume lacks.
type loss struct {
	era         uint64
	definitions Definitions
	slots       map[int]Slot
	incomplete  bool
	// undone is set if there is other evidence of the loss than samples of stopped VMs. reported is
	// set if a VM's process has detected it.
	undone, reported bool
}

func (l loss) any() bool {
	return l.era != 0 || l.definitions.Generation != 0 || len(l.slots) > 0 || l.incomplete
}

// lacks compares the volume with a record.
func (s *survey) lacks(ctx context.Context, r Record) (l loss, err error) {
	l.slots = map[int]Slot{}
	if r.Era < s.era {
		return l, nil
	}
	if r.Era > s.era {
		l.era = r.Era
	}
	older := s.Generation < r.Definitions.Generation && s.digest != r.Definitions.Digest
	if older {
		l.definitions = r.Definitions
	}
	l.undone = older || l.era != 0
	// After a change of the definitions the VM may be one that was deleted and restored.
	redefined := s.Generation > r.Definitions.Generation && s.digest != r.Definitions.Digest
	for n, slot := range r.Slots {
		lacks := older
		if vm := s.vms[n]; vm != nil && vm.def.UUID == slot.UUID {
			if lacks, err = s.lacksOf(ctx, vm, slot, redefined); err != nil {
				return l, err
			}
			l.reported = l.reported || lacks && slot.Lacks != nil
			l.undone = l.undone || l.reported || !vm.Reaches(stamp.Proof{Mark: slot.Mark})
		}
		if lacks {
			l.slots[n] = slot
		}
	}
	return l, nil
}

func (s *survey) lacksOf(ctx context.Context, vm *surveyed, slot Slot, redefined bool) (bool, error) {
	if !vm.Reaches(stamp.Proof{Mark: slot.Mark}) {
		return true, nil
	}
	if slot.Lacks != nil {
		p, now := *slot.Lacks, Returned{hashOf(*slot.Lacks), vm.Newest.Number, vm.Block.Epoch}
		ranSince := func(x Returned) bool { return x.Proof == now.Proof && (x.Stamp < now.Stamp || x.Epoch < now.Epoch) }
		if slices.ContainsFunc(vm.earlier, ranSince) {
			p.Samples = nil
		}
		if f, err := vm.store.Check(ctx, p); err != nil || f.Lacks != nil {
			return true, err
		}
		vm.returned = append(vm.returned, now)
	}
	holds, err := s.rests(ctx, vm, slot.Rest)
	vm.restless = vm.restless || !holds
	return !holds && !redefined, err
}

type Verdict struct {
	// Outdated is nil unless the volume lacks something.
	Outdated *api.Outdated
	// Known is false if the volume has VMs, and neither host remembers it.
	Known bool
	// Sudden means that the volume has gone back while this host used it, so that no VM may keep
	// running. It isn't set if the only evidence is samples, or the record of a returning partner.
	Sudden bool
	// Interrupted are the VMs that were running, and whose data the volume lacks.
	Interrupted []string
	// Resumes are the VMs that the volume marks as running or parked, and that so boot by
	// themselves. Stopped are those that were running, but that it marks as off. The names are the
	// volume's.
	Resumes, Stopped []string
}

// Accepted returns the API's response to an accepted verdict. restarts are the VMs that boot.
func (v Verdict) Accepted(restarts ...[]string) api.Accepted {
	all := slices.Concat(restarts...)
	slices.Sort(all)
	return api.Accepted{Outdated: v.Outdated, Restarts: slices.Compact(all)}
}

// withLast copies each Slot.Last to Slot.Lacks, to be checked, unless the VM has advanced since.
func (s *survey) withLast(r Record) Record {
	slots := map[int]Slot{}
	for n, slot := range r.Slots {
		vm, last := s.vms[n], slot.Last
		if vm != nil && last != nil && slot.Lacks == nil && vm.Newest.Number <= last.Mark.Number && vm.Block.Epoch <= last.Epoch {
			slot.Lacks = last
			slots[n] = slot
		}
	}
	return r.with(slots)
}

// judge compares the volume with both hosts' records. It returns this host's record, extended by
// what the volume lacks of the partner's.
func (s *survey) judge(ctx context.Context, own, theirs Record, unit string) (Record, Verdict, error) {
	if own.Unit != unit {
		own = s.withLast(own)
	}
	for n, vm := range s.vms {
		vm.earlier = slices.Concat(own.Slots[n].Returned, theirs.Slots[n].Returned)
	}
	mine, err := s.lacks(ctx, own)
	if err != nil {
		return own, Verdict{}, err
	}
	other, err := s.lacks(ctx, theirs)
	if err != nil {
		return own, Verdict{}, err
	}
	verdict := Verdict{Known: len(s.vms) == 0 || own.Unit != "" || theirs.Unit != ""}
	accepted := own.Era < s.era && own.Unit != ""
	if own.Era < s.era {
		own = Record{Era: s.era}
	}
	if own.Unit != unit && !accepted && len(s.vms) > 0 {
		whole, err := s.v.HasEnd(ctx)
		if err != nil {
			return own, Verdict{}, err
		}
		mine.incomplete = !whole
	}
	if !mine.any() && !other.any() {
		return own, verdict, nil
	}
	own = own.adopt(mine, other)
	lost := map[int]Slot{}
	for n := range own.Slots {
		_, here := mine.slots[n]
		if _, there := other.slots[n]; here || there {
			lost[n] = own.Slots[n]
		}
	}
	verdict.Outdated = s.describe(lost, cmp.Or(other.definitions, mine.definitions), mine.incomplete)
	for _, slot := range lost {
		if slot.Runs {
			verdict.Interrupted = append(verdict.Interrupted, slot.VM)
		}
	}
	verdict.Sudden = mine.undone || other.reported
	for n, vm := range s.vms {
		if was := own.Slots[n]; vm.runs() || vm.Block.Parked() {
			verdict.Resumes = append(verdict.Resumes, vm.def.Name)
		} else if was.Runs && was.UUID == vm.def.UUID {
			verdict.Stopped = append(verdict.Stopped, vm.def.Name)
		}
	}
	return own, verdict, nil
}

// describe summarizes a loss for users.
func (s *survey) describe(slots map[int]Slot, definitions Definitions, incomplete bool) *api.Outdated {
	o := &api.Outdated{Incomplete: incomplete, Had: definitions.Time}
	later := func(t *time.Time, other time.Time) {
		if other.After(*t) {
			*t = other
		}
	}
	for _, slot := range slots {
		o.VMs = append(o.VMs, slot.VM)
		later(&o.Had, slot.Mark.Time)
		later(&o.Had, cmp.Or(slot.Lacks, &stamp.Proof{}).Mark.Time)
	}
	for _, vm := range s.vms {
		if at := vm.Newest.Mark().Time; !at.After(o.Had) { // else it was written after the loss
			later(&o.Has, at)
		}
	}
	stamped := slices.ContainsFunc(slices.Collect(maps.Values(s.vms)), func(vm *surveyed) bool { return vm.Newest.Number > 0 })
	slices.Sort(o.VMs)
	var lacks []string
	if len(o.VMs) > 0 {
		lacks = append(lacks, "data of "+status.ListUpTo(o.VMs, 10))
	}
	if definitions.Generation != 0 {
		lacks = append(lacks, "changes of VMs, disks or snapshots")
	}
	switch o.Text = "The volume has gone back in time"; {
	case incomplete:
		o.Text = "The volume is an incomplete copy: its end is missing"
		return o
	case o.Had.After(o.Has) && !o.Has.IsZero():
		o.Text += fmt.Sprintf(" by up to %s, from %s to %s", Span(o.Had.Sub(o.Has)), o.Had.Format(TimeLayout), o.Has.Format(TimeLayout))
	case !o.Had.IsZero() && !stamped:
		o.Text += fmt.Sprintf(", from %s to before its first recorded write", o.Had.Format(TimeLayout))
	case len(o.VMs) > 0:
		o.Text = "The volume isn't as the pair left it"
	}
	if len(lacks) > 0 {
		o.Text += ", and lacks " + strings.Join(lacks, ", and ")
	}
	return o
}

// TimeLayout is the format of the times in a loss's description.
const TimeLayout = "2006-01-02 15:04:05 MST"

// Span formats a positive duration. It rounds up, so that a loss is never understated.
func Span(d time.Duration) string {
	unit, name := time.Second, "second"
	switch {
	case d > 48*time.Hour:
		unit, name = 24*time.Hour, "day"
	case d > 2*time.Hour:
		unit, name = time.Hour, "hour"
	case d > 2*time.Minute:
		unit, name = time.Minute, "minute"
	}
	n := (d-1)/unit + 1
	if n == 1 {
		return "1 " + name
	}
	return fmt.Sprintf("%d %ss", n, name)
}
