package monitor

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func TestLoadOfSilentPartner(t *testing.T) {
	var l loads
	l.partner.Store(&api.HostLoad{CPUPercent: 50})
	if got := l.of(api.Host{Name: "a", Peer: "b", Session: "lost"}); len(got) != 0 {
		t.Errorf("its last load still shows: %+v", got)
	}
}
