// Package status says in one honest sentence how a pair is, and in a line how each VM is: for people who don't know what
// a secondary is.
//
// # Place
//
// Pure: hvd/daemon gathers Facts, and its API, its page and duet status show the result. It imports hvd/api.
//
// # How the sentence is found
//
// Each VM is judged by the copy that knows most: the one that runs, on whichever host, else this host's. A verdict is a
// condition (see conditions) and the reason for it. The sentence is about the worst condition and names all VMs that are
// in it for the same reason; only if no VM is in trouble it is about the hosts.
package status

import (
	"fmt"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// Facts are what a host knows.
type Facts struct {
	Now     time.Time
	Host    api.Host
	Partner *api.Partner // what the other host told last, or nil
	VMs     []api.VM
	// Unknown is why the VMs aren't known, or empty.
	Unknown string
}

// condition is how a VM is; the worst first.
type condition int

const (
	down condition = iota
	unbootable
	looping
	unseen
	hindered
	hung
	mute
	waiting
	alone
	deaf
	taken
	stopping
	starting
	parked
	copying
	chosen
	unfinished
	preparing
	protected
	off
)

// conditions have a word for programs, a grade, and the predicate for one VM and for several.
var conditions = [...]struct {
	word      api.Condition
	grade     api.Grade
	one, more string
}{
	down:       {api.IsDown, api.Broken, "doesn't run", "don't run"},
	unbootable: {api.IsUnbootable, api.Broken, "can't start", "can't start"},
	unseen:     {api.IsUnseen, api.Broken, "may be down", "may be down"},
	hindered:   {api.IsHindered, api.Broken, "is held up", "are held up"},
	looping:    {api.IsBootLoop, api.Broken, "stays off", "stay off"},
	hung:       {api.IsHung, api.Broken, "hangs", "hang"},
	waiting:    {api.IsWaiting, api.Missing, "waits for its turn to start", "wait for their turn to start"},
	mute:       {api.IsMute, api.Missing, "may run, and can't be asked", "may run, and can't be asked"},
	alone:      {api.IsAlone, api.Missing, "runs without protection", "run without protection"},
	deaf:       {api.IsDeaf, api.Missing, "doesn't shut down", "don't shut down"},
	taken:      {api.IsTaken, api.Missing, "is just being taken over", "are just being taken over"},
	stopping:   {api.IsStopping, api.Missing, "is being switched off", "are being switched off"},
	starting:   {api.IsStarting, api.Missing, "is starting", "are starting"},
	parked:     {api.IsWaiting, api.Missing, "is shut down until a host can run it", "are shut down until a host can run them"},
	copying:    {api.IsCopying, api.Missing, "is about to be protected", "are about to be protected"},
	chosen:     {api.IsChosen, api.Missing, "runs without protection", "run without protection"},
	unfinished: {api.IsUnfinished, api.Missing, "can't start yet", "can't start yet"},
	preparing:  {api.IsPreparing, api.Fine, "can't start yet", "can't start yet"},
	protected:  {api.IsProtected, api.Fine, "is protected", "are protected"},
	off:        {api.IsOff, api.Fine, "is switched off", "are switched off"},
}

// verdict is how a VM is and why; since belongs to why.
type verdict struct {
	is     condition
	why    string
	since  *time.Time
	on, by string // the hosts that run it and that follow
}

// Of puts the facts into words.
func Of(f Facts) api.Status {
	s := api.Status{At: f.Now, Host: f.Host, Partner: f.Partner, VMs: []api.VMStatus{}}
	verdicts := make([]verdict, len(f.VMs))
	for i, v := range f.VMs {
		d := f.judge(v)
		verdicts[i] = d
		lag := v.LagMS
		if c := f.there(v.Name); c != nil {
			lag, v.Address, v.ClockBehindSeconds = c.LagMS, c.Address, c.ClockBehindSeconds
			v.Waits, v.Hung, v.Up, v.UpSeconds, v.NotUpReason = c.Waits, c.Hung, c.Up, c.UpSeconds, c.NotUpReason
			v.Offloads, v.MemoryCycleSeconds = c.Offloads, c.MemoryCycleSeconds
			if d.is != protected { // else the partner's word is out of date
				v.CopyPercent, v.CopySecondsLeft, v.CopyQueued = c.CopyPercent, c.CopySecondsLeft, c.CopyQueued
			}
		}
		v.DiskWork = f.work(v)
		s.VMs = append(s.VMs, api.VMStatus{
			VM: v, Grade: conditions[d.is].grade, Is: conditions[d.is].word, Line: because(conditions[d.is].one+clockLag(v), d.why), Since: d.since,
			RunsOn: d.on, CopyOn: d.by, Can: f.actions(v, d), CopyLagMS: lag,
		})
	}
	s.Grade, s.Sentence, s.Since, s.More = f.hosts(verdicts)
	if s.Sentence == "" {
		s.Grade, s.Sentence, s.Since, s.More = f.worst(verdicts)
	}
	if s.Grade == api.Fine && f.Host.Path == api.PathManagement {
		s.Grade, s.More = api.Missing, "The direct cable is down, and the management network takes its place: see whether the cable is in at both ends"
	}
	f.unfit(&s)
	f.power(&s)
	if risk := f.Host.VolumeRisk; risk != "" { // the grade stays: scripts rely on it
		s.More = strings.TrimPrefix(s.More+". "+because("The storage isn't safe", risk), ". ")
	}
	return s
}

// because puts a reason behind what it is for.
func because(what, why string) string {
	if why == "" {
		return what
	}
	return what + ": " + why
}

// hosts says how the hosts are, where no VM matters more; else the sentence is empty.
func (f Facts) hosts(verdicts []verdict) (g api.Grade, line string, since *time.Time, more string) {
	h := f.Host
	prepares := false
	for _, d := range verdicts {
		if d.is != off && d.is != preparing {
			return "", "", nil, ""
		}
		prepares = prepares || d.is == preparing
	}
	if f.Unknown != "" {
		more = because("Virtual machines need the shared volume", strings.TrimPrefix(f.Unknown, "no volume: "))
	}
	switch {
	case h.KVM != "ok":
		return api.Broken, because("This host can't run virtual machines", strings.TrimPrefix(h.KVM, "no KVM: ")), nil, more
	case h.Peer == "":
		return api.Missing, "This host is alone: pair it with another one, so that virtual machines can be protected", nil, more
	case more != "":
		return api.Broken, more, nil, ""
	case h.Session != "ok":
		return api.Missing, fmt.Sprintf("Host %s %s", h.Peer, silence(h)), h.SessionSince, ""
	case h.Drained:
		return api.Missing, fmt.Sprintf("Host %s is drained for maintenance", h.Name), nil, ""
	case f.Partner != nil && f.Partner.Drained:
		return api.Missing, fmt.Sprintf("Host %s is drained for maintenance", h.Peer), nil, ""
	case h.Trouble != "":
		return api.Missing, because("Virtual machines can't be protected", h.Trouble), nil, ""
	case f.Partner != nil && f.Partner.Trouble != "":
		return api.Missing, because("Virtual machines can't be protected", fmt.Sprintf("host %s: %s", h.Peer, f.Partner.Trouble)), nil, ""
	case prepares:
		return "", "", nil, ""
	case len(verdicts) == 0:
		return api.Fine, "Both hosts are ready, and there is no virtual machine yet", nil, ""
	}
	return api.Fine, "Both hosts are ready, and all virtual machines are switched off", nil, ""
}

// worst is the sentence about the VMs that are worst off.
func (f Facts) worst(verdicts []verdict) (g api.Grade, line string, since *time.Time, more string) {
	first := verdicts[0]
	for _, d := range verdicts {
		if d.is < first.is {
			first = d
		}
	}
	var names []string
	troubles, safe, offs := 0, 0, 0 // in all
	for i, d := range verdicts {
		switch {
		case d.is == off:
			offs++
		case d.is == protected:
			safe++
		case conditions[d.is].grade != api.Fine:
			troubles++
		}
		if d.is == first.is && d.why == first.why {
			names = append(names, f.VMs[i].Name)
		}
	}
	c := conditions[first.is]
	if first.is == protected {
		if offs > 0 {
			return c.grade, "Everything that runs is protected", nil, ""
		}
		return c.grade, "Everything is protected", nil, ""
	}
	predicate := c.one
	if len(names) > 1 {
		predicate = c.more
	}
	if c.grade != api.Fine {
		troubles -= len(names)
	}
	switch rest := troubles; {
	case first.is == chosen && f.Host.Peer != "" && f.Host.Session != "ok": // no VM's line would tell
		more = fmt.Sprintf("Host %s doesn't answer", f.Host.Peer)
	case rest == 1:
		more = "One more virtual machine needs a look"
	case rest > 1:
		more = fmt.Sprintf("%d more virtual machines need a look", rest)
	case safe > 0:
		more = "Everything else is protected"
	}
	return c.grade, because(list(names)+" "+predicate, first.why), first.since, more
}

// maxNames is how many VMs the sentence names.
const maxNames = 3

// list joins names as people do.
func list(names []string) string {
	if n := len(names); n > maxNames {
		names = append(names[:maxNames-1:maxNames-1], fmt.Sprintf("%d others", n-maxNames+1))
	}
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}
