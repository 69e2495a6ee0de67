// Package admit is the admission policy: it decides what a host may do now, from the conditions of
// both hosts. The answer is to allow an action, to have it wait, or to refuse it.
//
// policy.go has the rules, and testdata/table shows every action against every condition. The parts
// of the daemon report conditions to a Gate and ask it. The updater asks through the API.
//
// Whether a request itself makes sense is not decided here. The part that owns the object checks
// whether a VM is running, a disk is too small, or new settings lead to a working volume.
package admit

import (
	"cmp"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// Request is a question to the policy.
type Request struct {
	Action Action
	// Force skips the rules that a user may override.
	Force bool
	// Subject is what the action applies to, such as a VM or a setting, for texts and sensors.
	Subject string
}

// Facts are the conditions that hold, each with a detail for the answer's text.
type Facts map[Condition]string

// Set records a condition if it holds.
func (f Facts) Set(c Condition, holds bool) {
	if holds {
		f[c] = ""
	}
}

// Describe records a condition if it has a detail.
func (f Facts) Describe(c Condition, detail string) {
	if detail != "" {
		f[c] = detail
	}
}

func (f Facts) has(c Condition) bool {
	_, ok := f[c]
	return ok
}

// Hosts are the names in the answers' texts.
type Hosts struct{ Self, Partner string }

// rule gives its answer if all conditions in when hold, and none of those in unless.
type rule struct {
	when, unless []Condition
	answer       api.Admission
	despiteForce bool
}

// rules returns those that apply to a request, in order.
func (r Request) rules() []rule {
	return slices.DeleteFunc(slices.Clone(policy[r.Action]), func(x rule) bool { return r.Force && !x.despiteForce })
}

// Decide returns the answer of the first rule that matches. Without one, the action is allowed.
func Decide(r Request, hosts Hosts, f Facts) api.Admission {
	lacks := func(c Condition) bool { return !f.has(c) }
	for _, x := range r.rules() {
		if slices.ContainsFunc(x.when, lacks) || slices.ContainsFunc(x.unless, f.has) {
			continue
		}
		// All names are replaced in one pass, so that a user's text in a detail stays text.
		names := []string{"{host}", hosts.Self, "{partner}", hosts.Partner, "{subject}", r.Subject, "{}", f[x.when[0]]}
		for _, c := range x.when {
			names = append(names, "{"+string(c)+"}", f[c])
		}
		x.answer.Text = api.OneLine(strings.NewReplacer(names...).Replace(x.answer.Text))
		return x.answer
	}
	return api.Admission{Answer: api.AdmitAllow}
}

// The HTTP statuses of refusals.
const conflict, unavailable = 409, 503

func allow(c Condition) rule {
	return rule{when: []Condition{c}, answer: api.Admission{Answer: api.AdmitAllow}}
}

// wait and refuse take a text in which {} is the condition's detail, {NAME} that of another of the
// rule's conditions, and {host}, {partner} and {subject} are names.
func wait(c Condition, reason api.Reason, text string) rule {
	return rule{when: []Condition{c}, answer: api.Admission{Answer: api.AdmitWait, Reason: reason, Text: cmp.Or(text, "{}")}}
}

func refuse(c Condition, reason api.Reason, text string) rule {
	x := wait(c, reason, text)
	x.answer.Answer, x.answer.Status = api.AdmitRefuse, conflict
	return x
}

func (x rule) and(c ...Condition) rule {
	x.when = slices.Concat(x.when, c)
	return x
}

func (x rule) except(c ...Condition) rule {
	x.unless = c
	return x
}

// forNow marks a refusal that passes by itself, so that clients try again.
func (x rule) forNow() rule {
	x.answer.Status = unavailable
	return x
}

func (x rule) evenByForce() rule {
	x.despiteForce = true
	return x
}
