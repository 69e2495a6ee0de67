package daemon

import (
	"context"
	"encoding/json"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// callImpose has the partner impose settings.
const callImpose = "impose settings"

// imposed is the whole of "mirror" or "volume".
type imposed struct {
	Field string          `json:"field"`
	Value json.RawMessage `json:"value"`
}

func imposing(field string, value any) []imposed {
	b, _ := json.Marshal(value) // settings have only strings and numbers
	return []imposed{{field, b}}
}

// impose changes settings of this host without a trial, one after the other.
func (d *configurer) impose(_ context.Context, list []imposed) (struct{}, error) {
	facts, had := d.checkFacts(), d.config().Volume != nil
	return struct{}{}, withStore(d, func(s *hostset.Store) error {
		err := s.Meet(d.peerKey())
		for ; err == nil && len(list) > 0; list = list[1:] {
			var diff hostset.Values
			diff, err = s.Impose(list[0].Field, list[0].Value, facts, time.Now())
			if d.changed(diff); had && diff.Has("volume") { // the next instance logs in to the new one
				d.restartSoon()
			}
		}
		return err
	})
}

// imposeOnBoth fails only if this host does. A partner that misses the call adopts the settings
// when they are next shared.
func (d *configurer) imposeOnBoth(ctx context.Context, list []imposed) error {
	_, err := d.impose(ctx, list)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, probeLimit)
		defer cancel()
		_, _ = link.Call[struct{}](ctx, d.link, callImpose, list)
	}
	return err
}

// useVolume makes v the volume of both hosts. If they had another one, their instances restart. An
// external volume ends the mirror; its disks stay as they are.
func (d *configurer) useVolume(ctx context.Context, v *hostcfg.Volume) error {
	list := imposing("volume", v)
	if !v.IsMirror() {
		list = append(list, imposing("mirror", nil)...)
	}
	return d.imposeOnBoth(ctx, list)
}
