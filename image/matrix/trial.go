package matrix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/lab/transcript"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/progress"
)

const (
	// loadClients and loadSlots keep the load small enough for a shared core.
	loadClients, loadSlots = 4, 200
	// lookEvery is the pause between two looks at the pair.
	lookEvery = 50 * time.Millisecond
	// lookFor is how long one look may take: a host that is gone never answers.
	lookFor = 30 * time.Second
	// seedTries is how often a state transfer may be over before it is seen.
	seedTries = 4
	// tries is how often a cell is run, in all, that was disturbed.
	tries = 5
	// suspicion is how long an emulated host is silent until it is suspected.
	suspicion = time.Second
	// switchoverTakes is twice as long as one usually does.
	switchoverTakes = 40 * time.Millisecond
	// held is how long a fault stays after its outcome was seen, if it has no time of its own.
	held = time.Second
	// scriptRest is the clients' pause between two requests in a cell with a script, which is long.
	scriptRest = 30 * time.Millisecond
)

// Trial is a protected pair with a guest under load, on which cells are run.
type Trial struct {
	// Rest is how long each client waits before a request from the end of a fault until the guest is protected again. It leaves a slow
	// computer's time to the seeding. 0: the clients work as ever.
	Rest time.Duration

	rig  *rig
	log  func(line string)
	load *load.Load
	ours bool // the load
	// clients is how many there have been: a guest that starts anew has still the keys of those before.
	clients int
	info    wire.Info // what the guest said of itself, the last time
	// newest is when, by its own clock, the last event happened that a host told of when the present cell began.
	newest map[string]time.Time
	// stagger is how long after a switchover's beginning something broke, the last time.
	stagger time.Duration
}

// New is a trial on a pair whose guest runs, and which has proxies before its volume. Without clients, it sets some to
// work; they end with Close.
func New(ctx context.Context, pair *pairlab.Pair, clients *load.Load, log func(line string)) (*Trial, error) {
	t := &Trial{rig: &rig{Pair: pair, throttled: map[string]func(){}}, log: log, load: clients, newest: map[string]time.Time{}}
	t.stagger = rand.N(switchoverTakes)
	var err error
	if t.info, err = pair.Info(ctx); err != nil {
		return nil, err
	}
	if clients != nil {
		return t, nil
	}
	return t, t.startLoad(ctx)
}

// profile is the pair's, or a small one.
func (t *Trial) profile() modelguest.Profile {
	return cmp.Or(t.rig.Profile(), modelguest.Profile{Clients: loadClients, Load: modelguest.Load{Pages: 20, Blocks: 1}})
}

func (t *Trial) startLoad(ctx context.Context) (err error) {
	profile := t.profile()
	if t.rig.Native() {
		if err := t.rig.SetLoad(ctx, profile.Load); err != nil {
			return err
		}
	}
	t.load, err = load.Start(context.WithoutCancel(ctx), load.Config{
		Dial: t.rig.Dial, Clients: profile.Clients, First: t.clients, Slots: loadSlots,
		Shared: profile.Clients, // with more clients for each key, porcupine's search explodes
	})
	if err != nil {
		return err
	}
	t.clients += profile.Clients
	t.ours = true
	return t.answered(ctx)
}

// Close ends the clients.
func (t *Trial) Close() {
	if t.ours {
		t.load.Close()
	}
}

// Outcome is what was seen.
type Outcome struct {
	Cell Cell
	From string        // the primary before
	To   string        // who ran the guest then
	Gap  time.Duration // the longest that a client went without an answer
	// Promised is how long that may be, by the table; a computer that does other work as well takes longer.
	Promised time.Duration
	Harmed   time.Duration // from the fault to its end
	LiveMS   float64       // a takeover: from the last heartbeat on; else 0
	Cause    string        // of the takeover
	Again    time.Duration // from healing to protected
	Moved    time.Duration // from an unfit host: until the other one was seen to run the guest; else 0
	Started  time.Duration // of a guest that ran alone: until the other host began to boot it; else 0
	LagMS    float64       // of a cell that slows the primary: the longest lag, where it settled
	Refused  uint64        // late writes that the volume refused
}

// Late says that a client waited for longer than the table has it.
func (o Outcome) Late() bool { return o.Gap > o.Promised && !o.Cell.Restarts }

