package volume

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// Start says when a VM starts that comes back by itself, as after a power cut. Times are texts such as "30s" or "5m".
type Start struct {
	// After names up to MaxAfter VMs that are to be up first.
	After []string `json:"after,omitempty" example:"[\"db\"]"`
	// Delay is how long they have to be up. Without any it is how long the VM waits.
	Delay string `json:"delay,omitempty" example:"\"30s\""`
	// Timeout is how long the VM waits for them to be up; empty: DefaultTimeout.
	Timeout string `json:"timeout,omitempty" example:"\"5m\""`
}

const (
	// MaxAfter is how many VMs one may wait for.
	MaxAfter = vmfield.MaxAfter
	// DefaultTimeout is Start.Timeout where none is given.
	DefaultTimeout = 5 * time.Minute
	// HungAfter is for how long a guest shows no sign of life until it counts as hung, and so the least RestartHung.
	HungAfter = vmfield.HungSeconds * time.Second
)

// After names the VMs that are to be up before this one.
func (d Definition) After() []string {
	if d.Start == nil {
		return nil
	}
	return d.Start.After
}

// Duration is a time of a definition that was checked; 0 if none is given.
func Duration(text string) time.Duration {
	t, _ := time.ParseDuration(text)
	return t
}

// tidyStart brings what a person wrote into the form that is stored.
func (d *Definition) tidyStart() {
	tidy := func(text string) string { return strings.ToLower(strings.TrimSpace(text)) }
	d.UpAddress, d.RestartHung = tidy(d.UpAddress), tidyTime(d.RestartHung)
	if d.Start == nil {
		return
	}
	s := Start{Delay: tidyTime(d.Start.Delay), Timeout: tidyTime(d.Start.Timeout)}
	for _, name := range d.Start.After {
		if name = tidy(name); !slices.Contains(s.After, name) && len(s.After) <= MaxAfter {
			s.After = append(s.After, name)
		}
	}
	if d.Start = &s; s.After == nil && s.Delay == "" && s.Timeout == "" {
		d.Start = nil
	}
}

// timeUnits are units as people write them, the longer ones first.
var timeUnits = strings.NewReplacer("seconds", "s", "second", "s", "sec", "s", "minutes", "m", "minute", "m", "min", "m", "hours", "h", "hour", "h")

// tidyTime makes "5m" of "5 min". What is no time stays as it is, for the line that refuses it.
func tidyTime(text string) string {
	words := strings.Fields(strings.ToLower(text))
	short := timeUnits.Replace(strings.Join(words, ""))
	digit := func(c byte) bool { return c >= '0' && c <= '9' }
	for i := 1; i < len(words); i++ {
		if before := words[i-1]; digit(before[len(before)-1]) && digit(words[i][0]) { // "1 30s" isn't 130 s
			return text
		}
	}
	if _, err := time.ParseDuration(short); err != nil && short != "" {
		return text
	}
	return short
}

// checkStart says what is wrong with when the VM starts, counts as up, and is restarted.
func (d Definition) checkStart() error {
	var s Start
	if d.Start != nil {
		s = *d.Start
	}
	if len(s.After) > MaxAfter {
		return fmt.Errorf("start.after: expected up to %d VMs", MaxAfter)
	}
	for _, name := range s.After {
		switch {
		case !validName(name):
			return fmt.Errorf("start.after %.40q: expected the name of one VM, such as db", name)
		case name == d.Name:
			return fmt.Errorf("start.after: %s can't start after itself", name)
		}
	}
	for _, t := range []struct{ field, text, example string }{
		{"start.delay", s.Delay, "30s"}, {"start.timeout", s.Timeout, "5m"}, {"restart_hung", d.RestartHung, "2m"},
	} {
		f := vmfield.Find(t.field)
		if is, err := time.ParseDuration(t.text); t.text != "" && (err != nil || is.Seconds() < float64(f.Min) || is.Seconds() > float64(f.Max)) {
			return fmt.Errorf("%s %.40q: expected a time with its unit, from %s, such as %s", t.field, t.text, f.Values(), t.example)
		}
	}
	address, err := netip.ParseAddr(d.UpAddress)
	switch {
	case d.UpPort != 0 && vmfield.CheckNumber("up_port", d.UpPort) != nil:
		return fmt.Errorf("up_port %d: expected a TCP port, %s", d.UpPort, vmfield.Find("up_port").Values())
	case d.UpAddress == "":
	case err != nil || !address.IsGlobalUnicast() || address.Zone() != "":
		return fmt.Errorf("up_address %.60q: expected the guest's IP address, such as 192.0.2.20", d.UpAddress)
	case d.UpPort == 0:
		return fmt.Errorf("up_address is where up_port is tried: give that too, or neither")
	}
	return nil
}

// checkOrder says why a VM can't start after those that it names, beside the other VMs. before are the names that it had: one of them may
// have been deleted since, and may come again.
func (d Definition) checkOrder(others []Definition, before []string) error {
	after := map[string][]string{}
	for _, o := range others {
		after[o.Name] = o.After()
	}
	for _, name := range d.After() {
		if _, there := after[name]; !there && !slices.Contains(before, name) {
			return fmt.Errorf("%w: VM %q: start.after: there is no VM %s; create that one first", ErrInvalid, d.Name, name)
		}
	}
	after[d.Name] = d.After()
	if way := wayTo(d.Name, d.Name, after, map[string]bool{}); way != nil {
		return fmt.Errorf("%w: VM %q: start.after: none would start first: %s after %s", ErrInvalid, d.Name, d.Name, strings.Join(way, " after "))
	}
	return nil
}

// wayTo returns the VMs by which from waits for goal, goal last; nil if it doesn't.
func wayTo(goal, from string, after map[string][]string, seen map[string]bool) []string {
	for _, next := range after[from] {
		if next == goal {
			return []string{goal}
		}
		if seen[next] {
			continue
		}
		seen[next] = true
		if way := wayTo(goal, next, after, seen); way != nil {
			return append([]string{next}, way...)
		}
	}
	return nil
}
