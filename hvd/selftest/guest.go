package selftest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/locate"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/trapset"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/vm"
)

const (
	guestMemory = 160 << 20
	// followFor is how long one secondary follows the guest, at most.
	followFor = 20 * time.Second
	// leastRounds is how much of its work the guest does with each secondary, and behind the last takeover, at least.
	leastRounds = 2
	// patience is for how long the guest may do no work, until it counts as stuck. An emulated one boots for minutes.
	patience  = 15 * time.Minute
	lookEvery = 20 * time.Millisecond
)

// guest is the test's Linux guest. It gets one secondary after the other, and each of them takes over.
type guest struct {
	sys            *kvm.System
	kernel, initrd string
	by             locate.Locator

	model   string
	made    machine.Config
	live    *execution // nil: it isn't booted
	console *console
}

// execution is a machine whose engine runs, live or as a secondary.
type execution struct {
	loop
	m *machine.Machine
}

// loop is an engine of either kind, with the goroutine that runs it.
type loop struct {
	e     *vm.Engine
	stop  context.CancelFunc
	ended chan struct{}
	err   error // why, once ended is closed
}

// run has the engine do one of its loops.
func (x *loop) run(f func(context.Context) error) {
	ctx, stop := context.WithCancel(context.Background())
	x.stop, x.ended = stop, make(chan struct{})
	go func() {
		defer close(x.ended)
		x.err = f(ctx)
	}()
}

// halt ends the loop, if one was begun.
func (x *loop) halt() {
	if x.ended != nil {
		x.stop()
		<-x.ended
	}
}

func (x *execution) close() {
	x.halt()
	x.m.Close()
}

// tally counts what secondaries have followed.
type tally struct{ takeovers, exits, points, resyncs uint64 }

// test boots the guest if need be, and has secondaries follow it and take over. With a counter, every other log has points.
func (g *guest) test(ctx context.Context, part string, until time.Time) api.Finding {
	var t tally
	var missed error
	err := g.boot(ctx)
	for ; err == nil && (t.takeovers == 0 || goesOn(ctx, until)); err = errors.Join(err, ctx.Err()) {
		err = g.follow(ctx, min(followFor, time.Until(until)), g.by.Method != locate.None && t.takeovers%2 == 0, &t)
		if d := (*lockstep.Divergence)(nil); errors.As(err, &d) && d.Kind == machine.MissedPoint && missed == nil {
			missed, g.by = err, locate.Locator{} // as a VM does
			g.close()
			err = g.boot(ctx)
		}
	}
	if err == nil {
		err = g.work(ctx, 0, nil)
	}
	if err != nil {
		g.close()
		return broken(part, err)
	}
	f := fine(part, "each secondary of a guest with %s was equal to it, and took over (%d in all); %d exits, %d points, %d resyncs",
		g.model, t.takeovers, t.exits, t.points, t.resyncs)
	if missed != nil {
		f.Grade, f.Line = api.Missing, fmt.Sprintf("%s. One missed a point, and the others used traps: %v", f.Line, missed)
	}
	return f
}

// boot starts the guest with the best processor that the host has, unless the guest runs.
func (g *guest) boot(ctx context.Context) error {
	if g.live != nil {
		return nil
	}
	image, err := readImage(g.kernel, g.initrd)
	if err != nil {
		return err
	}
	g.made = machine.Config{
		MemoryBytes: guestMemory, Traps: trapset.Initial, Board: board.Config{Wall: time.Now(), NoNet: true, NoVsock: true},
	}
	if g.model, g.made.Processor, err = bestProcessor(g.sys); err != nil {
		return err
	}
	m, err := machine.New(g.sys, g.made)
	if err != nil {
		return err
	}
	entry, err := boot.Load(m.Memory, image, boot.Options{Quiet: true})
	if err == nil {
		err = m.Boot(entry)
	}
	if err != nil {
		return errors.Join(err, m.Close())
	}
	g.console = &console{}
	g.live = &execution{loop{e: g.engine(m)}, m}
	g.live.run(g.live.e.Live)
	return g.work(ctx, 0, nil)
}

