package daemon

import (
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostkey"
)

// TestAnswerIsLost passes an action on to the API of a 0.2.0 host that takes it and doesn't answer. It must not be told a second time, by the hosts' session.
func TestAnswerIsLost(t *testing.T) {
	a, b := both(t)
	if _, err := define.Create(deadline(t), a.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	key, err := hostkey.Load(a.opt.Key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := hostkey.Certificate(key)
	if err != nil {
		t.Fatal(err)
	}
	deaf := strings.TrimSuffix(a.at, "10") + "12" // beside the two hosts' own addresses
	l, err := tls.Listen("tcp", net.JoinHostPort(deaf, strconv.Itoa(api.Port)), &tls.Config{Certificates: []tls.Certificate{cert}})
	if err != nil {
		t.Fatal(err)
	}
	var asked atomic.Int32
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		asked.Add(1)
		panic(http.ErrAbortHandler) // the connection breaks
	})}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	a.opt.Addresses = func() []string { return []string{deaf} }
	a.start(t)
	d := b.startInstance(t)
	onB, ctx := b.client(t, "s3cret"), deadline(t)
	b.eventually(t, "b knows that VM db runs on a", func() bool {
		s, err := onB.Status(ctx)
		return err == nil && len(s.VMs) == 1 && slices.Contains(s.VMs[0].Can, "console")
	})
	_, err = ops.Actions["stop"].From(v020.Operations(d.link, d.vms.PartnerAPI))(ctx, "db")
	if err == nil || !strings.HasPrefix(err.Error(), "VM db: host a was asked, and its answer was lost") || asked.Load() != 1 {
		t.Errorf("asked %d times: %v", asked.Load(), err)
	}
	if a.count("told to stop by a user at host b") > 0 {
		t.Error("host a was told twice")
	}
}
