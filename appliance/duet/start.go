package main

import (
	"cmp"
	"context"
	"io"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// startFields are the fields of a definition's start, by their names on a command line.
var startFields = map[string]string{
	"start_after": "after", "start_delay": "delay", "start_timeout": "timeout",
	"start.after": "after", "start.delay": "delay", "start.timeout": "timeout", // as the manual and the host's refusals call them
}

// startValue is the value of one of them in a patch.
func startValue(field, text string) any {
	names := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(`, ;[]"`, r) })
	switch {
	case len(names) == 0:
		return nil
	case field == "after":
		return names
	}
	return text
}

// showStart prints when a VM starts by itself, by what it counts as up, and whether it is restarted.
func showStart(w io.Writer, v api.VM) {
	if s := v.Start; s != nil {
		row(w, "starts after", "%s", strings.Join(s.After, ", "))
		row(w, "start delay", "%s", s.Delay)
		row(w, "start timeout", "%s", s.Timeout)
	}
	if v.UpPort != 0 {
		row(w, "counts as up", "by port %d at %s", v.UpPort, cmp.Or(v.UpAddress, v.Address, "the address that it tells"))
	}
	if v.Up {
		row(w, "up for", "%s", time.Duration(v.UpSeconds)*time.Second)
	}
	if v.RestartHung != "" {
		row(w, "if it hangs", "it is restarted after %s", v.RestartHung)
	}
}

// held says what a VM waits for, or that it hangs or stays off, on whichever host; empty if it does none of that, or the host can't tell.
func (e env) held(ctx context.Context, name string) string {
	s, _ := e.client.Status(ctx) // without it, the rest is still worth printing
	for _, now := range s.VMs {
		if now.Name == name && (now.Is == api.IsWaiting || now.Is == api.IsHung || now.Is == api.IsBootLoop) {
			return "it " + api.Sentence(now.Line, now.Since, time.Now())
		}
	}
	return ""
}
