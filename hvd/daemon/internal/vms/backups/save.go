package backups

import (
	"encoding/json"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
)

// savePauses is how often the ages of the backups are saved, in units of Config.Pause. A restart
// loses what has passed since.
const savePauses = 5

// load returns the report that this host has saved before its start.
func load(cfg Config) (saved schedule.Report) {
	text, err := cfg.Load()
	if err != nil || json.Unmarshal(text, &saved) != nil {
		return schedule.Report{} // The partner and the destination know most of it.
	}
	return saved
}

// saving is when the report was last saved, and which.
type saving struct {
	at       time.Time
	revision uint64
}

// save stores the report, so that a restart of both hosts ends no warning and forgets no damage.
func (s *Service) save(last *saving) {
	report := s.Report()
	aged := report.Scheduled && time.Since(last.at) >= savePauses*s.cfg.Pause
	if report.Destination == "" || report.Revision() == last.revision && !aged {
		return
	}
	text, _ := json.Marshal(report) // It has only strings, numbers and times.
	if err := s.cfg.Save(text); err != nil {
		s.cfg.Log("backup state", "the state of the backups can't be saved: "+err.Error())
		return
	}
	*last = saving{time.Now(), report.Revision()}
}
