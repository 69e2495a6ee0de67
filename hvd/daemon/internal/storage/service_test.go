package storage_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest/storagetest"
)

func TestBothHostsFollowTheDefinitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := daemontest.NewPair(t)
		s := storagetest.New(t, p)
		p.Start()
		s.Create("db")
		time.Sleep(2 * daemontest.Poll)
		for _, h := range []*storagetest.Host{s.A, s.B} {
			if line, defs := h.Service.Line(), h.Fleet.Definitions(); line != "ok" || len(defs) != 1 {
				t.Errorf("host %s: the volume is %q, with %v", h.Name, line, defs)
			}
		}
	})
}
