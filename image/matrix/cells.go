package matrix

import "time"

const (
	// soon is a takeover: a second of suspicion, and TCP's next retransmission.
	soon = 8 * time.Second
	// lost is how long it may take until a host counts as one that has lost the volume, and the other one took over.
	lost = 15 * time.Second
	// blink is shorter than it takes to be suspected, also on a computer that does other work.
	blink = 100 * time.Millisecond
)

// Text that several cells share.
const (
	alone  = "unprotected"
	again  = "reprotected"
	noMore = "fenced"
	unsafe = "unprotected"
	detour = "the log goes over the management network"
	anew   = "reprotected over the management network"

	inherited = "boots after 10 s"

	// What hosts say.
	lives    = "its counter moves"
	stands   = "its counter stands still"
	unusable = "the volume can't be used"
	waiting  = "waits: "
	often    = "lost again and again"
)

// single is one thing that breaks while the VM is protected.
func single(f Fault, on Side, serves Serves, wait time.Duration, sees string) Cell {
	return Cell{When: Protected, Harm: []Harm{{f, on}}, Serves: serves, Wait: wait, Sees: sees}
}

// double is two at once.
func double(f Fault, on Side, g Fault, also Side, serves Serves, wait time.Duration, sees string) Cell {
	return Cell{When: Protected, Harm: []Harm{{f, on}, {g, also}}, Serves: serves, Wait: wait, Sees: sees}
}

func (c Cell) while(w When) Cell {
	c.When = w
	return c
}

func (c Cell) calm() Cell {
	c.Calm = true
	return c
}

func (c Cell) restarts() Cell {
	c.Restarts = true
	return c
}

func (c Cell) silent() Cell {
	c.Silent = true
	return c
}

// and adds something that breaks.
func (c Cell) and(f Fault, on Side) Cell {
	c.Harm = append(c.Harm, Harm{f, on})
	return c
}

func (c Cell) slows() Cell {
	c.Slows = true
	return c
}

func (c Cell) differs() Cell {
	c.Differs = true
	return c
}

func (c Cell) drops() Cell {
	c.Drops = true
	return c
}

func (c Cell) says(text string) Cell {
	c.Says = text
	return c
}

// Cells is the matrix.
func Cells() []Cell {
	var all []Cell
	for _, part := range [][]Cell{hosts(), links(), unfits(), volumes(), pairs(), seedings(), switchovers(), restarts(), alones()} {
		all = append(all, part...)
	}
	return all
}

// hosts are faults of one host while the VM is protected.
func hosts() []Cell {
	return []Cell{
		single(killed, Primary, Moves, soon, alone),
		single(killed, Secondary, Stays, soon, alone),
		single(panicked, Primary, Moves, soon, alone),
		single(panicked, Secondary, Stays, soon, alone),
		single(reset, Primary, Moves, soon, alone),
		single(reset, Secondary, Stays, soon, alone),
		single(daemonKilled, Primary, Moves, soon, again),
		single(daemonKilled, Secondary, Stays, soon, again),
		single(processKilled, Primary, Moves, soon, again),
		single(processKilled, Secondary, Stays, soon, again),
		single(frozen(blink), Primary, Stays, soon, "").calm(),
		single(frozen(blink), Secondary, Stays, soon, "").calm(),
		single(frozen(3*time.Second), Primary, Moves, soon, noMore+"; "+again),
		single(frozen(3*time.Second), Secondary, Stays, soon, again),
		single(frozen(40*time.Second), Primary, Moves, soon, noMore+"; "+again),
		single(frozen(40*time.Second), Secondary, Stays, soon, again),
		single(frozen(120*time.Second), Primary, Moves, soon, noMore+"; "+again),
		single(frozen(120*time.Second), Secondary, Stays, soon, again),
		single(suspended(3*time.Second), Primary, Moves, soon, noMore+"; "+again),
		single(suspended(3*time.Second), Secondary, Stays, soon, again),
		single(suspended(40*time.Second), Primary, Moves, soon, noMore+"; "+again),
		single(bitFlipped, Secondary, Stays, soon, "").differs().says("diverged"),
		single(slowed(0.5, 8*time.Second), Secondary, Stays, soon, "").calm().slows(),
		single(inEmulator(slowed(0.05, 2*time.Minute)), Secondary, Stays, soon, again).drops().says(often),
	}
}

// links are faults of the networks.
func links() []Cell {
	return []Cell{
		single(linkCut, Both, Stays, soon, "").calm().says(detour),
		single(linkCutFrom, Primary, Stays, soon, "").calm().says(detour),
		single(linkCutFrom, Secondary, Stays, soon, "").calm().says(detour),
		single(linkSlow, Both, Stays, soon, "output is delayed by as much").calm(),
		single(linkLossy, Both, Stays, soon, ""),
		single(networkCut, Primary, Moves, lost, unsafe+"; "+noMore),
		single(networkCut, Secondary, Stays, lost, unsafe),
		double(networkCut, Primary, linkCut, Primary, Moves, soon, unsafe+"; "+noMore),
		double(networkCut, Secondary, linkCut, Secondary, Stays, soon, unsafe),
	}
}

