package storage

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
)

// TestFenceAfterTargetRestart: a daemon hangs with a write under way, the target restarts, and
// the partner fences the daemon and reuses the block. The old write must not land.
func TestFenceAfterTargetRestart(t *testing.T) {
	tg, ctx := startTarget(t, 64<<20), deadline(t)
	for slot := range 2 {
		joined(ctx, t, tg, nexus.OfVM("a", slot), nexus.ISID(slot)).Close()
	}
	var m member
	wake := make(chan struct{})
	a, err := iscsi.Dial(ctx, iscsi.Config{
		Portal: tg.Portal(), Target: tg.IQN(), User: targetUser, Secret: targetSecret,
		Initiator: nexus.Initiator("a"), ISID: nexus.ISID(nexus.Daemon),
		OnReconnect: func(ctx context.Context, s *iscsi.Session) error { <-wake; return m.rejoin(ctx, s) },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	m.joined.Store(true)
	if _, err := m.join(ctx, a); err != nil {
		t.Fatal(err)
	}
	if tg, err = tg.Restart(ctx); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tg.Stop)
	late := make(chan error, 1)
	go func() { late <- a.Write(ctx, 9, bytes.Repeat([]byte("a"), 512)) }()
	b := joined(ctx, t, tg, nexus.Initiator("b"), nexus.ISID(nexus.Daemon))
	block := bytes.Repeat([]byte("b"), 512)
	err = errors.Join(b.Fence(ctx, a.Port()), b.Write(ctx, 9, block), b.Sync(ctx))
	close(wake)
	lateErr := <-late
	if err := errors.Join(err, b.Read(ctx, 9, block)); err != nil {
		t.Fatal(err)
	}
	if block[0] != 'b' {
		t.Errorf("the fenced daemon's write has landed (its error: %v)", lateErr)
	}
}
