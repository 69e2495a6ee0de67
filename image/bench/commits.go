package main

import (
	"fmt"
	"strings"
	"text/tabwriter"
)

// ways are how hvd/vm's BenchmarkCommit has databases commit. The first is what the others are compared with: an unprotected guest that waits for
// the volume at each request.
var ways = []string{"before", "alone", "received", "verified"}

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

// commits shows how fast databases commit: transactions a second, as a ratio to the first way.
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
	fmt.Fprintln(w, "\ntransactions that are on the disk when the client is told, a second, against an unprotected guest that waits at each request")
	fmt.Fprintln(w, "database and clients\tus each, unprotected and waiting\tunprotected\treceived\tverified\texits\tlog bytes\tmessages\tbusy before\tbusy\t")
	for _, row := range rows {
		before, protected := measured[row][ways[0]], measured[row][ways[len(ways)-1]]
		fmt.Fprintf(w, "%s\t%.0f\t", row, before[passed]/1000)
		for _, way := range ways[1:] {
			fmt.Fprintf(w, "%s\t", ratio(before[passed], measured[row][way][passed]))
		}
		fmt.Fprintf(w, "%.1f\t%.0f\t%.1f\t%s\t%s\t\n", protected["exits/op"], protected["log-B/op"], protected["batches/op"], busy(before), busy(protected))
	}
	_ = w.Flush() // to memory
	return b.String()
}