// volumes are faults of the way to the volume.
func volumes() []Cell {
	return []Cell{
		single(volumeStalled, Primary, Moves, lost, unsafe+"; "+noMore),
		single(volumeStalled, Secondary, Stays, soon, unsafe).says(unusable),
		single(volumeStalled, Both, Waits, lost, "disk I/O waits").says(unusable),
		single(volumeCut, Primary, Moves, lost, unsafe),
		single(volumeCut, Secondary, Stays, soon, unsafe),
		single(volumeCut, Both, Waits, lost, "disk I/O waits").says(unusable),
		single(volumeBusy, Primary, Moves, lost, unsafe),
		single(volumeBusy, Secondary, Stays, soon, unsafe),
		single(volumeBroken, Primary, Moves, lost, unsafe),
		single(volumeBroken, Secondary, Stays, soon, unsafe),
		single(volumeBroken, Both, Waits, lost, "I/O is retried without a guest error").says(waiting),
		single(volumeFull, Both, Waits, soon, "writes are retried without a guest error").says(waiting),
		single(volumeSlow, Both, Stays, soon, "").calm(),
		single(targetRestarted, Both, Waits, lost, "disk I/O waits; the hosts register again"),
	}
}

// pairs are two faults at once.
func pairs() []Cell {
	return []Cell{
		double(linkCut, Both, killed, Primary, Moves, soon, alone),
		double(linkCut, Both, killed, Secondary, Stays, soon, alone),
		double(frozen(3*time.Second), Primary, linkCut, Both, Moves, soon, noMore+"; "+anew),
		double(frozen(3*time.Second), Secondary, linkCut, Both, Stays, soon, anew),
		double(volumeStalled, Primary, linkCut, Both, Moves, lost, unsafe+"; "+noMore),
		double(volumeStalled, Secondary, linkCut, Both, Stays, soon, unsafe),
		double(processKilled, Primary, linkCut, Both, Moves, soon, anew),
		double(volumeStalled, Secondary, processKilled, Primary, Waits, lost, "failover once the secondary reaches the volume"),
		double(volumeStalled, Secondary, frozen(3*time.Second), Primary, Waits, lost, "the first host to reach the volume continues"),
		double(volumeSlow, Both, frozen(3*time.Second), Primary, Moves, soon, noMore),
	}
}

// seedings are faults during a state transfer.
func seedings() []Cell {
	return []Cell{
		single(processKilled, Secondary, Stays, soon, again).while(Seeding),
		single(killed, Secondary, Stays, soon, alone).while(Seeding),
		single(frozen(3*time.Second), Secondary, Stays, soon, again).while(Seeding),
		single(frozen(3*time.Second), Primary, Stays, soon, "resumes on the primary").while(Seeding),
		single(linkCut, Both, Stays, soon, "continues over the management network").while(Seeding),
		single(networkCut, Secondary, Stays, soon, unsafe).while(Seeding),
		single(volumeStalled, Secondary, Stays, soon, unsafe).while(Seeding),
		single(volumeStalled, Both, Waits, lost, "disk I/O waits").while(Seeding),
	}
}

// switchovers are faults during a switchover.
func switchovers() []Cell {
	return []Cell{
		single(killed, Primary, Moves, soon, alone).while(SwitchingOver),
		single(killed, Secondary, Stays, soon, alone).while(SwitchingOver),
		single(processKilled, Primary, Moves, soon, again).while(SwitchingOver),
		single(processKilled, Secondary, Stays, soon, again).while(SwitchingOver),
		single(frozen(3*time.Second), Primary, Moves, soon, noMore+"; "+again).while(SwitchingOver),
		single(frozen(3*time.Second), Secondary, Stays, soon, again).while(SwitchingOver),
		single(linkCut, Both, Either, soon, "reprotected over the management network").while(SwitchingOver),
		single(networkCut, Primary, Moves, lost, unsafe).while(SwitchingOver),
		single(volumeStalled, Primary, Moves, lost, unsafe).while(SwitchingOver),
		single(volumeStalled, Secondary, Stays, lost, unsafe).while(SwitchingOver),
	}
}

// restarts are what no pair survives without a restart of the guest.
func restarts() []Cell {
	return []Cell{
		single(killed, Both, Waits, 0, "").restarts(),
		double(killed, Both, targetRestarted, Both, Waits, 0, "").restarts(),
		single(killed, Primary, Moves, 0, inherited).while(Seeding).restarts(),
	}
}

// alones are faults while the guest has no secondary.
func alones() []Cell {
	apart := func(serves Serves, wait time.Duration, sees string) Cell {
		return double(linkCut, Both, hostsParted, Both, serves, wait, sees).while(Alone)
	}
	return []Cell{
		apart(Stays, soon, "the disk heartbeat prevents a second start").calm().says(lives),
		single(volumeStalled, Both, Unseen, lost, "only output behind disk I/O waits").while(Alone).calm(),
		apart(Unseen, lost, "resumes when the volume returns").and(volumeStalled, Both).silent(),
		apart(Moves, 0, inherited+"; "+noMore).and(volumeStalled, Primary).silent().restarts(),
		single(killed, Primary, Moves, 0, inherited).while(Alone).restarts().says(stands),
		double(killed, Both, targetRestarted, Both, Moves, 0, "only the other host returns, then the volume; "+inherited).while(Alone).restarts(),
	}
}
