package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/duet-ft/duet/hvd/api"
)

// usualLines is how many lines are shown when nothing says how many.
const usualLines = 1000

// showLogs prints what the host's programs and its kernel said.
func showLogs(ctx context.Context, e env) error {
	since, err := e.since()
	if err != nil {
		return err
	}
	if e.on("panics") {
		return showPanics(ctx, e)
	}
	q := api.LogQuery{Program: e.text("program"), Since: since, Follow: e.on("follow")}
	if q.Last, _ = e.flags.GetInt("lines"); q.Last < 0 || !e.flags.Changed("lines") {
		if q.Last = usualLines; !since.IsZero() {
			q.Last = 0
		}
	}
	asJSON := json.NewEncoder(e.out)
	err = e.client.Logs(ctx, q, func(l api.LogLine) error {
		if e.json {
			return asJSON.Encode(l)
		}
		_, err := fmt.Fprintf(e.out, "%s %-8s %s\n", stamp(l.At), api.OneLine(l.Program), harmless([]byte(l.Text)))
		return err
	})
	if q.Follow && ctx.Err() != nil {
		return nil // interrupted
	}
	return err
}

// showPanics prints what kernels said that died.
func showPanics(ctx context.Context, e env) error {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	list, err := e.client.Panics(ctx)
	if err != nil {
		return err
	}
	if e.json {
		return json.NewEncoder(e.out).Encode(list)
	}
	if len(list) == 0 {
		_, err = fmt.Fprintln(e.out, "this host's firmware has stored no kernel panic")
	}
	for _, p := range list {
		if _, err := fmt.Fprintf(e.out, "the kernel died at %s; its last words:\n%s\n", stamp(p.At), harmless([]byte(p.Text))); err != nil {
			return err
		}
	}
	return err
}
