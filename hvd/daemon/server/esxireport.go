package server

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// importReport collects the outcome of an import that runs as a job.
type importReport struct {
	api.JobReport
	outcome []string
}

func (r *importReport) note(format string, args ...any) {
	r.Notes = append(r.Notes, api.OneLine(fmt.Sprintf(format, args...)))
}

func (r *importReport) filled(d api.Disk, _ int64) {
	r.outcome = append(r.outcome, cmp.Or(d.Note, "disk "+d.Name+" is complete"))
	for _, f := range d.Findings {
		r.outcome, r.Findings = append(r.outcome, f.Text+". "+f.Cure), append(r.Findings, f)
	}
}

// text is the job's line. It has only whole parts, as half a command is worse than none.
func (r *importReport) text() string {
	const more = "; the job's report has more"
	text, end := "it is imported from ESXi", ""
	for _, part := range append(r.outcome, r.Notes...) {
		longer := text + "; " + strings.TrimSpace(part)
		if api.OneLine(longer+more) == longer+more {
			text = longer
		} else {
			end = more
		}
	}
	return text + end
}
