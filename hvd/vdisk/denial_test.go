package vdisk

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// TestLossIsDenied has two VMs on one file of Linux's. The flush of one gets the error for
// a write of the other. If that write is lost, no event may say that no data is.
func TestLossIsDenied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, file := onPageCache(t)
		web := newDesk(t, db.memory)
		web.Disks = db.Disks
		var mu sync.Mutex
		var told []string
		for _, d := range []*desk{db, web} {
			d.Event = func(e api.Event) {
				e = eventtext.Explain(e, "")
				mu.Lock()
				defer mu.Unlock()
				told = append(told, e.Text, e.Meaning)
			}
			d.Live(t.Context(), false)
		}
		db.told(blk.OpWrite, 8, 7, true)
		synctest.Wait()
		web.told(blk.OpWrite, 800, 1, true)
		web.told(blk.OpFlush, 0, 0, true)
		web.Drain(t.Context())
		db.told(blk.OpFlush, 0, 0, true)
		db.Drain(t.Context())
		mu.Lock()
		defer mu.Unlock()
		if all := strings.Join(told, " "); file.medium[8] != 7 && strings.Contains(all, "loses no data") {
			t.Errorf("an acknowledged write is lost, and the owner reads: %s", all)
		}
	})
}
