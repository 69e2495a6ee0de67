package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/api"
)

const noAlerts = "alerts are sent nowhere: duet host set alerts.mail.server=... alerts.mail.from=... alerts.mail.to=..."

// listItem matches an item of a list with blanks. A comma within quotes is part of the item.
var listItem = regexp.MustCompile(`(?:"(?:\\.|[^"\\])*"|[^\r\n,;])+`)

func alertCommands() []command {
	return []command{
		{
			name: "alert list", short: "List the active alerts, and the state of their channels", example: "duet alert list --all",
			flags: func(f *pflag.FlagSet) { f.Bool("all", false, "also the resolved ones") },
			json:  true, run: listAlerts,
		},
		{
			name: "alert test", short: "Send a test message from both hosts through each channel",
			long: "Its exit status is 1 if one fails.", example: "duet alert test", json: true, run: testAlerts,
		},
		{
			name: "alert acknowledge", short: "End the alert that the storage may have lost writes",
			long: "Check the VMs that it names first.", example: "duet alert acknowledge", run: acknowledgeAlerts,
		},
	}
}

func acknowledgeAlerts(ctx context.Context, e env) error {
	switch done, err := e.client.AcknowledgeAlerts(ctx); {
	case err != nil:
		return err
	case !done.Any:
		return e.say("nothing to acknowledge: only the alert after a write error needs that")
	}
	return e.say("acknowledged; the next write error raises the alert again")
}

func listAlerts(ctx context.Context, e env) error {
	all, err := e.client.Alerts(ctx)
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(all)
	case len(all.Active) == 0:
		err = e.say("no active alerts")
	}
	list := all.Active
	if e.on("all") {
		list = slices.Concat(list, all.Resolved)
	}
	if len(list) > 0 {
		err = table(e.out, func(w io.Writer) {
			fmt.Fprintln(w, "SEVERITY\tSINCE\tUNTIL\tALERT")
			for _, a := range list {
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", api.OneLine(a.Severity), moment(&a.Since, ""), moment(a.Until, "-"), api.OneLine(a.Text))
				for _, line := range api.ConsoleLines(a.Console) {
					fmt.Fprintf(w, "\t\t\t> %s\n", line)
				}
				if a.Until == nil && a.Fix != "" {
					fmt.Fprintf(w, "\t\t\tFix: %s\n", api.OneLine(a.Fix))
				}
			}
		})
	}
	if len(all.Channels) == 0 {
		e.note(noAlerts)
		return err
	}
	return cmp.Or(err, e.say(""), printChannels(e.out, all.Channels))
}

func printChannels(out io.Writer, list []api.AlertChannel) error {
	return table(out, func(w io.Writer) {
		fmt.Fprintln(w, "HOST\tCHANNEL\tTARGET\tRESULT")
		for _, c := range list {
			result := "nothing sent yet"
			switch {
			case c.Error != "":
				result = "failed: " + c.Error
			case c.Delivered != nil:
				result = "sent at " + moment(c.Delivered, "")
			}
			if c.Queued > 0 {
				result += fmt.Sprintf("; %d queued", c.Queued)
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", api.OneLine(c.Host), api.OneLine(c.Kind), api.OneLine(c.Target), api.OneLine(result))
		}
	})
}

func testAlerts(ctx context.Context, e env) error {
	list, err := e.client.TestAlerts(ctx)
	if err != nil {
		return err
	}
	if h, err := e.client.Host(ctx); err == nil {
		for _, name := range []string{h.Name, h.Peer} {
			if name != "" && !slices.ContainsFunc(list, func(c api.AlertChannel) bool { return c.Host == name }) {
				e.note("host %s wasn't tested: it doesn't answer, runs an older release, or has no channel", name)
			}
		}
	}
	if e.json {
		err = e.print(list)
	} else {
		err = printChannels(e.out, list)
	}
	if err == nil && slices.ContainsFunc(list, func(c api.AlertChannel) bool { return c.Error != "" }) {
		err = errors.New("not every test message was delivered")
	}
	return err
}
