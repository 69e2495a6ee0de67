package main

import (
	"fmt"
	"strings"
	"text/tabwriter"
)

// minVerified is the goal for the rate at the level verified, as a share of that at received.
const minVerified = 0.9

// commitOf takes the name of a row of BenchmarkCommit apart.
func commitOf(name string) (way, row string, ok bool) {
	rest, ok := strings.CutPrefix(name, "Commit/")
	if !ok {
		return "", "", false
	}
	return strings.Cut(rest, "/")
}

// passed is the unit of the time that a transaction takes.
const passed = "passed-ns/op"

// busy is the part of that time in which the host's processor works. Where it is 1, only fewer instructions make commits faster.
func busy(f figures) string { return ratio(f["cpu-ns/op"], f[passed]) }

// commits shows transactions a second, as a ratio to those of the unprotected guest.
func commits(list []result) string {
	measured := map[string]map[string]figures{} // by row and way
	var rows []string
	for _, r := range list {
		way, row, ok := commitOf(r.name)
		if !ok {
			continue
		}
		if measured[row] == nil {
			measured[row] = map[string]figures{}
			rows = append(rows, row)
		}
		measured[row][way] = r.figures
	}
	if len(rows) == 0 {
		return ""
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "\ntransactions that are on the disk when the client is told, a second, against the unprotected guest")
	fmt.Fprintln(w, "database and clients\tus each, unprotected\treceived\tverified\tverified/received\tgoal\texits\tlog bytes\tmessages\tbusy\t")
	for _, row := range rows {
		alone, received, verified := measured[row]["alone"][passed], measured[row]["received"][passed], measured[row]["verified"]
		goal := "met"
		if received < minVerified*verified[passed] {
			goal = "MISSED"
		}
		fmt.Fprintf(w, "%s\t%.0f\t%s\t%s\t%s\t%s\t", row, alone/1000, ratio(alone, received), ratio(alone, verified[passed]), ratio(received, verified[passed]), goal)
		fmt.Fprintf(w, "%.1f\t%.0f\t%.1f\t%s\t\n", verified["exits/op"], verified["log-B/op"], verified["batches/op"], busy(verified))
	}
	_ = w.Flush() // to memory
	return b.String()
}