func (o Outcome) String() string {
	s := fmt.Sprintf("%-60s %s -> %s", o.Cell.Name(), o.From, o.To)
	if o.LiveMS > 0 {
		s += fmt.Sprintf(" live after %.0f ms (%s)", o.LiveMS, o.Cause)
	}
	if o.Moved > 0 {
		s += fmt.Sprintf(" moved after %.1f s", o.Moved.Seconds())
	}
	if o.Started > 0 {
		s += fmt.Sprintf(" started after %.1f s", o.Started.Seconds())
	}
	s += fmt.Sprintf("; a client waited %.1f s", o.Gap.Seconds())
	if o.Late() {
		s += fmt.Sprintf(" (LATE: the table has %.1f s)", o.Promised.Seconds())
	}
	if o.Cell.When != Alone {
		s += fmt.Sprintf("; protected again in %.1f s", o.Again.Seconds())
	}
	if o.LagMS > 0 {
		s += fmt.Sprintf("; lag %.0f ms", o.LagMS)
	}
	if o.Refused > 0 {
		s += fmt.Sprintf("; %d late writes refused", o.Refused)
	}
	return s
}

// course is a cell under way.
type course struct {
	*Trial
	cell          Cell
	first, second string // primary and secondary before
	before        api.VM // of the first
	out           Outcome
	written       uint64 // by the first, when the second had taken over
	refused       uint64
	watched       bool   // the two were noted
	frames        uint64 // that the first had sent when its lease had ended
	powered       bool   // the second and the volume have their power back
	switchover    chan error
	marks         map[string]transcript.Mark // of the hosts' logs, when the cell began
	consoles      map[string]console
}

// ErrHeldUp says that a cell can't be judged on this computer now: whenever it was run, an emulated host wasn't executed for so long
// that the other one rightly suspected it. Nothing was lost.
var ErrHeldUp = errors.New("not judged, as this computer held a host up each time")

// Run runs a cell on the protected pair. The error says what isn't as the table has it. A cell during which a host stood
// still by itself is run again, and if that happens each time, the error is [ErrHeldUp].
func (t *Trial) Run(ctx context.Context, cell Cell) (Outcome, error) {
	for try := 1; ; try++ {
		c := &course{Trial: t, cell: cell, out: Outcome{Cell: cell}}
		run := c.run
		if cell.Mirror {
			run = c.runOnMirror
		}
		err := run(ctx)
		if err == nil {
			return c.out, nil
		}
		err = fmt.Errorf("%s: %w", cell.Name(), errors.Join(err, c.calmDown(context.WithoutCancel(ctx))))
		why := c.disturbed()
		if why == "" || ctx.Err() != nil || cell.Restarts || errors.Is(err, errUnsafe) || errors.Is(err, progress.ErrStuck) {
			return c.out, err
		}
		if unsafe := c.safe(ctx); unsafe != nil { // it may have failed before that was looked at
			return c.out, errors.Join(err, unsafe)
		}
		if try == tries {
			return c.out, fmt.Errorf("%w: %s: %w", ErrHeldUp, why, err)
		}
		t.log(fmt.Sprintf("once more, for %s: %v", why, err))
	}
}

func (c *course) run(ctx context.Context) error {
	if c.cell.When == Alone {
		return c.runAlone(ctx)
	}
	if err := c.begin(ctx); err != nil {
		return err
	}
	start, err := c.harm(ctx)
	if err != nil {
		return err
	}
	// What nobody notices is over before anything can be seen of it.
	brief := c.cell.lasts() > 0 && c.cell.lasts() < suspicion
	if c.cell.script != nil {
		defer c.load.Rest(scriptRest)()
		if err := c.cell.script(c, ctx); err != nil {
			return err
		}
	} else if !brief {
		if err := c.outcome(ctx, start); err != nil {
			return err
		}
		defer c.spare()()
	}
	if err := c.reported(c.out.To, c.cell.reports)(ctx); err != nil {
		return err
	}
	if err := c.last(ctx, start); err != nil {
		return err
	}
	if err := errors.Join(c.says(ctx), c.shows(ctx), c.handedOver(ctx)); err != nil {
		return err
	}
	healed := time.Now()
	c.out.Harmed = healed.Sub(start)
	if err := c.protectAgain(ctx); err != nil {
		return err
	}
	if err := c.afterwards(ctx); err != nil {
		return err
	}
	c.out.Again = time.Since(healed)
	return c.check(ctx)
}

// spare slows the clients of a native pair down until end is called: at full speed they take a core
// from the pairs beside it.
func (c *course) spare() (end func()) {
	if !c.rig.Native() {
		return func() {}
	}
	return c.load.Rest(time.Second)
}

// harm brings the pair to the cell's moment and applies the faults. start is when it did that.
func (c *course) harm(ctx context.Context) (start time.Time, err error) {
	if c.cell.When == Seeding && c.rig.Native() { // else the transfer would be over before it is seen
		const delay = 100 * time.Millisecond
		c.rig.port(c.second).SetDelay(ether.FromMachine, delay)
		defer c.rig.port(c.second).SetDelay(ether.FromMachine, 0)
	}
	if err := c.reach(ctx); err != nil {
		return start, err
	}
	c.load.Window()
	return time.Now(), c.each(func(h Harm, host string) error { return h.apply(ctx, c.rig, host) })
}

