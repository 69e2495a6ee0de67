package hostset

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/settings"
)

// state is the content of settings.json.
type state struct {
	// Staged is the difference that Apply writes.
	Staged Values `json:"staged,omitempty"`
	// Old is the difference that undoes the change on trial.
	Old Values `json:"old,omitempty"`
	Terms
	// Undone are the paths of the last trial, if it was undone.
	Undone []string `json:"undone,omitempty"`
	// Missed means that this host lacks the partner's change of the volume, having undone it.
	Missed bool `json:"missed,omitempty"`

	// Chosen means that a user has set the password, which the console then doesn't show.
	Chosen bool `json:"password_chosen,omitempty"`

	Versions map[string]Version `json:"versions,omitempty"`
	// Partner is the key of the host for which the volume's versions hold.
	Partner string `json:"partner,omitempty"`

	// New means that the host has yet to inherit missing settings from its first partner.
	New bool `json:"new,omitempty"`
	// Deliberate are the fields that were last set for this host only.
	Deliberate []string `json:"deliberate,omitempty"`
	// PartnerUPS is kept for the host that replaces the partner.
	PartnerUPS Values `json:"partner_ups,omitempty"`

	// Excluded lets backup.exclude follow renames.
	Excluded exclusions `json:"excluded,omitzero"`
}

// Terms are the conditions of the change that is staged or on trial.
type Terms struct {
	// NeedsVolume means that the trial fails if the host loses its volume.
	NeedsVolume bool `json:"needs_volume,omitempty"`
	// Worked means that the host reached its volume and its partner before the change.
	Worked bool `json:"worked,omitempty"`
	// Alone means that the change isn't sent to the partner.
	Alone bool `json:"alone,omitempty"`
	// Adopted means that the change comes from the partner, where a user has confirmed it.
	Adopted bool `json:"adopted,omitempty"`
}

// Store has a host's settings. It isn't safe for concurrent use.
type Store struct {
	files Files
	name  string // the host's default name
	state
	deadline time.Time // of the trial; zero until Begin
}

// Open reads the state. It undoes a trial that the last process left and returns its paths, since a
// host that lost power before the confirmation must come back as it was. An error means that the
// undo failed, but the store is still usable.
func Open(files Files, defaultName string) (s *Store, undone []string, err error) {
	s = &Store{files: files, name: defaultName}
	if json.Unmarshal([]byte(readText(files.statePath())), &s.state) != nil {
		s.state = state{} // missing or damaged, so host.json applies as it is
	}
	if len(s.Old) > 0 {
		undone, err = s.Undo()
	}
	return s, undone, err
}

// save makes next the state, once it is on the disk.
func (s *Store) save(next state) error {
	b, _ := json.Marshal(next)
	if err := s.files.write(s.files.statePath(), b); err != nil {
		return err
	}
	s.state = next
	return nil
}

// Active returns the settings in effect.
func (s *Store) Active() Values {
	v := s.files.read()
	if v["name"] == "" {
		v.setText("name", s.name)
	}
	return v
}

// Wanted returns the settings as they will be once the staged ones apply.
func (s *Store) Wanted() Values { return s.Active().with(s.Staged) }

// Plan is the effect that a change would have.
type Plan struct {
	Next Values // all settings afterwards
	// Changed is the difference to Wanted. Live is the part of it that applies at once, and Staged
	// all that waits for Apply afterwards.
	Changed, Live, Staged Values
	// Given is Changed plus paths set to their current value, since the partner may lack them.
	Given Values
	// named lists every field in the patch, even one that it removes and that isn't set.
	named []string
}

// Stages reports whether the change leaves something for Apply that wasn't staged before.
func (p Plan) Stages() bool { return len(p.Staged) > 0 && len(p.Changed.without(live...)) > 0 }

// ErrOnTrial refuses a change that would have to be staged.
var ErrOnTrial = errors.New("the last change of network or storage waits for its confirmation: confirm or undo it first")

