package main

import (
	"fmt"
	"strings"
	"text/tabwriter"
)

// goal is a limit for a figure of a recorded guest.
type goal struct {
	what  string
	row   string // of BenchmarkGuest or BenchmarkWork
	of    func(row) (float64, bool)
	limit float64
	least bool // the figure is to be at least that; else at most
}

// goals are what recording may cost, and the log's size.
var goals = []goal{
	{what: "bytes of log an idle tick", row: "idle-tick", of: unit("log-B/op"), limit: 4},
	{what: "bytes of log a byte received", row: "SET-100KB", of: unit("log-B/received-B"), limit: 1.03},
	{what: "bytes of log a read by reference", row: "read-4K", of: unit("log-B/ref"), limit: 64},
	{what: "exits an idle tick", row: "idle-tick", of: unit("exits/op"), limit: 2},
	{what: "exits a GET of Redis", row: "GET", of: unit("exits/op"), limit: 3},
	{what: "exits a commit of Redis", row: "SET-synced", of: unit("exits/op"), limit: 9.5},
	{what: "bytes of log a commit of Redis", row: "SET-synced", of: unit("log-B/op"), limit: 182},
	{what: "exits a read of 4 KiB", row: "read-4K", of: unit("exits/op"), limit: 2},
	{what: "alone against recorded: prime numbers in C", row: "cpu", of: speed, limit: 0.98, least: true},
	{what: "alone against recorded: hashing in Go", row: "go", of: speed, limit: 0.98, least: true},
	{what: "alone against recorded: a compiler run", row: "compile", of: speed, limit: 0.95, least: true},
	{what: "alone against recorded: Redis under its benchmark", row: "redis", of: speed, limit: 0.90, least: true},
}

// maxReplay is how much of a recorded boot's work its replay may take.
const maxReplay = 0.8

// What checkpoints may add to the log, in KB and in KB a second.
const maxCheckpointGET, maxCheckpointsIdle = 16, 100

// What a screen may cost, in percent of its guest's speed. maxUnwatched is nothing, as far as the benchmark can tell.
const maxUnwatched, maxWatched = 0.1, 5

func unit(name string) func(row) (float64, bool) {
	return func(r row) (float64, bool) {
		v, ok := r.recorded[name]
		return v, ok
	}
}

// speed is how fast a recorded guest is, against one that runs alone.
func speed(r row) (float64, bool) {
	alone, recorded := r.alone["cpu-ns/op"], r.recorded["cpu-ns/op"]
	if recorded == 0 {
		return 0, false
	}
	return alone / recorded, true
}

// judge says of each goal whether what was measured is within it. What wasn't measured is left out.
func judge(rows []row, results []result) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	say := func(what string, got, limit float64, least bool) {
		verdict, bound := "met", "at most"
		if least {
			bound = "at least"
		}
		if got > limit && !least || got < limit && least {
			verdict = "MISSED"
		}
		fmt.Fprintf(w, "%s\t%.2f\t%s %.2f\t%s\n", what, got, bound, limit, verdict)
	}
	for _, g := range goals {
		for _, r := range rows {
			if got, ok := g.of(r); ok && r.name == g.row {
				say(g.what, got, g.limit, g.least)
			}
		}
	}
	for _, r := range results {
		if record := r.figures["record-ns/op"]; r.name == "Replay" && record > 0 {
			say("replay against recording: a boot", r.figures["replay-ns/op"]/record, maxReplay, false)
		}
		switch r.name {
		case "SMPLog/get":
			say("KB of checkpoints for a lone GET", r.figures["log-B/op"]/1000, maxCheckpointGET, false)
		case "SMPLog/idle":
			say("KB of checkpoints a second for an idle guest", r.figures["log-B/s"]/1000, maxCheckpointsIdle, false)
		case "Screen":
			say("percent of a guest's speed for a screen that nobody looks at", r.figures["unwatched-%"], maxUnwatched, false)
			say("the same for a still picture", r.figures["still-%"], maxWatched, false)
			say("the same for a moving picture", r.figures["moving-%"], maxWatched, false)
		}
	}
	_ = w.Flush() // to memory
	if b.Len() == 0 {
		return ""
	}
	return "\ngoals\n" + b.String()
}