// begin notes where the pair stands.
func (c *course) begin(ctx context.Context) (err error) {
	if err := c.rig.WaitFit(ctx); err != nil {
		return err
	}
	if c.first, err = c.rig.WaitProtected(ctx); err != nil {
		return err
	}
	if err := c.onCable(ctx, c.first); err != nil {
		return err
	}
	return c.mark(ctx)
}

// mark notes what the hosts have told so far, once the clients are served.
func (c *course) mark(ctx context.Context) (err error) {
	c.second = c.rig.Peer(c.first)
	c.out.From, c.out.To = c.first, c.first
	if err := c.answered(ctx); err != nil {
		return err
	}
	c.marks, c.consoles = map[string]transcript.Mark{}, map[string]console{}
	for _, host := range pairlab.Names {
		c.consoles[host] = console{c.rig.console(host), c.rig.console(host).Now()}
		c.marks[host] = c.rig.Host(host).Log().Now()
		events, err := c.rig.API(host).Events(ctx)
		if err != nil {
			return fmt.Errorf("the events of host %s: %w", host, err)
		}
		for _, e := range events {
			c.newest[host] = e.At
		}
	}
	c.before, err = c.look(ctx, c.first)
	return err
}

// each goes through what breaks, host by host.
func (c *course) each(do func(h Harm, host string) error) error {
	for _, h := range c.cell.Harm {
		for _, host := range c.hosts(h.On) {
			if err := do(h, host); err != nil {
				return fmt.Errorf("%s on host %s: %w", h.Name, host, err)
			}
		}
	}
	return nil
}

// heal ends the faults. Hosts that start anew come last, since a host counts as back only when it has the volume.
func (c *course) heal(ctx context.Context) error {
	if err := c.healThose(ctx, false); err != nil {
		return err
	}
	return c.healThose(ctx, true)
}

// healThose ends the faults after which a host starts anew, or the other faults.
func (c *course) healThose(ctx context.Context, reboots bool) error {
	return c.each(func(h Harm, host string) error {
		if h.reboots != reboots {
			return nil
		}
		return h.heal(ctx, c.rig, host)
	})
}

func (c *course) hosts(s Side) []string {
	switch s {
	case Primary:
		return []string{c.first}
	case Secondary:
		return []string{c.second}
	}
	return []string{c.first, c.second}
}

// reach brings the pair to where the cell begins.
func (c *course) reach(ctx context.Context) error {
	switch c.cell.When {
	case Seeding:
		return c.reachSeeding(ctx)
	case SwitchingOver:
		c.switchover = make(chan error, 1)
		go func() {
			ctx, cancel := context.WithTimeout(ctx, lookFor)
			defer cancel()
			c.switchover <- c.rig.API(c.first).Switchover(ctx, pairlab.Guest)
		}()
		// It takes some 20 ms, and what breaks comes in the middle, or just before it or behind: each time at another moment.
		c.stagger = (c.stagger + 7*time.Millisecond) % switchoverTakes
		return pairlab.Sleep(ctx, c.stagger)
	}
	return nil
}

// reachSeeding has the secondary's process begin anew, and waits until it is being seeded.
func (c *course) reachSeeding(ctx context.Context) error {
	for range seedTries {
		if err := c.rig.Host(c.second).KillLargest(ctx); err != nil {
			return err
		}
		var missed bool
		err := c.until(ctx, "a state transfer", func(ctx context.Context) (bool, string) {
			from, err := c.look(ctx, c.first)
			if err != nil {
				return false, pairlab.Describe(from, err)
			}
			if from.Role == "primary" && from.Epoch > c.before.Epoch+1 {
				missed = true
				return true, ""
			}
			return from.Role == "seeding", pairlab.Describe(from, nil)
		})
		if err != nil || !missed {
			return err
		}
		if c.before, err = c.look(ctx, c.first); err != nil {
			return err
		}
	}
	return fmt.Errorf("%d times, a state transfer was over before it was seen", seedTries)
}

