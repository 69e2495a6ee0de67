package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
)

// mirrorKinds are the components that a mirror adds to the status.
var mirrorKinds = []string{api.ComponentMirror, api.ComponentDisk, api.ComponentWitness}

// showVolume prints the part of the status that is about the volume.
func showVolume(ctx context.Context, e env) error {
	s, err := e.client.Status(ctx)
	if err != nil {
		return err
	}
	kinds := append([]string{api.ComponentVolume, api.ComponentSpace, api.ComponentPath}, mirrorKinds...)
	s.Components = slices.DeleteFunc(s.Components, func(c api.Component) bool {
		return !slices.Contains(kinds, c.Kind) || c.Kind == api.ComponentSpace && c.Host != "" // that is /perm
	})
	if e.json {
		err = e.print(struct {
			Components []api.Component `json:"components"`
			Mirror     *api.Mirror     `json:"mirror,omitempty"`
		}{s.Components, s.Mirror})
	} else {
		err = errors.Join(printComponents(e.out, s.Components), e.printLeader(s.Mirror), e.printProgress(s.Mirror))
	}
	if err == nil && slices.ContainsFunc(s.Components, func(c api.Component) bool { return c.State == api.StateFailed }) {
		return errLook
	}
	return err
}

func (e env) printLeader(m *api.Mirror) error {
	if m == nil || m.Leader == "" {
		return nil
	}
	return e.say("leader: host %s", m.Leader)
}

// printProgress prints how far a resync or scrub is.
func (e env) printProgress(m *api.Mirror) error {
	if m == nil || m.Resync == nil && m.Scrub == nil {
		return nil
	}
	p, what := m.Resync, "resync"
	if p == nil {
		p, what = m.Scrub, "scrub"
	}
	return e.say("%s", jobDetails(api.Job{
		State: api.JobRunning, Phase: what, DoneBytes: p.Bytes - p.LeftBytes, TotalBytes: p.Bytes, SecondsLeft: int(p.LeftSeconds),
	}))
}

func printComponents(out io.Writer, list []api.Component) error {
	return table(out, func(w io.Writer) {
		for _, c := range list {
			if c.State == api.StateUnknown { // its text may not say what it is about
				c.Text = c.Kind + ": " + c.Text
			}
			if cells(w, c.State, c.Text+"."); c.Fix != "" {
				cells(w, "", "Fix: "+c.Fix)
			}
		}
	})
}

// printMirror prints the mirror's parts that are well. The others are among the status's problems.
func printMirror(out io.Writer, s api.Status) error {
	well := slices.DeleteFunc(slices.Clone(s.Components), func(c api.Component) bool {
		return c.State != api.StateOK || !slices.Contains(mirrorKinds, c.Kind)
	})
	if len(well) > 0 {
		fmt.Fprintln(out)
	}
	return printComponents(out, well)
}

func showLocalDisks(ctx context.Context, e env) error {
	list, err := e.client.LocalDisks(ctx)
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(list)
	}
	var used []api.MirrorDisk
	if s, err := e.client.Status(ctx); err == nil && s.Mirror != nil {
		used = s.Mirror.Disks
	}
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "HOST\tDEVICE\tMODEL\tSERIAL\tSIZE\tCONTENT")
		for _, d := range list {
			content := cmp.Or(d.Holds, "blank")
			if d.Boot {
				content = "boot disk"
			} else if slices.ContainsFunc(used, func(u api.MirrorDisk) bool { return u.Host == d.Host && u.Device == d.Device }) {
				content = "this pair's mirror"
			}
			cells(w, d.Host, d.Device, cmp.Or(d.Model, "-"), cmp.Or(d.Serial, "-"), bytesText(d.Bytes), content)
		}
	})
}
