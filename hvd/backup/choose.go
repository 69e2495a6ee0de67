package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// ErrAmbiguous says that "the newest backup" may be another pair's or another VM's.
var ErrAmbiguous = errors.New("name the backup by its ID")

// Candidate is a backup in the folder of a VM's name. Pairs may share a destination, and several
// VMs may have had the name.
type Candidate struct {
	ID   string
	UUID string // empty if the manifest is damaged
	Own  bool   // the restoring pair has made it
	Time time.Time
}

// Maker says who made the backup. Another pair is known only by the four digits in its IDs.
func (c Candidate) Maker() string {
	switch {
	case c.Own:
		return "this pair"
	case !validID.MatchString(c.ID) || hasOrigin(c.ID, ""):
		return byHand
	}
	return "pair " + c.ID[len(idTime)+1:][:4]
}

const byHand = "duet vm backup"

// Wanted is what a restore without an ID is for.
type Wanted struct {
	UUID     string // of the pair's VM that has the name now; empty: there is none
	Replaces bool   // the restore takes the place of that VM
}

// Narrow returns those of a list, oldest first, that are backups of the wanted VM. It prefers the
// pair's own, and fails with ErrAmbiguous if that leaves several VMs or pairs, or if another VM's
// backup would replace the VM.
func (w Wanted) Narrow(all []Candidate) ([]Candidate, error) {
	list := slices.Clone(all)
	isVM := func(c Candidate) bool { return c.UUID != "" && strings.EqualFold(c.UUID, w.UUID) }
	if slices.ContainsFunc(list, isVM) {
		list = slices.DeleteFunc(list, func(c Candidate) bool { return !isVM(c) && c.UUID != "" })
	}
	if slices.ContainsFunc(list, func(c Candidate) bool { return c.Own }) {
		list = slices.DeleteFunc(list, func(c Candidate) bool { return !c.Own && c.Maker() != byHand })
	}
	uuids, makers := map[string]bool{}, map[string]bool{}
	for _, c := range list {
		uuids[strings.ToLower(c.UUID)], makers[c.Maker()] = true, true
	}
	delete(uuids, "")
	delete(makers, byHand)
	switch {
	case len(uuids) > 1 || len(makers) > 1:
		return nil, fmt.Errorf("several VMs or pairs have backups under this name, so %w; the newest of each: %s", ErrAmbiguous, newestOfEach(all))
	case w.Replaces && w.UUID != "" && len(uuids) > 0 && !uuids[strings.ToLower(w.UUID)]:
		return nil, fmt.Errorf("the backups under this name are of another VM; to restore one anyway, %w: %s", ErrAmbiguous, newestOfEach(all))
	}
	return list, nil
}

func newestOfEach(all []Candidate) string {
	var lines []string
	seen := map[string]bool{}
	for _, c := range slices.Backward(all) {
		if whose := fmt.Sprintf("(by %s, VM %.8s)", c.Maker(), c.UUID); !seen[whose] && len(lines) < 5 {
			seen[whose], lines = true, append(lines, c.ID+" "+whose)
		}
	}
	return strings.Join(lines, ", ")
}

// Newest returns the ID of the wanted VM's newest backup, even if that is damaged. origin is the
// restoring pair's, or empty if it isn't known.
func (w Wanted) Newest(ctx context.Context, dest Destination, vm, origin string) (string, error) {
	meant, err := lookUp(ctx, dest, vm, "")
	if err != nil {
		return "", err
	}
	var c catalog
	for _, part := range slices.Backward(meant) { // new backups go to the first folder that has the VM
		c = append(c, part.backups...)
	}
	var list []Candidate
	for _, s := range c {
		if s.m != nil {
			list = append(list, Candidate{s.id, s.m.UUID, origin != "" && s.m.Origin == origin, s.m.Time})
		} else {
			list = append(list, Candidate{ID: s.id, Own: origin != "" && hasOrigin(s.id, origin)})
		}
	}
	if list, err = w.Narrow(list); err != nil {
		return "", err
	}
	wanted := map[string]bool{}
	for _, b := range list {
		wanted[b.ID] = true
	}
	if s := slices.DeleteFunc(c, func(s *stored) bool { return !wanted[s.id] }).latest(); s != nil {
		return s.id, nil
	}
	return "", notFound(dest, vm, "")
}
