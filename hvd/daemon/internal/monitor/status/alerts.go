package status

import "github.com/duet-ft/duet/hvd/api"

// alerts lowers the grade for a channel that has failed: a script that watches the pair may be the
// only way left to its owner.
func (f Facts) alerts(s *api.Status) {
	s.NoAlerts = f.Probes.NoAlerts
	for _, c := range s.Components {
		if c.Kind == api.ComponentAlerts && c.State == failure {
			lower(s, c)
		}
	}
}
