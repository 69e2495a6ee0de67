package history

import (
	"slices"
	"time"
)

type Reply struct {
	Records string `json:"records"`
	// Generation changes when the host has gained older history, as after a restart.
	Generation int64 `json:"generation"`
}

// Puller keeps a store up to date with the partner's. The zero value is ready.
type Puller struct {
	whole      []string // the VMs whose older history was fetched
	generation int64
	last       time.Time
}

// Pull fetches the newest records of VMs, and all of them where there may be a gap.
func (p *Puller) Pull(s *Store, ids []string, now time.Time, ask func(Query) (Reply, error)) error {
	// Use the wall clock: after a clock step, records that Merge rejected must be fetched again.
	if now.Round(0).Sub(p.last).Abs() > RecentWithin {
		p.whole = nil
	}
	fetch := func(q Query) error {
		if len(q.VMs) > 0 {
			r, err := ask(q)
			if err != nil {
				return err
			}
			if q.Recent && r.Generation != p.generation {
				p.whole, p.generation = nil, r.Generation
			}
			s.Merge([]byte(r.Records), now)
		}
		return nil
	}
	if err := fetch(Query{VMs: ids, Recent: true}); err != nil {
		return err
	}
	p.last = now.Round(0)
	missing := slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		return slices.Contains(p.whole, id)
	})
	for span := range Spans {
		if err := fetch(Query{VMs: missing, Span: span}); err != nil {
			return err
		}
	}
	p.whole = ids
	return nil
}
