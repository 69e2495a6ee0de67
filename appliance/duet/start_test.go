package main

import (
	"io"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

// TestSaysWhatItWaitsFor sets a start order, and asks a host for a VM that waits on the other one.
func TestSaysWhatItWaitsFor(t *testing.T) {
	h := &host{}
	h.become(api.VMStatus{Is: api.IsWaiting, Line: "waits for its turn to start: dns doesn't run yet"})
	s := serve(t, h)
	for line, want := range map[string]string{
		"vm db": " it waits for its turn to start: dns doesn't run yet.\n",
		"vm set db start_after=dns restart_hung=2m": "VM db is changed\n",
	} {
		var out strings.Builder
		if err := run(t.Context(), append(s.flags(), strings.Fields(line)...), strings.NewReader(""), &out, io.Discard); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: %q, %v", line, out.String(), err)
		}
	}
	var out strings.Builder
	v := api.VM{Start: &api.Start{After: []string{"dns", "mail"}, Delay: "30s"}, UpPort: 22, Address: "192.0.2.20", RestartHung: "2m"}
	v.RTC, v.NoFreeze = "Europe/Berlin", true
	showMachine(&out, v)
	showStart(&out, v)
	if want := "RTC time zone\tEurope/Berlin\nstarts after\tdns, mail\nstart delay\t30s\nno freeze for backups\tyes\n" +
		"counts as up\tby port 22 at 192.0.2.20\nif it hangs\tit is restarted after 2m\n"; out.String() != want {
		t.Errorf("%q", out.String())
	}
}
