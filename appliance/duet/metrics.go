package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/spf13/pflag"
)

func metricsCommands() []command {
	return []command{
		{
			name: "vm cost", args: "VM", short: "Show the delay that protection adds to a VM's answers",
			long:    "The figures are of the last minute, with their parts and what would shorten them.",
			example: "duet vm cost db", json: true, run: showCost,
		},
		{
			name: "vm history", args: "VM", short: "Show a VM's load over an hour, a day or a month",
			long:    "Steps without measurements are left out. Failovers and switchovers follow the table.",
			example: "duet vm history db --span day",
			flags:   func(f *pflag.FlagSet) { f.String("span", api.SpanHour, "the `SPAN`: hour, day or month") },
			json:    true, run: showHistory,
		},
	}
}

func showCost(ctx context.Context, e env) error {
	c, err := e.client.Cost(ctx, e.args[0])
	if err != nil {
		return err
	}
	if e.json {
		return e.print(c)
	}
	return table(e.out, func(w io.Writer) {
		if c.Note != "" {
			fmt.Fprintln(w, api.OneLine(c.Note))
			return
		}
		fmt.Fprintf(w, "Protection adds %.2f ms to an answer (median of %d); 99th percentile %.2f ms.\n",
			c.MedianMS, c.Samples, c.P99MS)
		for _, p := range c.Parts {
			fmt.Fprintf(w, "  %s\t%.2f ms\n", api.OneLine(p.Label), p.MS)
		}
		fmt.Fprintf(w, "With or without protection, it waits %.2f ms for the volume; 99th percentile %.2f ms.\n",
			c.VolumeMedianMS, c.VolumeP99MS)
		for _, advice := range c.Advice {
			fmt.Fprintln(w, "- "+api.OneLine(advice))
		}
	})
}

// historyColumns have the unit that their series is divided by.
var historyColumns = []struct {
	series, head string
	unit         float64
}{
	{api.SeriesCPU, "CPU %", 1},
	{api.SeriesDiskRead, "READ kB/s", 1e3},
	{api.SeriesDiskWrite, "WRITE kB/s", 1e3},
	{api.SeriesNetIn, "IN kB/s", 1e3},
	{api.SeriesNetOut, "OUT kB/s", 1e3},
	{api.SeriesLog, "LOG kB/s", 1e3},
	{api.SeriesLag, "LAG ms", 1},
	{api.SeriesDelayMedian, "DELAY ms", 1},
	{api.SeriesDelayP99, "P99 ms", 1},
}

func showHistory(ctx context.Context, e env) error {
	h, err := e.client.History(ctx, e.args[0], e.text("span"))
	if err != nil {
		return err
	}
	if e.json {
		return e.print(h)
	}
	return table(e.out, func(w io.Writer) { printHistory(w, h) })
}

func printHistory(w io.Writer, h api.History) {
	fmt.Fprint(w, "TIME")
	for _, c := range historyColumns {
		fmt.Fprint(w, "\t", c.head)
	}
	fmt.Fprintln(w)
	for i, at := range h.Times {
		line, measured := time.Unix(at, 0).Format(time.DateTime), false
		for _, c := range historyColumns {
			if values := h.Series[c.series]; i < len(values) && values[i] != nil {
				line, measured = line+fmt.Sprintf("\t%.1f", *values[i]/c.unit), true
			} else {
				line += "\t-"
			}
		}
		if measured {
			fmt.Fprintln(w, line)
		}
	}
	for _, m := range h.Moves {
		place := "to"
		if m.Kind == api.MoveRestart {
			place = "on"
		}
		fmt.Fprintln(w, m.At.Local().Format(time.DateTime)+" ", api.OneLine(m.Kind+" "+place+" host "+m.To))
	}
}
