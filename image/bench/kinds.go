package main

import (
	"fmt"
	"strings"
	"text/tabwriter"
)

// minCheckpoints are the goals for the instructions of an unprotected guest, as a share of those of
// one that takes checkpoints, by kind and work.
var minCheckpoints = map[[2]string]float64{
	{"checkpoints", "compile"}:             0.92,
	{"checkpoints", "postgres/clients=1"}:  0.4,
	{"checkpoints", "postgres/clients=32"}: 0.7,
	{"4-vCPUs", "postgres/clients=32"}:     0.6,
}

// kinds shows what each kind of protection costs the same guest: the rows of BenchmarkKinds.
func kinds(list []result) string {
	unprotected := map[string]figures{}
	for _, r := range list {
		unprotected[r.name] = r.figures
	}
	var rows strings.Builder
	for _, r := range list {
		rest, ok := strings.CutPrefix(r.name, "Kinds/")
		kind, work, protected := strings.Cut(rest, "/protected/")
		if !ok || !protected {
			continue
		}
		before, goal := unprotected["Kinds/"+kind+alone+work], ""
		if least, ok := minCheckpoints[[2]string{kind, work}]; ok {
			if goal = fmt.Sprint(least, " met"); before["cpu-ns/op"] < least*r.figures["cpu-ns/op"] {
				goal = fmt.Sprint(least, " MISSED")
			}
		}
		fmt.Fprintf(&rows, "%s\t%s\t%s\t%s\t%.0f\t%s\t%.0f\t%.1f\t\n", kind, work, ratio(before["cpu-ns/op"], r.figures["cpu-ns/op"]), goal,
			r.figures[passed]/1000, ratio(before[passed], r.figures[passed]), r.figures["added-ns"]/1000,
			(r.figures["log-B/op"]+r.figures["resync-B/op"])/1000)
	}
	if rows.Len() == 0 {
		return ""
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "\nlockstep and checkpoints on one guest; ratios are unprotected over protected")
	fmt.Fprint(w, "kind\twork\tinstructions\tgoal\tus each\ttime\tus added to a response\tlog KB\t\n", rows.String())
	_ = w.Flush() // to memory
	return b.String()
}
