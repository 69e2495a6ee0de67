package volume

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

const (
	// maxDrafts is how many drafts there are at most: each has a heartbeat block.
	maxDrafts = 64
	// cleanup is the Job of a draft whose space only has to be given back.
	cleanup = "cleanup"
)

// Draft is space that one host fills, and that nothing else uses yet. It ends by Commit or Drop.
// The caller sets the first four fields.
type Draft struct {
	ID string `json:"id"` // see NewDraft
	// Keeper names the session that writes to it. That has to be fenced before another drops it.
	Keeper string `json:"keeper"`
	// Job and VM are for messages.
	Job string `json:"job"`
	VM  string `json:"vm"`

	// Changes is the UUID of the VM whose disks it replaces or grows, and Disk the one that grows.
	Changes string `json:"changes,omitempty"`
	Disk    string `json:"disk,omitempty"`
	// Claims counts the calls of Claim, so that of two hosts only one gets it.
	Claims  int                 `json:"claims,omitempty"`
	Slot    int                 `json:"slot"` // of its heartbeat
	Extents map[string][]Extent `json:"extents"`

	// Only Reserve's caller has these: the blocks to fill, and the VM that they are laid out for.
	blank []Extent
	shape Definition
	empty int // how many disks at the end of shape get no content
}

// NewDraft returns a draft that isn't on the volume yet.
func NewDraft(keeper, job, vm string) Draft {
	return Draft{ID: strings.ToLower(randomGUID().String()), Keeper: keeper, Job: job, VM: vm}
}

// Goal is what a draft becomes: a *Copy or a Growth.
type Goal interface {
	// reserve allocates for a draft, unless commit would fail.
	reserve(u *update, d *Draft) error
	// commit puts the draft's space to use, and returns the space that this replaces.
	commit(u *update, d Draft) (old areas, err error)
}

func (d *definitions) draft(of Draft) int {
	return slices.IndexFunc(d.drafts, func(is Draft) bool { return is.ID == of.ID && is.Claims == of.Claims })
}

func (u *update) addDraft(d *Draft) error {
	for d.Slot = 0; d.Slot < maxDrafts; d.Slot++ {
		if !slices.ContainsFunc(u.drafts, func(other Draft) bool { return other.Slot == d.Slot }) {
			u.drafts = append(u.drafts, *d)
			return nil
		}
	}
	return fmt.Errorf("%w: %d copies are under way, which is the limit", ErrFull, maxDrafts)
}

// undrafted fails while a draft is about to change a VM's disks. One that grows a disk also writes
// to the unused end of that disk's area.
func (u *update) undrafted(vm Definition) error {
	for _, d := range u.drafts {
		if strings.EqualFold(d.Changes, vm.UUID) {
			return fmt.Errorf("VM %s: %w (%s); wait for its end", vm.Name, ErrDrafted, d.Job)
		}
	}
	return nil
}

func (v *Volume) reserve(u *update, d *Draft, g Goal) error {
	if !v.extentsAllowed() {
		return fmt.Errorf("VM %s: a %s job: %w", d.VM, d.Job, ErrOldFormat)
	}
	d.Extents = areas{}
	if err := u.addDraft(d); err != nil { // first, so that each allocation sees the ones before
		return err
	}
	err := g.reserve(u, d)
	u.drafts[len(u.drafts)-1] = *d
	return err
}

// CanReserve fails if Reserve would. It changes nothing.
func (v *Volume) CanReserve(ctx context.Context, d Draft, g Goal) error {
	_, err := v.tryWithoutScratch(ctx, func(u *update) error { return v.reserve(u, &d, g) })
	return err
}

// Reserve allocates a draft for a goal. The caller then shows by Beat that it is alive, and fills
// the draft: see Draft.Zero and Draft.Fill.
func (v *Volume) Reserve(ctx context.Context, d Draft, g Goal) (Draft, error) {
	asked := d
	err := v.updateFirst(ctx, func(u *update) error {
		d = asked
		return v.reserve(u, &d, g)
	})
	return d, err
}

