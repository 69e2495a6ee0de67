package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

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
			Spool      *api.Spool      `json:"spool,omitempty"`
		}{s.Components, s.Mirror, s.Spool})
	} else {
		err = errors.Join(printComponents(e.out, s.Components), e.printLeader(s.Mirror), e.printProgress(s.Mirror), e.printDetails(s.Mirror))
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

// printProgress prints how far a resync or scrub is, and a growth.
func (e env) printProgress(m *api.Mirror) error {
	if m == nil {
		return nil
	}
	line := func(what string, p *api.MirrorProgress) error {
		if p == nil {
			return nil
		}
		return e.say("%s", jobDetails(api.Job{
			State: api.JobRunning, Phase: what, DoneBytes: p.Bytes - p.LeftBytes, TotalBytes: p.Bytes, SecondsLeft: int(p.LeftSeconds),
		}))
	}
	return errors.Join(line("resync", m.Resync), line("scrub", m.Scrub), line("growth", m.Growth))
}

// printDetails prints what the components leave out: the size, and each range to decide on.
func (e env) printDetails(m *api.Mirror) (err error) {
	if m == nil || m.Bytes == 0 {
		return nil
	}
	var lines []string
	if terminal(e.out) { // For a script, a healthy mirror has the lines that it had in 0.3.0.
		lines = append(lines, "size: "+bytesText(m.Bytes))
		if m.MaxBytes > m.Bytes && m.Growth == nil {
			lines[0] += "; duet volume grow makes it " + bytesText(m.MaxBytes)
		}
	}
	for _, r := range m.Unreadable {
		older := ""
		if r.OlderCopy != "" {
			older = "; host " + r.OlderCopy + " has an older copy"
		}
		lines = append(lines, "unreadable: "+rangeText(r)+older)
	}
	for _, r := range mismatches(m) {
		lines = append(lines, "differs: "+rangeText(r))
	}
	for _, r := range m.Disputed {
		lines = append(lines, "holds up the resync: "+rangeText(r))
	}
	for _, line := range lines {
		err = cmp.Or(err, e.say("%s", line))
	}
	return err
}

func rangeText(r api.MirrorRange) string {
	if r.VM == "" {
		return fmt.Sprintf("%s at byte %d of the volume", bytesText(r.Bytes), r.Offset)
	}
	return fmt.Sprintf("%s at byte %d of disk %s of VM %s", bytesText(r.Bytes), r.DiskOffset, r.Disk, r.VM)
}

// rangesText names the first of some ranges, and counts the rest.
func rangesText(list []api.MirrorRange) string {
	if len(list) > 1 {
		return fmt.Sprintf("%s, and %d more that duet volume lists", rangeText(list[0]), len(list)-1)
	}
	return rangeText(list[0])
}

func writeTime(at time.Time) string {
	if at.IsZero() {
		return "unknown"
	}
	return at.UTC().Format("2006-01-02 15:04:05 MST")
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
	err = table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "HOST\tDEVICE\tMODEL\tSERIAL\tSIZE\tCONTENT")
		for _, d := range list {
			content := cmp.Or(d.Holds, "blank")
			if d.Boot {
				content = "boot disk"
			} else if slices.ContainsFunc(used, func(u api.MirrorDisk) bool {
				return u.Host == d.Host && (u.Device == d.Device || u.Replacement == d.Device)
			}) {
				content = "this pair's mirror"
			}
			cells(w, d.Host, d.Device, cmp.Or(d.Model, "-"), cmp.Or(d.Serial, "-"), bytesText(d.Bytes), content)
		}
	})
	// Scripts rely on the first table's lines, whose last column is free text.
	list = slices.DeleteFunc(list, func(d api.LocalDisk) bool { return d.Mirror == nil && d.Health == "" })
	if err != nil || len(list) == 0 || !e.on("long") && !terminal(e.out) {
		return err
	}
	fmt.Fprintln(e.out)
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "HOST\tDEVICE\tMIRROR\tSIZE\tSTATE\tLAST WRITE\tHEALTH")
		for _, d := range list {
			id, size, state, written := "-", "-", "-", "-"
			if l := d.Mirror; l != nil {
				id, size, state, written = fmt.Sprintf("%.8s", l.Volume), bytesText(l.Bytes), labelState(*l), writeTime(l.LastWrite)
			}
			cells(w, d.Host, d.Device, id, size, state, written, cmp.Or(d.Health, "-"))
		}
	})
}

// labelState is the word that matters most about a mirror's disk.
func labelState(l api.MirrorLabel) string {
	switch {
	case l.Partial:
		return "partial"
	case l.Replaced:
		return "replaced"
	case l.Conflict:
		return "conflict"
	case l.Stale:
		return "stale"
	}
	return string(l.State)
}
