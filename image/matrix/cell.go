package matrix

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/image/pairlab"
)

// When is what the pair does at the moment.
type When int

// The moments.
const (
	Protected     When = iota // in lockstep
	Seeding                   // the secondary's state is on its way
	SwitchingOver             // the roles are being exchanged
	Alone                     // a user has the guest run without a secondary; Primary is its host, and Secondary the other one
)

func (w When) String() string {
	return [...]string{"protected", "seeding", "switching-over", "alone"}[w]
}

// Side says on whom something breaks.
type Side int

// The sides. While roles are exchanged, the primary is the one that was it before.
const (
	Primary Side = iota
	Secondary
	Both
)

func (s Side) String() string { return [...]string{"primary", "secondary", "both"}[s] }

// Serves says who runs the guest while the fault lasts.
type Serves int

// The answers.
const (
	Stays  Serves = iota // the host that ran it before
	Moves                // the other one
	Either               // one of them, and which one is a matter of microseconds
	Unseen               // the host that ran it before, but nobody reaches it until the fault is healed
	Waits                // nobody, until the fault is healed; then one of them
)

func (s Serves) String() string {
	return [...]string{"same host", "other host", "either host", "same host, unreachable", "stalled"}[s]
}

// Harm is a fault on a side.
type Harm struct {
	Fault
	On Side
}

// Cell is one entry of the matrix.
type Cell struct {
	When   When
	Harm   []Harm // what breaks, at once
	Serves Serves
	// Wait is the longest that any client may go without an answer, the time of a fault that Waits not included.
	Wait time.Duration
	// Calm says that no role changes, not even for a moment.
	Calm bool
	// HandsOver says that the guest moves by exactly one switchover.
	HandsOver bool
	// Shows is a piece of the status while the fault lasts.
	Shows string
	// Slows says that the primary slows down so that the secondary's lag stays within its limit.
	Slows bool
	// Drops says that the secondary hasn't the time for its heartbeats: it is dropped, and so is each state transfer to it.
	Drops bool
	// Differs says that a copy's memory isn't the other one's any more. That has to be found, by its digest.
	Differs bool
	// Restarts says that the guest starts anew from its disk: all connections are lost, and nothing else.
	Restarts bool
	// Silent says that the host's lease ends: nothing of the guest leaves from then on.
	Silent bool
	// Says is a piece of what a host tells of it while it lasts, as the VM's error or by an event.
	Says string
	// Sees is what the user sees, beside Serves and Wait.
	Sees string

	OnMirror
}

// Name is unique, and has no blanks: when:what-whom[+what-whom][,side-leads].
func (c Cell) Name() string {
	var harm []string
	for _, h := range c.Harm {
		harm = append(harm, h.Name+"-"+h.On.String())
	}
	name := c.When.String() + ":" + strings.Join(harm, "+")
	if c.Mirror {
		name += "," + c.Leader.String() + "-leads"
	}
	return name
}

// Native reports whether a native pair can run the cell.
func (c Cell) Native() bool {
	return !slices.ContainsFunc(c.Harm, func(h Harm) bool { return h.emulated })
}

// Emulated reports whether an emulated pair can run the cell.
func (c Cell) Emulated() bool {
	return !slices.ContainsFunc(c.Harm, func(h Harm) bool { return h.native })
}

// Breaks says what breaks, in words.
func (c Cell) Breaks() string {
	var harm []string
	for _, h := range c.Harm {
		whom := "the " + h.On.String()
		if h.On == Both {
			whom = "both"
		} else if c.When == Alone {
			whom = [...]string{Primary: "its host", Secondary: "the other host"}[h.On]
		}
		harm = append(harm, strings.ReplaceAll(h.Text, "%s", whom))
	}
	return strings.Join(harm, " + ")
}

// lasts is how long the cell's faults stay.
func (c Cell) lasts() (d time.Duration) {
	for _, h := range c.Harm {
		d = max(d, h.lasts)
	}
	return d
}

// Table is the README's text for the cells: what the user sees, for each.
func Table(cells []Cell) string {
	var b strings.Builder
	for _, w := range []When{Protected, Seeding, SwitchingOver, Alone} {
		fmt.Fprintf(&b, "### While the VM is %s\n\n", [...]string{"protected", "in a state transfer", "in a switchover", "unprotected"}[w])
		b.WriteString("| Fault | VM runs on | Max. wait | Result |\n| --- | --- | --- | --- |\n")
		for _, c := range cells {
			if c.When == w {
				fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", c.Breaks(), c.Serves, c.wait(), c.sees())
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

// MirrorTable is the README's text for the cells that only a mirror has.
func MirrorTable() string {
	var b strings.Builder
	all := CellsOn(pairlab.Mirror)
	native := slices.DeleteFunc(slices.Clone(all), func(c Cell) bool { return !c.Native() })
	fmt.Fprintf(&b, "### On a mirror\n\nEach fault runs with the leader on the primary and on the secondary: %d cells, %d of them native. ", len(all), len(native))
	fmt.Fprintf(&b, "%d faults are those of hosts, processes and links above, with the same results. The others:\n\n", len(unchangedByMirror()))
	b.WriteString("| Fault | VM runs on | Max. wait | Result |\n| --- | --- | --- | --- |\n")
	for _, c := range slices.Concat(mirrorFaults(), badDays(), mirrorAlones()) {
		when := map[When]string{Alone: "unprotected VM: "}[c.When]
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", when+c.Breaks(), c.Serves, c.wait(), c.sees())
	}
	return b.String() + "\n"
}

func (c Cell) wait() string {
	switch {
	case c.Restarts:
		return "reboot"
	case c.Serves == Waits || c.Serves == Unseen:
		return fmt.Sprintf("fault + %.0f s", c.Wait.Seconds())
	}
	return fmt.Sprintf("%.0f s", c.Wait.Seconds())
}

// sees is what a user sees, what follows from the other fields included.
func (c Cell) sees() string {
	var all []string
	if c.Calm && c.When != Alone {
		all = append(all, "stays protected")
	}
	if c.HandsOver {
		all = append(all, "one switchover")
	}
	if c.Silent {
		all = append(all, "output stops within 8 s")
	}
	if c.Slows {
		all = append(all, "primary throttled to a lag under 100 ms (emulated: 1 s)")
	}
	if c.Drops {
		all = append(all, "secondary dropped; state transfers fail and back off")
	}
	if c.Differs {
		all = append(all, "detected within a minute; differing pages are resent")
	}
	if c.Restarts {
		all = append(all, "no acknowledged write lost")
	}
	if c.Sees != "" {
		all = append(all, c.Sees)
	}
	if c.Shows != "" {
		all = append(all, fmt.Sprintf("`%s`", c.Shows))
	}
	if c.Says != "" {
		all = append(all, fmt.Sprintf("`%s`", c.Says))
	}
	return strings.Join(all, "; ")
}
