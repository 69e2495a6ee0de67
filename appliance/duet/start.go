package main

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// showStart prints by what a VM counts as up, and whether it is restarted.
func showStart(w io.Writer, v api.VM) {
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
		if now.Name == name && (now.Is == api.IsWaiting || now.Is == api.IsHung || now.Is == api.IsBootLoop || now.Is == api.IsCrashed) {
			return "it " + api.Sentence(now.Line, now.Since, time.Now())
		}
	}
	return ""
}
