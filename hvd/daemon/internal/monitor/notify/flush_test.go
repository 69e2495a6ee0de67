package notify

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

func TestFlush(t *testing.T) {
	got := make(chan string, 8)
	web := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got <- string(must(io.ReadAll(r.Body))) }))
	defer web.Close()
	dir := t.TempDir()
	configure(t, dir, hostcfg.Alerts{Webhook: &hostcfg.AlertWebhook{URL: web.URL}})
	r := start(t, dir)
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if r.Flush(t.Context(), func(context.Context) {}); time.Since(began) != flushLimit {
			t.Errorf("without a delivery it returns after %v", time.Since(began))
		}
	})
	r.status.Host.ShuttingDown = "the battery of a UPS is low; it has just begun"
	r.Flush(t.Context(), func(context.Context) { r.Observe(r.now, r.status) }) // no time passes
	if len(got) != 1 || !strings.Contains(<-got, "FAILED: Host a is shutting down: the battery of a UPS is low") {
		t.Errorf("the owner wasn't told: %+v", r.List())
	}
	r.stop()
	<-r.writer.Done()
}
