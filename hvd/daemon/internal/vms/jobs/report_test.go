package jobs

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func TestReportsGiveWayBeforeJobs(t *testing.T) {
	table := New("a", nil, nil)
	for range 3 {
		j := &Job{state: api.Job{Report: &api.JobReport{Notes: []string{strings.Repeat("n", maxListBytes/3)}}}}
		j.listed.Store(true)
		table.recent = append(table.recent, j)
	}
	if list := table.List(); len(list) != 3 || list[0].Report != nil || list[1].Report == nil || list[2].Report == nil {
		t.Errorf("%d jobs, or the wrong reports", len(list))
	}
}
