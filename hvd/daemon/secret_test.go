package daemon

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// otherSecret is a LIO that has another CHAP secret for the partner's names, until that is mended.
type otherSecret struct {
	volume.Blocks
	mended *atomic.Bool
}

func (otherSecret) SplitsSwaps() bool { return true }

func (b otherSecret) Admits(context.Context, string) (bool, error) {
	if b.mended.Load() {
		return true, nil
	}
	return false, iscsi.ErrAuth
}

func TestRefusedSecretFailsTheStatus(t *testing.T) {
	a, b := pairOf(t)
	a.format(t)
	open, mended := a.opt.Open, new(atomic.Bool)
	a.opt.Open = func(ctx context.Context, l storage.Login) (storage.Store, error) {
		s, err := open(ctx, l)
		s.Blocks = otherSecret{s.Blocks, mended}
		return s, err
	}
	a.start(t)
	b.start(t)
	c := b.client(t, "s3cret")
	for _, fails := range []bool{true, false} {
		mended.Store(!fails)
		b.eventually(t, "the partner's status to follow", func() bool {
			s, err := c.Status(t.Context())
			return err == nil && fails == (s.State == api.StateFailed && strings.Contains(s.Sentence, "CHAP secret"))
		})
	}
}