// Plan checks a merge patch, and changes nothing.
func (s *Store) Plan(patch []byte, f Facts) (Plan, error) {
	next, err := s.Wanted().Patched(patch)
	if err != nil {
		return Plan{}, err
	}
	p, err := s.plan(next, f)
	given, _ := Values{}.Patched(patch) // the patch has parsed above
	maps.Copy(given, p.Changed)
	p.Given = given
	var fields map[string]any
	text, _ := settings.Clean(patch) // likewise
	_ = json.Unmarshal(text, &fields)
	for name := range fields {
		p.named = append(p.named, strings.ToLower(name))
	}
	return p, err
}

func (s *Store) plan(next Values, f Facts) (Plan, error) {
	active := s.Active()
	wanted := active.with(s.Staged)
	f.DefaultName = s.name
	next, err := Check(wanted, next, f)
	if err != nil {
		return Plan{}, err
	}
	// The mirror's removal would apply at once, before a staged change of the volume.
	if !next.Has("mirror") && (active.usesMirror() || s.Old.usesMirror()) {
		return Plan{}, errors.New("the mirror is the volume: move that elsewhere first")
	}
	diff := active.to(next)
	p := Plan{Next: next, Changed: wanted.to(next), Live: diff.only(live...), Staged: diff.without(live...)}
	// A first volume applies at once, as no VM can depend on it.
	if !active.Has("volume") && len(p.Staged.without("volume")) == 0 {
		p.Live, p.Staged = diff, nil
	}
	if len(p.Staged) > 0 && len(p.Staged.filter(isCHAP)) == len(p.Staged) && !s.OnTrial() {
		p.Live, p.Staged = diff, nil // each login reads these anew
	}
	if s.OnTrial() && len(p.Staged) > 0 {
		return Plan{}, ErrOnTrial
	}
	return p, nil
}

// Commit writes what is live, and stages the rest.
func (s *Store) Commit(p Plan, t Terms, now time.Time) error {
	next := s.state
	if len(p.Changed.without(live...)) > 0 && !s.OnTrial() {
		next.Staged, next.Terms, next.Undone = p.Staged, t, nil
		// A staged volume that was for this host only, or came from the partner, stays unshared.
		if s.Staged.Has("volume") && !t.Adopted {
			next.Alone = s.Alone || s.Adopted || t.Alone && p.Changed.Has("volume")
		}
	}
	next.Deliberate = slices.DeleteFunc(slices.Clone(s.Deliberate), func(name string) bool {
		return slices.Contains(p.named, name) || p.Changed.Has(name)
	})
	if t.Alone {
		next.Deliberate = append(next.Deliberate, p.named...)
	}
	next.Missed = s.Missed && !p.Given.Has("volume") && !p.Changed.Has("volume")
	next.Chosen = s.Chosen || p.Changed.Has(Password) || p.Given.Has(Password)
	if !t.Alone && !t.Adopted { // the partner gets a change on trial when it is confirmed
		next.Versions = s.bumped(p.Given.filter(func(path string) bool { return !risky(p.Staged.only(field(path))) }), now)
	}
	// The state goes first: a full disk then refuses the change before any of it applies.
	before, active := s.state, s.Active()
	if err := s.save(next); err != nil {
		return err
	}
	if err := s.files.store(active.with(p.Live), p.Live); err != nil {
		return errors.Join(err, s.files.store(active, s.Active().to(active)), s.save(before))
	}
	return nil
}

// riskyPart is the part of a difference that can cut the host off.
func riskyPart(diff Values) Values { return diff.only(slices.Concat(network, []string{"volume"})...) }

func risky(diff Values) bool { return len(riskyPart(diff)) > 0 }

// Apply writes the staged values, and puts them on trial if they are risky. No VM may be on the
// host.
func (s *Store) Apply() error {
	staged, active := s.Staged, s.Active()
	if len(staged) == 0 {
		return nil
	}
	next := s.state
	if risky(staged) {
		next.Old = riskyPart(active.with(staged).to(active))
		written, _, err := s.files.written()
		if err == nil {
			err = s.files.write(s.files.reservePath(), render(written, active, staged))
		}
		if err == nil {
			err = s.save(next)
		}
		if err != nil {
			return err
		}
	}
	if err := s.files.store(active.with(staged), staged); err != nil {
		return err
	}
	next.Staged = nil
	return s.save(next)
}

