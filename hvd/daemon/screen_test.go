package daemon

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
)

// follower starts both hosts with VM db, and returns a client of b once that knows that the VM runs on a.
func follower(t *testing.T, a, b *host) *api.Client {
	t.Helper()
	if _, err := define.Create(deadline(t), a.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	a.start(t)
	b.start(t)
	onB, ctx := b.client(t, "s3cret"), deadline(t)
	b.eventually(t, "b follows VM db on a", func() bool {
		s, err := onB.Status(ctx)
		return err == nil && len(s.VMs) == 1 && s.VMs[0].Role == "secondary" && slices.Contains(s.VMs[0].Can, "console")
	})
	return onB
}

// TestScreenPassedOn asks host b for the screen of a's VM. The stream ends when b takes over, although a closes nothing.
func TestScreenPassedOn(t *testing.T) {
	a, b := both(t)
	onB, ctx := follower(t, a, b), deadline(t)
	var refused *api.Error
	if _, err := onB.OpenScreen(ctx, "db"); !errors.As(err, &refused) || refused.Reason != api.ReasonNoScreen || !strings.HasSuffix(refused.Line, "duet vm set db boot=firmware") {
		t.Errorf("without a screen: %v", err)
	}
	l, err := net.Listen("unix", filepath.Join(a.opt.RunDir, "db", vmsock.ScreenName))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		if c, err := l.Accept(); err == nil {
			defer c.Close()
			io.Copy(c, c)
		}
	}()
	conn, err := onB.OpenScreen(ctx, "db")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	io.WriteString(conn, "RFB")
	if _, err := io.ReadFull(conn, make([]byte, 3)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(b.opt.RunDir, "db", "live"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the stream to the other host outlasts the takeover")
	}
}
