package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// errLook ends duet status with status 1, for scripts that watch a pair: the sentence has said what is wrong.
var errLook = errors.New("something needs a look")

// showStatus prints the sentence that the host's page begins with, and a line for each VM.
func showStatus(ctx context.Context, e env) error {
	s, err := e.client.Status(ctx)
	if err != nil {
		return err
	}
	if e.json {
		err = e.print(s)
	} else {
		err = printStatus(e.out, s, time.Now())
	}
	if err == nil && s.Grade != api.Fine {
		err = errLook
	}
	return err
}

func printStatus(out io.Writer, s api.Status, now time.Time) error {
	if _, err := fmt.Fprintln(out, api.OneLine(s.Text(now))); err != nil {
		return err
	}
	grade := grade
	if !terminal(out) { // scripts look for the API's words
		grade = func(v api.VMStatus) string { return api.OneLine(string(v.Grade)) }
	}
	return table(out, func(w io.Writer) {
		for _, v := range s.VMs {
			fmt.Fprintf(w, "%s\t%s\t%s\n", api.OneLine(v.Name), grade(v), api.OneLine(places(v)+api.Sentence(v.Line, v.Since, now)))
		}
	})
}

// places says where a VM runs and where its copy is.
func places(v api.VMStatus) string {
	switch {
	case v.RunsOn == "":
		return ""
	case v.CopyOn == "":
		return "on " + v.RunsOn + ": "
	}
	return "on " + v.RunsOn + ", copy on " + v.CopyOn + ": "
}

// grade is a VM's grade as people say it: what passes by itself needs nobody.
func grade(v api.VMStatus) string {
	switch v.Is {
	case api.IsTaken, api.IsStopping, api.IsStarting, api.IsCopying, api.IsWaiting:
		return "busy"
	}
	if v.Grade == api.Missing {
		return "warning"
	}
	return api.OneLine(string(v.Grade))
}