func readImage(kernel, initrd string) (*boot.Image, error) {
	image := &boot.Image{Root: "root=/dev/ram0"}
	var errs [2]error
	image.Kernel, errs[0] = os.ReadFile(kernel)
	image.Initrd, errs[1] = os.ReadFile(initrd)
	return image, errors.Join(errs[:]...)
}

func bestProcessor(sys *kvm.System) (model string, p *vcpu.Processor, err error) {
	leaves, err := sys.SupportedCPUID()
	if err != nil {
		return "", nil, err
	}
	for _, model = range []string{vcpu.V3, vcpu.V2, vcpu.Basic} {
		if p, err = vcpu.Choose(model, leaves); err == nil {
			p.Complete(leaves)
			break
		}
	}
	return model, p, err
}

func (g *guest) engine(m *machine.Machine) *vm.Engine {
	c := vm.Config{Level: lockstep.Verified, Locator: g.by}
	if vcpu.Emulated() {
		c.Emulated()
	}
	return vm.New(m, g.console, c)
}

func (g *guest) close() {
	if g.live != nil {
		g.live.close()
		g.live = nil
	}
}

// work waits until the guest has worked for so long, and has done leastRounds. secondary follows it meanwhile, or is nil.
func (g *guest) work(ctx context.Context, length time.Duration, secondary *loop) error {
	return g.console.await(ctx, &g.live.loop, secondary, g.console.worked(length))
}

// worked is the condition that so much time has passed from now on, and leastRounds are done.
func (c *console) worked(length time.Duration) func() bool {
	want, end := c.rounds()+leastRounds, time.Now().Add(length)
	return func() bool { return c.rounds() >= want && !time.Now().Before(end) }
}

// await waits for a condition. It fails if the guest or its secondary ends, or the guest is stuck.
func (c *console) await(ctx context.Context, live, secondary *loop, done func() bool) error {
	var dropped chan struct{}
	if secondary != nil {
		dropped = secondary.ended
	}
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for rounds, since := c.rounds(), time.Now(); !done(); {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-live.ended:
			return fmt.Errorf("the guest has ended: %w\nits console:\n%s", live.err, c.tail())
		case <-dropped:
			return fmt.Errorf("the secondary has ended: %w", secondary.err)
		case now := <-look.C:
			if n := c.rounds(); n != rounds {
				rounds, since = n, now
			} else if now.Sub(since) > patience {
				return fmt.Errorf("the guest has done no work for %v\nits console:\n%s", patience, c.tail())
			}
		}
	}
	return nil
}

// console is a vm.Rim that counts the rounds of work which the guest prints.
type console struct {
	mu   sync.Mutex
	text []byte // the last that was printed
	line int    // where the present line begins in it
	done int

	// endsRound, if set, reads the lines in place of the count of "round N". It is called with mu held.
	endsRound func(line string, began time.Time) bool
	began     time.Time // of the present line
}

// maxTail is how much of the console is kept at least, in bytes.
const maxTail = 2 << 10

// Effect implements vm.Rim.
func (c *console) Effect(x board.Effect) {
	if x.Kind != board.Console {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range x.Data {
		if c.line == len(c.text) {
			c.began = time.Now()
		}
		if c.text = append(c.text, b); b != '\n' {
			continue
		}
		if c.counts(c.text[c.line:]) {
			c.done++
		}
		c.line = len(c.text)
	}
	if cut := len(c.text) - maxTail; cut > maxTail {
		c.text, c.line = c.text[cut:], max(0, c.line-cut)
	}
}

func (c *console) counts(line []byte) bool {
	if c.endsRound != nil {
		return c.endsRound(string(line), c.began)
	}
	// Only the next number counts: a guest that has gone back or ahead gets stuck.
	return bytes.Contains(line, fmt.Appendf(nil, "round %d ", c.done+1))
}

func (c *console) rounds() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.done
}

func (c *console) tail() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return string(c.text[max(0, len(c.text)-maxTail):])
}
