package status

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func TestSpool(t *testing.T) {
	for want, s := range map[string]api.Spool{
		"ok No backup spool is planned":                            {},
		"ok The backup spool has 2.0 GiB of the free space":        {PlannedBytes: 2 << 30, Bytes: 2 << 30},
		"warning The backup spool has only 512 MiB of the planned": {PlannedBytes: 2 << 30, Bytes: 512 << 20},
		"during the backup of db":                                  {PlannedBytes: 2 << 30, RefusedVM: "db"},
		"then run duet volume spool 1536M":                         {PlannedBytes: 1536 << 20, RefusedVM: "db"},
	} {
		got := ""
		for _, c := range Of(Facts{Spool: &s}).Components {
			if c.Kind == api.ComponentSpace && c.Name == "spool" {
				got = c.State + " " + c.Text + ". " + c.Fix
			}
		}
		if !strings.Contains(got, want) {
			t.Errorf("%+v: %q, want %q", s, got, want)
		}
	}
}