// Commit puts a filled draft to use, in one update. On a thin volume the draft then has the space
// that it has replaced, so the caller drops it in any case.
func (v *Volume) Commit(ctx context.Context, d Draft, g Goal) error {
	// Once it has the lock it isn't cancelled: a job that has failed should have changed nothing.
	return v.updateFor(ctx, context.WithoutCancel(ctx), func(u *update) error {
		i := u.draft(d)
		if i < 0 {
			return ErrDraftLost
		}
		u.drafts = slices.Delete(u.drafts, i, i+1)
		old, err := g.commit(u, d)
		if len(old) > 0 && v.thin() != nil {
			d.Job, d.Changes, d.Extents = cleanup, "", old
			u.drafts = append(u.drafts, d)
		}
		return err
	})
}

// HasDraft reports whether a draft is on the volume, and nobody has claimed it since.
func (v *Volume) HasDraft(ctx context.Context, d Draft) (bool, error) {
	now, _, err := v.load(ctx)
	return err == nil && now.draft(d) >= 0, err
}

// Claim makes a draft a keeper's, to drop it. Its former keeper doesn't write any more: it has
// stopped, or was fenced. ErrDraftLost: it was committed, dropped or claimed since d was read.
func (v *Volume) Claim(ctx context.Context, d Draft, keeper string) (Draft, error) {
	err := v.update(ctx, func(u *update) error {
		i := u.draft(d)
		if i < 0 {
			return ErrDraftLost
		}
		u.drafts[i].Keeper, u.drafts[i].Claims = keeper, d.Claims+1
		d = u.drafts[i]
		return nil
	})
	return d, err
}

// Drop frees the space of a draft that the caller has just claimed. A thin volume gets it back
// through b, which is the volume as long as the draft is the caller's. The spool stays written.
func (v *Volume) Drop(ctx context.Context, b Blocks, d Draft) error {
	if err := Settle(ctx, v.b); err != nil { // a write that was given up may be under way
		return err
	}
	if t, ok := b.(thin); ok && t.Thin() {
		spool, err := v.Spool(ctx)
		if err != nil {
			return err
		}
		if err := v.unmap(ctx, t, without(areas(d.Extents).all(), spool.extents)); err != nil {
			return err
		}
	}
	return v.update(ctx, func(u *update) error {
		i := u.draft(d)
		if i < 0 {
			return ErrDraftLost
		}
		u.drafts = slices.Delete(u.drafts, i, i+1)
		return nil
	})
}

// Bytes is the size of a draft's space.
func (v *Volume) Bytes(d Draft) uint64 {
	_, bs := v.b.Capacity()
	return blocksOf(areas(d.Extents).all()) * uint64(bs)
}

// Beat is a draft's heartbeat. It changes as long as the keeper is alive.
type Beat struct {
	Nonce   uint64
	Percent int // of the work
}

func (v *Volume) beatLBA(d Draft) uint64 { return v.lba(beatAt + uint64(d.Slot)*arbiterStride) }

// Beat writes a new heartbeat. It needn't be durable, and does no harm if it lands late.
func (v *Volume) Beat(ctx context.Context, d Draft, percent int) error {
	_, bs := v.b.Capacity()
	block := make([]byte, bs)
	_, _ = rand.Read(block[:8]) // it never fails
	block[8] = byte(percent)
	return v.b.Write(ctx, v.beatLBA(d), block)
}

// LastBeat reads a draft's heartbeat.
func (v *Volume) LastBeat(ctx context.Context, d Draft) (Beat, error) {
	_, bs := v.b.Capacity()
	block := make([]byte, bs)
	err := v.b.Read(ctx, v.beatLBA(d), block)
	return Beat{binary.LittleEndian.Uint64(block), min(100, int(block[8]))}, err
}
