package daemon

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/volume"
)

type failingBlocks struct {
	volume.Blocks
	errors *atomic.Uint64
}

func (b failingBlocks) SharedErrors() uint64 { return b.errors.Load() }

// TestWriteErrorStays: the alert outlasts the host that saw the error, and its partner's restart.
func TestWriteErrorStays(t *testing.T) {
	a, b := pairOf(t)
	a.format(t)
	open, failed := a.opt.Open, new(atomic.Uint64)
	a.opt.Open = func(ctx context.Context, l storage.Login) (storage.Store, error) {
		s, err := open(ctx, l)
		s.Blocks = failingBlocks{s.Blocks, failed}
		return s, err
	}
	endA, endB := a.start(t), b.start(t)
	c := b.client(t, "s3cret")
	inDoubt := func() bool {
		s, err := c.Status(t.Context())
		return err == nil && slices.ContainsFunc(s.Components, func(c api.Component) bool { return c.Reason == api.ReasonWritesInDoubt })
	}
	failed.Add(1)
	b.eventually(t, "the alert", func() bool {
		all, _ := c.Alerts(t.Context())
		return inDoubt() && slices.ContainsFunc(all.Active, func(a api.Alert) bool { return a.Reason == api.ReasonWritesInDoubt })
	})
	endA()
	endB()
	b.start(t)
	c = b.client(t, "s3cret")
	b.eventually(t, "the fault after a restart", inDoubt)
	if done, err := c.AcknowledgeAlerts(t.Context()); err != nil || !done.Any || inDoubt() {
		t.Errorf("acknowledged: %+v, %v", done, err)
	}
}

// TestWriteErrorNamesAllThatRun: one VM's session may get the error for another one's write.
func TestWriteErrorNamesAllThatRun(t *testing.T) {
	a, _ := pairOf(t)
	a.format(t)
	a.start(t)
	c := a.client(t, "s3cret")
	for _, name := range []string{"db", "unlucky"} {
		a.eventually(t, "VM "+name, func() bool {
			_, _ = c.Create(t.Context(), definition(name, 64)) // refused until the volume is there
			vm, err := c.VM(t.Context(), name)
			return err == nil && vm.Live
		})
	}
	a.eventually(t, "both names", func() bool {
		s, _ := c.Status(t.Context())
		return strings.Contains(s.Sentence, "lost other writes of db and unlucky")
	})
}
