package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// showAudit prints the audit log, which the host merges with its partner's.
func showAudit(ctx context.Context, e env) error {
	since, err := e.since()
	if err != nil {
		return err
	}
	last, _ := e.flags.GetInt("lines") // declared as such
	log, err := e.client.Audit(ctx, api.AuditQuery{Since: since, VM: e.arg(0), User: e.text("user"), Last: last})
	switch {
	case isAbsent(err):
		return errors.New("the host's release has no audit log: duet events shows who asked for what")
	case err != nil:
		return err
	case log.Missing != "":
		e.note("%s", log.Missing)
	}
	if e.json {
		return e.print(log)
	}
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "TIME\tHOST\tUSER\tFROM\tREQUEST\tOUTCOME")
		for _, a := range log.Entries {
			outcome := a.Outcome
			if a.Count > 1 && a.Until != nil {
				outcome += fmt.Sprintf(", %d times until %s", a.Count, a.Until.Local().Format(time.TimeOnly))
			}
			if why := cmp.Or(a.Error, string(a.Reason)); why != "" {
				outcome += ": " + why
			}
			cells := []string{a.At.Local().Format(time.DateTime), a.Host, a.Caller(), a.Address, cmp.Or(a.Action, a.Request), outcome}
			for i := range cells {
				cells[i] = api.OneLine(cells[i])
			}
			fmt.Fprintln(w, strings.Join(cells, "\t"))
		}
	})
}
