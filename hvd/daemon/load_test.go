package daemon

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func TestLoadsOfBothHosts(t *testing.T) {
	a, _, ca, cb := scripted(t)
	for _, c := range []*api.Client{ca, cb} {
		a.eventually(t, "the status has both loads and the volume's space", func() bool {
			s, _ := c.Status(t.Context())
			known := map[string]bool{}
			for _, l := range s.Loads {
				known[l.Host] = 0 < l.AvailableBytes && l.AvailableBytes <= l.MemoryBytes
			}
			return known["a"] && known["b"] && 0 < s.VolumeFreeBytes && s.VolumeFreeBytes < s.VolumeBytes
		})
	}
}
