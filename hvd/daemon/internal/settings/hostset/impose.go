package hostset

import (
	"encoding/json"
	"errors"
	"maps"
	"time"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

// Replaced returns the settings in effect with value in place of a whole field, and checks them.
// A nil value removes the field.
func (s *Store) Replaced(name string, value any, f Facts) (Values, error) {
	if s.OnTrial() {
		return nil, ErrOnTrial
	}
	b, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	active := s.Active()
	f.DefaultName = s.name
	return Check(active, active.without(name).merged(map[string]json.RawMessage{name: b}), f)
}

// Impose writes what Replaced returns, at once and without a trial, and returns the difference. The
// caller has made sure that it works, and that no VM depends on the old value.
func (s *Store) Impose(name string, value any, f Facts, now time.Time) (Values, error) {
	values, err := s.Replaced(name, value, f)
	if err != nil {
		return nil, err
	}
	before, next, active := s.state, s.state, s.Active()
	diff := active.to(values).only(name)
	whole := values.only(name)
	maps.Copy(whole, diff) // with the removed paths
	next.Staged, next.Versions = s.Staged.without(name), s.bumped(whole, now)
	if err := s.save(next); err != nil {
		return nil, err
	}
	if err := s.files.store(active.with(diff), diff); err != nil {
		return nil, errors.Join(err, s.save(before))
	}
	return diff, nil
}

func (v Values) usesMirror() bool { return v.Text("volume.portal") == hostcfg.MirrorPortal }
