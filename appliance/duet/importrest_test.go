package main

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

func TestImportShowsTheHostsProgressAfterTheUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := env{notes: io.Discard}.watch("disk root")
		defer p.end()
		p.count(1<<30, 1<<30)
		p.follow(func(context.Context) (api.Disk, error) {
			return api.Disk{Doing: "importing", Percent: 87.5, SizeBytes: 8 << 30}, nil
		})()
		time.Sleep(2500 * time.Millisecond)
		p.mu.Lock()
		defer p.mu.Unlock()
		if line := p.gauge.line(time.Now()); !strings.Contains(line, "87 %") {
			t.Error(line)
		}
	})
}
