package pairlab

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab/transcript"
	"github.com/duet-ft/duet/image/progress"
)

const (
	// pollEvery is the pause between two looks at a condition.
	pollEvery, nativePollEvery = 300 * time.Millisecond, 100 * time.Millisecond
	// tailLines is how much of the hosts' logs an error shows.
	tailLines = 15
	// busyResync is the time for a wait on a mirror whose guest has a profile's load. A leader's death
	// leaves up to 64 GiB to compare, and the resync rests six sevenths of the time for that guest.
	busyResync = 3 * time.Hour
)

// Watch tells what shows that the pair gets on.
func (p *Pair) Watch() progress.Sample {
	if p.Lab == nil {
		return progress.Sample{}
	}
	return p.Lab.Watch()
}

// Step is a context for one step of the pair, such as a request of its clients: it ends when nothing gets on any more, however long
// the step takes, and its cause says what moved last.
func (p *Pair) Step(ctx context.Context) (context.Context, context.CancelFunc) {
	return progress.Context(ctx, p.Watch)
}

// Wait looks at a condition every so often until it holds. It fails when nothing gets on any more, and says then what was waited for,
// what moved last, what detail says, and the last lines of the hosts' programs.
func (p *Pair) Wait(ctx context.Context, every time.Duration, what string, look func(ctx context.Context) (ok bool, detail string)) error {
	enough := progress.Enough
	if p.Mirrored() && p.cfg.Profile != nil {
		enough = busyResync
	}
	if err := progress.UntilFor(ctx, every, enough, p.Watch, what, look); err != nil {
		return fmt.Errorf("%w\n%s", err, p.Tails())
	}
	return nil
}

func (p *Pair) wait(ctx context.Context, what string, look func(ctx context.Context) (ok bool, detail string)) error {
	if p.cfg.modelled() {
		return p.Wait(ctx, nativePollEvery, what, look)
	}
	return p.Wait(ctx, pollEvery, what, look)
}

// Sleep lets d pass.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Tails are the last lines of both hosts' programs and of the volume's target, each with its name.
// Crashes of the hosts' kernels come last, where an excerpt of the output keeps them.
func (p *Pair) Tails() string {
	var b, crashes strings.Builder
	for _, name := range Names {
		h := p.hosts[name]
		if h == nil {
			continue
		}
		lines := strings.Split(strings.TrimSpace(h.Log().Tail()), "\n")
		for _, l := range lines[max(0, len(lines)-tailLines):] {
			fmt.Fprintf(&b, "    %s: %s\n", name, l)
		}
		for _, l := range h.Crashes() {
			fmt.Fprintf(&crashes, "    %s: kernel: %s\n", name, l)
		}
	}
	for _, l := range p.targetTail() {
		fmt.Fprintf(&b, "    target: %s\n", l)
	}
	return strings.TrimRight(b.String()+crashes.String(), "\n")
}

// stoodStill is what a host says when it wasn't executed for four heartbeats or longer.
var stoodStill = regexp.MustCompile(`this host stood still for \d+ ms`)

// HeldUp is what a host said since a mark of its log if it stood still for so long that its peer may rightly have taken it for dead:
// this computer had other work, unless somebody froze it. Else it is empty.
func (p *Pair) HeldUp(name string, from transcript.Mark) string {
	for _, line := range p.hosts[name].Log().Lines(from) {
		if s := stoodStill.FindString(line); s != "" {
			return fmt.Sprintf("host %s says %q", name, s)
		}
	}
	return ""
}

// VM is the guest as one host sees it.
func (p *Pair) VM(ctx context.Context, name string) (api.VM, error) {
	return p.API(name).VM(ctx, p.guest.name)
}

// Divergences are the events in which a host tells that a copy's execution was found to differ. They end with the host.
func (p *Pair) Divergences(ctx context.Context, name string) ([]api.Event, error) {
	events, err := p.API(name).Events(ctx)
	return divergences(events), err
}

func divergences(events []api.Event) []api.Event {
	return slices.DeleteFunc(events, func(e api.Event) bool { return e.Role != "diverged" }) // as ftlink/pair calls it
}

// on counts the hosts that are on.
func (p *Pair) on() (n int) {
	for _, name := range Names {
		if p.hosts[name].Off() == nil {
			n++
		}
	}
	return n
}

// find looks for a host on which the guest is as wanted; detail says how it is on both.
func (p *Pair) find(ctx context.Context, wanted func(api.VM) bool) (found, detail string) {
	var details []string
	for _, name := range Names {
		if p.hosts[name].Off() != nil {
			continue
		}
		vm, err := p.VM(ctx, name)
		if err == nil && found == "" && wanted(vm) {
			found = name
		}
		details = append(details, name+": "+Describe(vm, err))
	}
	return found, strings.Join(details, "; ")
}

