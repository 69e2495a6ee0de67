package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/image/tier"
)

// measuredAt returns the times of a VM's hour that have a value.
func measuredAt(ctx context.Context, c *api.Client, vm string) (times []int64) {
	h, _ := c.History(ctx, vm, " Hour") // none until the VM is known
	for i, x := range h.Series[api.SeriesCPU] {
		if x != nil {
			times = append(times, h.Times[i])
		}
	}
	return times
}

// withDB defines the VM db, and waits until its disk is ready and it has a history.
func withDB(t *testing.T, h *host) (c *api.Client, first int64, end func()) {
	t.Helper()
	ctx := deadline(t)
	if _, err := define.Create(ctx, h.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	end = h.start(t)
	c = h.client(t, "s3cret")
	h.eventually(t, "a history", func() bool {
		v, err := c.VM(ctx, "db")
		return err == nil && v.DiskWork == nil && len(measuredAt(ctx, c, "db")) > 0
	})
	return c, measuredAt(ctx, c, "db")[0], end
}

// TestHistoryOutlivesPrimary has a host that was off fetch the history, and keep it by itself.
func TestHistoryOutlivesPrimary(t *testing.T) {
	a, b := both(t)
	_, first, endA := withDB(t, a)
	for range 2 {
		endB := b.start(t)
		c := b.client(t, "s3cret")
		b.eventually(t, "b has it", func() bool { return slices.Contains(measuredAt(deadline(t), c, "db"), first) })
		endA()
		endB()
	}
}

// TestHistoryFollowsVM also has a directory that can't be used.
func TestHistoryFollowsVM(t *testing.T) {
	tier.In(t, "slow")
	h, ctx := newHost(t, goodConfig), deadline(t)
	if err := os.WriteFile(filepath.Join(h.dir, "history"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c, first, _ := withDB(t, h)
	h.eventually(t, "the log tells", func() bool { return h.count("history can't be read or saved") == 1 })
	h.eventually(t, "the next step", func() bool { return time.Now().Unix() > first+12 })
	h.eventually(t, "a new name", func() bool { _, err := c.Rename(ctx, "db", "web"); return err == nil })
	h.eventually(t, "web has it", func() bool { return slices.Contains(measuredAt(ctx, c, "web"), first) })

	_, span := c.History(ctx, "web", "year")
	_, history := c.History(ctx, "db", api.SpanDay)
	_, cost := c.Cost(ctx, "db")
	for i, err := range []error{span, history, cost} {
		if e := (*api.Error)(nil); !errors.As(err, &e) || e.Status != []int{400, 404, 404}[i] {
			t.Errorf("refusal %d: %v", i, err)
		}
	}

	h.eventually(t, "web is deleted", func() bool { return c.Delete(ctx, "web") == nil })
	if _, err := c.Create(ctx, definition("web", 64)); err != nil {
		t.Fatal(err)
	}
	h.eventually(t, "the new web has a history of its own", func() bool {
		times := measuredAt(ctx, c, "web")
		return len(times) > 0 && times[0] > first
	})
}

func TestMetricsWithOlderPartner(t *testing.T) {
	a, b := both(t)
	a.bareLink(t, "a", func(*link.Link) {})
	ctx := deadline(t)
	if _, err := define.Create(ctx, b.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	b.start(t)
	c := inSession(t, b)
	b.eventually(t, "the cost says why there is none", func() bool {
		cost, _ := c.Cost(ctx, "db")
		return strings.Contains(cost.Note, "has an older release")
	})
	if h, err := c.History(ctx, "db", api.SpanMonth); err != nil || len(h.Times) == 0 {
		t.Errorf("%+v, %v", h, err)
	}
}

func TestHistoryIsSavedBeforePowerOff(t *testing.T) {
	h, ctx := newHost(t, goodConfig), deadline(t)
	canPowerOff(t, h)
	c, _, _ := withDB(t, h)
	h.eventually(t, "db is deleted, since it obeys no shutdown", func() bool { return c.Delete(ctx, "db") == nil })
	h.eventually(t, "a shutdown", func() bool { _, err := c.ShutdownHost(ctx, "", false); return err == nil })
	h.eventually(t, "it is saved, though the daemon hasn't ended", func() bool {
		saved, _ := os.ReadFile(filepath.Join(h.dir, "history", "points"))
		return len(saved) > 0 && h.count(poweredOff) == 1
	})
}
