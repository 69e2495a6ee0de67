package server

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func TestLongReportIsNotCut(t *testing.T) {
	var r importReport
	long := api.DiskFinding{Text: strings.Repeat("t", 300), Cure: strings.Repeat("c", 300) + "!"}
	r.filled(api.Disk{Name: "root", Findings: []api.DiskFinding{long, long}}, 0)
	r.note("the last note")
	want := "it is imported from ESXi; disk root is complete; " + long.Text + ". " + long.Cure + "; the last note; the job's report has more"
	if got := api.OneLine(r.text()); got != want || len(r.Findings) != 2 || len(r.Notes) != 1 {
		t.Errorf("%s\n%+v", got, r.JobReport)
	}
}
