package main

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/hostkey"
)

const oldRelease = "Release 100% is old"

type hostWithOldRelease struct{ *host }

func (hostWithOldRelease) Status(context.Context) api.Status {
	return api.Status{Grade: api.Fine, OldRelease: oldRelease}
}

// TestStatusOfOldRelease: people get the reminder, and scripts only in JSON.
func TestStatusOfOldRelease(t *testing.T) {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	go server.Serve(t.Context(), l, server.Config{
		Certificate: must(hostkey.Certificate(hostkey.New())), Token: "tok", Operations: opstest.Table(hostWithOldRelease{&host{}}), Log: func(string) {},
	})
	status := func(out io.Writer, flags ...string) string {
		var notes bytes.Buffer
		args := append([]string{"status", "--host", l.Addr().String(), "--token", "tok"}, flags...)
		if err := run(t.Context(), args, nil, out, &notes); err != nil {
			t.Errorf("%q: %v", args, err)
		}
		return notes.String()
	}
	_, screen := openTerminal(t)
	if notes := status(screen); !strings.Contains(notes, oldRelease+". Install the newest release") {
		t.Errorf("at a terminal: %q", notes)
	}
	var plain, asJSON bytes.Buffer
	if all := status(&plain) + plain.String(); strings.Contains(all, oldRelease) {
		t.Errorf("in a pipe: %q", all)
	}
	if notes := status(&asJSON, "--json"); strings.Contains(notes, oldRelease) || !strings.Contains(asJSON.String(), `"old_release"`) {
		t.Errorf("as JSON: %q, %q", &asJSON, notes)
	}
}