// Describe says how a copy is, or why that isn't known.
func Describe(vm api.VM, err error) string {
	if err != nil {
		return err.Error()
	}
	s := fmt.Sprintf("%s, epoch %d", vm.Role, vm.Epoch)
	if vm.Error != "" {
		s += " (" + vm.Error + ")"
	}
	return s
}

// WaitLive waits until the guest is live on a host, and returns its name.
func (p *Pair) WaitLive(ctx context.Context) (name string, err error) {
	err = p.wait(ctx, "the guest to be live on a host", func(ctx context.Context) (bool, string) {
		var detail string
		name, detail = p.find(ctx, func(vm api.VM) bool { return vm.Live })
		return name != "", detail
	})
	return name, err
}

// protects reports whether the guest is as well protected as this pair can have it.
func (p *Pair) protects(vm api.VM) bool { return vm.Protected || p.cfg.NoWitness && vm.Replicated }

// WaitProtected waits until one host is the primary and the other its secondary in lockstep, and returns the primary's
// name.
func (p *Pair) WaitProtected(ctx context.Context) (primary string, err error) {
	err = p.wait(ctx, "the guest to be protected", func(ctx context.Context) (bool, string) {
		var detail string
		var epoch uint64
		primary, detail = p.find(ctx, func(vm api.VM) bool { epoch = vm.Epoch; return vm.Live && p.protects(vm) })
		if primary == "" {
			return false, detail
		}
		// One that has just woken up doesn't know yet that it was replaced.
		other, err := p.VM(ctx, p.Peer(primary))
		return err == nil && !other.Live && other.Epoch == epoch, detail
	})
	return primary, err
}

// Alone has the guest run without a secondary. Emulated hosts take half the time for its boot and its end then.
func (p *Pair) Alone(ctx context.Context) error {
	_, err := p.API(Names[0]).Unprotect(ctx, p.guest.name)
	return err
}

// StartAlone is StartGuest for a guest that is protected only when it serves.
func (p *Pair) StartAlone(ctx context.Context, name string) error {
	if err := p.Alone(ctx); err != nil {
		return err
	}
	if err := p.StartGuest(ctx, name); err != nil {
		return err
	}
	_, err := p.API(name).Protect(ctx, p.guest.name)
	return err
}

// StartGuest starts the VM on a host, unless it runs, and waits until its Redis answers.
func (p *Pair) StartGuest(ctx context.Context, name string) error {
	err := p.wait(ctx, "the VM to start", func(ctx context.Context) (bool, string) {
		found, detail := p.find(ctx, func(vm api.VM) bool { return vm.Live })
		if found != "" {
			return true, ""
		}
		// Again and again: the VM's process may not be there yet. Where it starts already, this does nothing.
		if err := p.API(name).Start(ctx, p.guest.name); err != nil {
			detail = err.Error()
		}
		return false, detail
	})
	if err != nil {
		return err
	}
	return p.wait(ctx, "the guest's Redis to answer", func(ctx context.Context) (bool, string) {
		if err := p.ask(ctx, "PING", "+PONG"); err != nil {
			_, detail := p.find(ctx, func(api.VM) bool { return false })
			return false, err.Error() + "; " + detail
		}
		return true, ""
	})
}

// Dial connects to the guest's Redis over the management network.
func (p *Pair) Dial(ctx context.Context) (net.Conn, error) {
	if p.cfg.Profile != nil {
		return p.DialBackingOff(ctx)
	}
	if p.cfg.modelled() {
		return p.Lab.Net.DialModel(ctx, p.guest.number)
	}
	return p.Lab.Net.Dial(ctx, net.JoinHostPort(p.GuestIP(), fmt.Sprint(RedisPort)))
}

// DialBackingOff connects to a model guest as a client that repeats requests as Linux's TCP does.
func (p *Pair) DialBackingOff(ctx context.Context) (net.Conn, error) {
	return p.Lab.Net.DialModelPaced(ctx, p.guest.number, modelguest.BackOff)
}

// Keep has the guest's Redis store a text, and answers when it has.
func (p *Pair) Keep(ctx context.Context, text string) error {
	return p.ask(ctx, "SET kept-by-the-lab "+text, "+OK")
}

// ask sends Redis a command and wants that answer.
func (p *Pair) ask(ctx context.Context, command, want string) error {
	answer, err := p.command(ctx, command)
	if err == nil && answer != want {
		err = fmt.Errorf("the server answered %q with %q", command, answer)
	}
	return err
}

