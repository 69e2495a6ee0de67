package daemon

import (
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func TestRollbackKeepsADiskThatWasAdded(t *testing.T) {
	t.Parallel()
	h, ctx := startThreeDisks(t), deadline(t)
	done := h.ended(t, h.c, api.JobDone)
	done(h.c.TakeSnapshot(ctx, "web", api.SnapshotRequest{Name: "s"}))
	succeeds(t, errOf(h.c.AddDisk(ctx, "web", "archive", 2<<20)))
	h.ready(t, h.c, "web", "archive")
	h.idle()
	h.fill("xyzA")
	succeeds(t, errOf(h.c.Redefine(ctx, "web", []byte(`{"up_port": 80}`))))
	p, err := h.c.PreviewCopy(ctx, api.PreviewRequest{Kind: api.JobRollback, VM: "web", Snapshot: "s"})
	if err != nil || p.Original != "" || !slices.Contains(p.Lines, "Setting up_port is removed; it is 80 now.") ||
		!slices.Contains(p.Lines, "Disk archive (2 MiB) isn't in the saved state, and is kept as it is.") {
		t.Errorf("the preview is %+v, %v", p, err)
	}
	room := freeBytes(t, h.v)
	says(t, done(h.c.RollBack(ctx, "web", "s")), "disk archive isn't in the saved state, and is kept")
	h.has("web", "root 1 0 r, swap 2 4096 s, data 1 0 d, archive 2 0 A")
	if got := freeBytes(t, h.v); got != room {
		t.Errorf("%d bytes are free, and %d were", got, room)
	}
}

func TestCloneIsDisconnectedOnRequest(t *testing.T) {
	t.Parallel()
	h, ctx := startThreeDisks(t), deadline(t)
	done := h.ended(t, h.c, api.JobDone)
	succeeds(t, errOf(h.c.Redefine(ctx, "web", []byte(`{"more_nics": [{"vlan": 20}]}`))))
	done(h.c.TakeSnapshot(ctx, "web", api.SnapshotRequest{Name: "s"}))
	for r, want := range map[api.CloneRequest]uint8{
		{Name: "now", Disconnected: true}: 3, {Name: "then", Snapshot: "s", Disconnected: true}: 3, {Name: "script"}: 0,
	} {
		p, err := h.c.PreviewCopy(ctx, api.PreviewRequest{Kind: api.JobClone, VM: "web", Snapshot: r.Snapshot})
		if err != nil || p.Original != "web" {
			t.Errorf("the preview is %+v, %v", p, err)
		}
		done(h.c.CloneVM(ctx, "web", r))
		if def, err := h.v.Definition(ctx, r.Name); err != nil || def.LinksDown() != want {
			t.Errorf("%+v: cards %b are disconnected, %v", r, def.LinksDown(), err)
		}
	}
}

func TestPreviewNamesAnOlderPartner(t *testing.T) {
	t.Parallel()
	h := newHost(t, goodConfig)
	h.used(t)
	p, err := h.serving(t).PreviewCopy(deadline(t), api.PreviewRequest{Kind: api.JobClone, VM: "db"})
	if err != nil || p.Original != "db" || p.CannotDisconnect == "" {
		t.Errorf("the preview is %+v, %v", p, err)
	}
}
