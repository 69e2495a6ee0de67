package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// errLook ends duet status with status 1, for scripts that watch a pair: the sentence has said what is wrong.
var errLook = errors.New("something needs a look")

// showStatus prints the pair's state in a sentence, a line for each VM, and what needs attention.
func showStatus(ctx context.Context, e env) error {
	s, err := e.client.Status(ctx)
	switch {
	case err != nil:
		return err
	case e.json:
		err = e.print(s)
	case e.literal(): // released scripts take each line after the first for a VM
		err = errors.Join(printGrades(e.out, s, time.Now()), printProblems(e.notes, s))
	default:
		err = errors.Join(printStates(e.out, s, time.Now()), printMirror(e.out, s), printProblems(e.out, s))
	}
	if !e.json && terminal(e.out) { // cron would mail them at each run
		remind(e, s)
	}
	if err == nil && s.Grade != api.Fine {
		err = errLook
	}
	return err
}

// remind notes what deserves attention but is no fault.
func remind(e env, s api.Status) {
	if s.NoAlerts {
		e.note(noAlerts)
	}
	if s.OldRelease != "" {
		e.note("%s. Install the newest release: duet update --pair duet.gaf", s.OldRelease)
	}
}

// printStates prints the sentence and the VMs for people.
func printStates(out io.Writer, s api.Status, now time.Time) error {
	return table(out, func(w io.Writer) {
		fmt.Fprintln(w, api.OneLine(s.Text(now)))
		if len(s.VMs) > 0 {
			fmt.Fprintln(w, "\nVM\tSTATE\tPRIMARY\tSECONDARY\tDETAILS")
		}
		for _, v := range s.VMs {
			details := ""
			if v.State != api.StateOK || v.Is == api.IsPreparing || v.ClockBehindSeconds > 0 {
				details = api.Sentence(v.Line, v.Since, now)
			}
			cells(w, v.Name, label(v), cmp.Or(v.RunsOn, "-"), cmp.Or(v.CopyOn, "-"), details)
		}
	})
}

// printGrades prints the sentence and the VMs as the first releases did.
func printGrades(out io.Writer, s api.Status, now time.Time) error {
	return table(out, func(w io.Writer) {
		fmt.Fprintln(w, api.OneLine(s.Text(now)))
		for _, v := range s.VMs {
			places := ""
			if v.CopyOn != "" {
				places = ", copy on " + v.CopyOn
			}
			if v.RunsOn != "" {
				places = "on " + v.RunsOn + places + ": "
			}
			cells(w, v.Name, string(v.Grade), places+api.Sentence(v.Line, v.Since, now))
		}
	})
}

// label is a VM's state in a word or two. An older host gives none.
func label(v api.VMStatus) string {
	switch {
	case v.Label != "":
		return v.Label
	case v.Is == api.IsAlone:
		return "unprotected"
	}
	return cmp.Or(string(v.Is), gradeWord(v.Grade))
}

// gradeWord is a grade in the words of states.
func gradeWord(g api.Grade) string {
	return cmp.Or(map[api.Grade]string{api.Missing: api.StateWarning, api.Broken: api.StateFailed}[g], string(g))
}

// readable returns findings with their grades as people read them, unless a script may.
func (e env) readable(list []api.Finding) []api.Finding {
	if list = slices.Clone(list); !e.literal() {
		for i, f := range list {
			list[i].Grade = api.Grade(gradeWord(f.Grade))
		}
	}
	return list
}

// vmCommand matches a fix that ends with a command for one VM.
var vmCommand = regexp.MustCompile(`^(.*duet (?:vm \S+|events)) \S+$`)

// problem is what needs attention, for one or more subjects.
type problem struct {
	state, text, fix string
	subjects         []string
}

// problems lists the components and VMs that aren't ok, the failed ones first. VMs with the same
// label and fix are one problem, and so are the unknown components of a host.
func problems(s api.Status) (list []problem) {
	add := func(state, subject, text, fix string) {
		i := slices.IndexFunc(list, func(p problem) bool { return p.state == state && p.text == text && p.fix == fix })
		if i < 0 {
			i, list = len(list), append(list, problem{state: state, text: text, fix: fix})
		}
		if subject != "" && !slices.Contains(list[i].subjects, subject) {
			list[i].subjects = append(list[i].subjects, subject)
		}
	}
	for _, c := range s.Components {
		switch c.State {
		case api.StateOK:
		case api.StateUnknown:
			add(c.State, c.Kind, c.Text, "")
		default:
			add(c.State, "", c.Text, c.Fix)
		}
	}
	for _, v := range s.VMs {
		if v.Fix == "" {
			continue
		}
		fix := v.Fix
		alike := func(o api.VMStatus) bool { return o.Name != v.Name && o.Label == v.Label }
		if m := vmCommand.FindStringSubmatch(fix); m != nil && slices.ContainsFunc(s.VMs, alike) {
			fix = m[1] + " VM"
		}
		add(v.State, v.Name, v.Label, fix)
	}
	order := []string{api.StateFailed, api.StateWarning, api.StateUnknown}
	slices.SortStableFunc(list, func(a, b problem) int { return slices.Index(order, a.state) - slices.Index(order, b.state) })
	return list
}

// maxSubjects is how many VMs or components a problem names.
const maxSubjects = 8

// printProblems comes after the VMs, so that it is still on the screen when they are many.
func printProblems(out io.Writer, s api.Status) error {
	return table(out, func(w io.Writer) {
		for i, p := range problems(s) {
			if i == 0 {
				fmt.Fprintln(w)
			}
			subjects := strings.Join(p.subjects[:min(len(p.subjects), maxSubjects)], ", ")
			if more := len(p.subjects) - maxSubjects; more > 0 {
				subjects += fmt.Sprintf(" and %d more", more)
			}
			if subjects != "" {
				subjects += ": "
			}
			cells(w, p.state, subjects+p.text+".")
			if p.fix != "" {
				cells(w, "", "Fix: "+p.fix)
			}
		}
	})
}
