package v020

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/history"
)

func TestHistoryInPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store history.Store
		q := history.Query{VMs: []string{"00000000-0000-4000-8000-000000000001", "00000000-0000-4000-8000-000000000002"}}
		for _, id := range q.VMs {
			store.Move(id, api.Move{At: time.Now(), Kind: api.MoveFailover, To: "b"})
		}
		share := func(q history.Query) history.Reply { return history.Reply{Records: string(store.Share(q, time.Now()))} }
		p := daemontest.NewPair(t)
		Serve(p.B.Link, Host{History: share})
		p.Start()
		got, err := History(t.Context(), p.A.Link, q)
		if err != nil || strings.Count(got.Records, "\n") != 2 || got.Records != share(q).Records {
			t.Errorf("%+v, %v", got, err)
		}
	})
}
