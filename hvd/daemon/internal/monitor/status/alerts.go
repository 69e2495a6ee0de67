package status

import "github.com/duet-ft/duet/hvd/api"

// alerts lowers the grade if an alert channel has failed, since a script that watches the status
// may then be the only way to reach the owner.
func (f Facts) alerts(s *api.Status) {
	s.NoAlerts = f.Probes.NoAlerts
	for _, c := range s.Components {
		if c.Kind == api.ComponentAlerts && c.State == failure {
			lower(s, c)
		}
	}
}