// OnTrial reports whether a change waits for its confirmation.
func (s *Store) OnTrial() bool { return len(s.Old) > 0 }

// Begin sets the deadline of a trial, unless it has one.
func (s *Store) Begin(deadline time.Time) {
	if s.OnTrial() && s.deadline.IsZero() {
		s.deadline = deadline
	}
}

// Running reports whether a trial has a deadline.
func (s *Store) Running() bool { return !s.deadline.IsZero() }

// Expired reports whether that deadline has passed.
func (s *Store) Expired(now time.Time) bool { return s.Running() && now.After(s.deadline) }

// Confirm keeps the change on trial.
func (s *Store) Confirm(now time.Time) error {
	next := s.state
	if !s.Alone && !s.Adopted {
		next.Versions = s.bumped(s.Old, now)
	}
	next.Old, next.Terms = nil, Terms{}
	if err := s.save(next); err != nil {
		return err
	}
	s.deadline = time.Time{}
	_ = os.Remove(s.files.reservePath()) // the next trial replaces it anyway
	return nil
}

// Undo restores the values from before the trial, and drops the staged ones that would go on trial.
func (s *Store) Undo() (paths []string, err error) {
	paths = s.Old.Paths()
	active := s.Active()
	old := active.with(s.Old)
	if err := s.files.store(old, active.to(old)); err != nil && os.Rename(s.files.reservePath(), s.files.Config) != nil {
		return nil, fmt.Errorf("undo the change of %s: %w", strings.Join(paths, ", "), err)
	}
	s.Missed = s.Missed || s.Adopted && (s.Old.Has("volume") || s.Staged.Has("volume"))
	s.Staged = s.Staged.without(network...).without("volume")
	s.Old, s.Terms, s.Undone, s.deadline = nil, Terms{}, paths, time.Time{}
	return paths, s.save(s.state) // if this fails, the next start undoes it once more
}

// Describe returns the settings without secrets, as they would be after p if that isn't nil.
func (s *Store) Describe(p *Plan, now time.Time) api.Settings {
	values, staged := s.Wanted(), s.Staged
	out := api.Settings{Shared: Shared, Secrets: []string{}}
	if p != nil {
		values, staged, out.Changed = p.Next, p.Staged, p.Changed.Paths()
	}
	shown, set := values.redacted()
	out.Fields = shown.object()
	for _, path := range set {
		if path != Password || s.Chosen || slices.Contains(out.Changed, path) {
			out.Secrets = append(out.Secrets, path)
		}
	}
	out.Restart = staged.Paths()
	switch {
	case s.OnTrial():
		left := api.ConfirmWithin
		if s.Running() {
			left = max(0, s.deadline.Sub(now))
		}
		out.Unconfirmed = &api.Unconfirmed{Fields: s.Old.Paths(), SecondsLeft: new(int(math.Ceil(left.Seconds())))}
	case risky(staged):
		out.Unconfirmed = &api.Unconfirmed{Fields: riskyPart(staged).Paths()}
	case len(s.Undone) > 0:
		out.Undone = "the change of " + strings.Join(s.Undone, ", ") + " wasn't confirmed, and was undone"
	}
	return out
}

// bumped returns the versions with a new one for each shared path of diff.
func (s *Store) bumped(diff Values, now time.Time) map[string]Version {
	versions := map[string]Version{}
	maps.Copy(versions, s.Versions)
	v := Version{At: now.UnixMilli(), By: s.name}
	for _, old := range versions { // a clock that is behind must not lose the change
		v.At = max(v.At, old.At+1)
	}
	for path := range diff.only(Shared...) {
		versions[path] = v
	}
	for _, path := range jointPaths {
		if diff.Has(field(path)) {
			versions[path] = v
		}
	}
	return versions
}