// command sends Redis a command whose answer is one line.
func (p *Pair) command(ctx context.Context, command string) (answer string, err error) {
	conn, err := p.Dial(ctx)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := io.WriteString(conn, command+"\r\n"); err != nil {
		return "", err
	}
	answer, err = bufio.NewReader(conn).ReadString('\n')
	return strings.TrimSpace(answer), err
}

// Agent sends a command to the guest's agent through the host that the guest is live on; args and out may be nil.
func (p *Pair) Agent(ctx context.Context, command string, args, out any) error {
	if p.cfg.modelled() {
		return p.modelAgent(ctx, command, args, out)
	}
	name, detail := p.find(ctx, func(vm api.VM) bool { return vm.Live })
	if name == "" {
		return fmt.Errorf("the guest is live on no host (%s)", detail)
	}
	ctx, cancel := p.Step(ctx)
	defer cancel()
	conn, err := p.API(name).Vsock(ctx, p.guest.name, wire.Port)
	if err != nil {
		return fmt.Errorf("the guest's agent through host %s: %w", name, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := wire.Call(conn, command, args, out); err != nil {
		return errors.Join(err, context.Cause(ctx))
	}
	return nil
}

// Info asks the guest's agent who it is, again if need be: agents start a little after Redis.
func (p *Pair) Info(ctx context.Context) (info wire.Info, err error) {
	err = p.wait(ctx, "the guest's agent to answer", func(ctx context.Context) (bool, string) {
		if err := p.Agent(ctx, wire.Information, nil, &info); err != nil {
			return false, err.Error()
		}
		return true, ""
	})
	return info, err
}

// SameGuest is Info for a guest that has told of itself before. One that has booted anew since is an error.
func (p *Pair) SameGuest(ctx context.Context, before wire.Info) (wire.Info, error) {
	info, err := p.Info(ctx)
	if err == nil && (info.BootID != before.BootID || info.Uptime <= before.Uptime) {
		err = fmt.Errorf("the guest has booted anew: boot_id %s was %s, uptime %.1f s was %.1f s",
			info.BootID, before.BootID, info.Uptime, before.Uptime)
	}
	return info, err
}

// Reboot lets the guest restart, by its agent, and waits until it has and serves. before is what it said of itself.
func (p *Pair) Reboot(ctx context.Context, before wire.Info) (info wire.Info, err error) {
	if err := p.Agent(ctx, wire.Shutdown, wire.ShutdownArguments{Mode: wire.Reboot}, nil); err != nil {
		return info, err
	}
	err = p.wait(ctx, "the guest to boot anew", func(ctx context.Context) (bool, string) {
		err := p.Agent(ctx, wire.Information, nil, &info)
		if err == nil && info.BootID == before.BootID {
			err = errors.New("it still runs")
		}
		if err == nil {
			err = p.ask(ctx, "PING", "+PONG")
		}
		return err == nil, fmt.Sprint(err)
	})
	return info, err
}

// Shutdown lets the guest switch itself off, by its agent, and waits until it is.
func (p *Pair) Shutdown(ctx context.Context) error {
	if err := p.Agent(ctx, wire.Shutdown, wire.ShutdownArguments{Mode: wire.PowerOff}, nil); err != nil {
		return err
	}
	return p.waitOff(ctx)
}

// PressButton presses the guest's power button, and waits until the guest has switched itself off.
func (p *Pair) PressButton(ctx context.Context) error {
	live, err := p.WaitLive(ctx)
	if err != nil {
		return err
	}
	if err := p.API(live).Shutdown(ctx, p.guest.name); err != nil {
		return err
	}
	return p.waitOff(ctx)
}

// waitOff waits until the guest runs on no host.
func (p *Pair) waitOff(ctx context.Context) error {
	return p.wait(ctx, "the guest to switch itself off", func(ctx context.Context) (bool, string) {
		var asleep int // hosts that say so; silence says nothing
		_, detail := p.find(ctx, func(vm api.VM) bool {
			if !vm.Live {
				asleep++
			}
			return false
		})
		return asleep > 0 && asleep == p.on(), detail
	})
}

// AwaitJob waits for the end of a job that a request has returned, and fails if the job has.
func (p *Pair) AwaitJob(ctx context.Context, j api.Job) (api.Job, error) {
	err := p.wait(ctx, "the "+j.Kind+" job to end", func(ctx context.Context) (bool, string) {
		list, err := p.API(j.Host).Jobs(ctx)
		if i := slices.IndexFunc(list, func(other api.Job) bool { return other.ID == j.ID }); i >= 0 {
			j = list[i]
		}
		return j.State != api.JobRunning, fmt.Sprint(j.DoneBytes, " of ", j.TotalBytes, " bytes; ", err)
	})
	if err == nil && j.State != api.JobDone {
		err = fmt.Errorf("the %s job has failed: %s", j.Kind, j.Text)
	}
	return j, err
}