// outcome waits for what the cell says of the guest while the fault lasts.
func (c *course) outcome(ctx context.Context, start time.Time) error {
	switch c.cell.Serves {
	case Waits, Unseen:
		return nil // nobody can be asked
	case Stays:
		if c.frozenFor() > 0 {
			return nil // it goes on when it wakes up
		}
	case Moves:
		var switched bool // a switchover under way has moved the guest: nobody is fenced for that
		err := c.until(ctx, "host "+c.second+" to take over", func(ctx context.Context) (bool, string) {
			vm, err := c.look(ctx, c.second)
			switched = !c.cell.HandsOver && vm.Role == "primary" && vm.Epoch <= c.before.Epoch+1
			return err == nil && vm.Live && (!switched || c.cell.When == SwitchingOver), pairlab.Describe(vm, err)
		})
		if err != nil {
			return err
		}
		if c.cell.Shows != "" {
			c.out.Moved = time.Since(start)
		}
		if c.out.To = c.second; c.cell.Restarts {
			return nil
		}
		n := c.rig.Proxy(c.first).Watch()
		c.written, c.refused, c.watched = n.Written, n.Refused, !switched && !c.cell.Mirror // its proxies lead to the witness
	}
	return c.answered(ctx)
}

// last lets the fault stay for its time.
func (c *course) last(ctx context.Context, start time.Time) error {
	if c.cell.script != nil {
		return nil
	}
	d := c.cell.lasts() - time.Since(start)
	if c.cell.lasts() == 0 {
		d = held
		if c.cell.Serves != Moves && c.cell.Serves != Either {
			d = 5 * time.Second // for what must not happen to have its chance
		}
	}
	switch {
	case c.cell.Slows:
		return c.watchLag(ctx, d)
	case c.cell.Drops:
		return c.untilDropped(ctx)
	}
	return pairlab.Sleep(ctx, d)
}

// protectAgain ends the faults, and waits until the pair is protected again.
func (c *course) protectAgain(ctx context.Context) error {
	if c.Rest > 0 {
		defer c.load.Rest(c.Rest)()
	}
	if err := c.heal(ctx); err != nil {
		return err
	}
	if c.switchover != nil {
		<-c.switchover // however it ended: the roles say
	}
	if c.cell.Restarts {
		// A protected boot takes a slow computer 20 minutes, and the guest's network gives up meanwhile. Trial.Reboot has such a boot.
		if err := c.rig.StartAlone(ctx, c.first); err != nil {
			return err
		}
	}
	_, err := c.rig.WaitProtected(ctx)
	return err
}

// afterwards checks which host runs the guest, and waits until the clients are served.
func (c *course) afterwards(ctx context.Context) error {
	primary, err := c.rig.WaitProtected(ctx)
	if err != nil {
		return err
	}
	if c.cell.Serves != Moves {
		c.out.To = primary
	}
	wrong := c.cell.Serves == Moves && primary != c.second || (c.cell.Serves == Stays || c.cell.Serves == Unseen) && primary != c.first
	if wrong {
		return fmt.Errorf("host %s is primary; it was %s before, and %s should run the guest", primary, c.first, c.cell.Serves)
	}
	if c.cell.Restarts {
		return nil
	}
	if err := c.answered(ctx); err != nil {
		return err
	}
	return c.onCable(ctx, primary)
}

// onCable waits until the log goes over the direct link.
func (t *Trial) onCable(ctx context.Context, primary string) error {
	return t.until(ctx, "the log to go over the direct link", func(ctx context.Context) (bool, string) {
		vm, err := t.look(ctx, primary)
		return err == nil && vm.Path == api.PathDirect, "it goes over " + vm.Path + ": " + pairlab.Describe(vm, err)
	})
}

// calmDown heals what an aborted cell left.
func (c *course) calmDown(ctx context.Context) error {
	if c.second == "" { // It has failed before it knew the hosts' roles, so no fault was applied.
		return nil
	}
	ctx, cancel := c.rig.Step(ctx)
	defer cancel()
	return c.healThose(ctx, false)
}

// look asks a host for its copy.
func (t *Trial) look(ctx context.Context, host string) (api.VM, error) {
	ctx, cancel := context.WithTimeout(ctx, lookFor)
	defer cancel()
	return t.rig.VM(ctx, host)
}

// answered waits until each client has got an answer to a new request.
func (t *Trial) answered(ctx context.Context) error {
	ctx, cancel := t.rig.Step(ctx)
	defer cancel()
	if err := t.load.Answered(ctx); err != nil {
		// Whether it is the guest that is silent, or the old connections, and whether the guest gets on.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookFor)
		defer cancel()
		fresh := cmp.Or(t.rig.Keep(ctx, "x"), errors.New("is answered"))
		return fmt.Errorf("the clients: %w; a new connection: %v; %s", err, fresh, t.guestGoesOn(context.WithoutCancel(ctx)))
	}
	return nil
}

// until waits for a condition.
func (t *Trial) until(ctx context.Context, what string, look func(context.Context) (bool, string)) error {
	return t.rig.Wait(ctx, lookEvery, what, look)
}
