package main

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

const oldRelease = "Release 100% is old"

// TestStatusOfOldRelease: people get the reminder, and scripts only in JSON.
func TestStatusOfOldRelease(t *testing.T) {
	address := serveStatus(t, api.Status{Grade: api.Fine, OldRelease: oldRelease})
	status := func(out io.Writer, flags ...string) string {
		var notes bytes.Buffer
		args := append([]string{"status", "--host", address, "--token", "tok"}, flags...)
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
