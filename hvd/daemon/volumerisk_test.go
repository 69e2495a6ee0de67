package daemon

import (
	"context"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
)

func TestStatusNamesAnUnsafeTarget(t *testing.T) {
	h := newHost(t, goodConfig)
	h.format(t)
	open := h.opt.Open
	h.opt.Open = func(ctx context.Context, l storage.Login) (storage.Store, error) {
		s, err := open(ctx, l)
		s.WriteBack = func() bool { return true }
		return s, err
	}
	h.start(t)
	h.statusSays(t, h.client(t, "s3cret"), "The storage isn't safe: ")
}
