package nativetest

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/console"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// checkpointed is a pair whose guest is protected by checkpoints, with clients that write.
type checkpointed struct {
	*pairlab.Pair
	ctx     context.Context
	clients *load.Load
	session session
	info    wire.Info
	typed   string // at the console
}

// steadyLoad is so light that the link carries it on a busy computer.
var steadyLoad = modelguest.Load{Pages: 5, Blocks: 2}

func startCheckpointed(t *testing.T, cfg pairlab.Config) *checkpointed {
	cfg.HostConfig = patient
	ctx, pair := startPair(t, cfg)
	p := &checkpointed{Pair: pair, ctx: ctx, session: dial(ctx, t, pair.Dial)}
	var err error
	p.info, err = pair.Info(ctx)
	check(t, err, pair.SetLoad(ctx, steadyLoad))
	p.clients, err = load.Start(ctx, load.Config{Dial: pair.Dial, Clients: 4, Slots: 200, Shared: 4})
	check(t, err)
	t.Cleanup(p.clients.Close)
	if _, vm := p.primary(t); vm.Checkpoints == nil || vm.Checkpoints.CPUs != cfg.CPUs {
		t.Fatalf("the guest's checkpoints: %+v", vm.Checkpoints)
	}
	return p
}

// TestCheckpoints takes one guest with 4 CPUs through its life. The hosts compare all its memory
// after each checkpoint.
func TestCheckpoints(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	p := startCheckpointed(t, pairlab.Config{CPUs: 4, CompareMemory: true})
	for _, step := range []struct {
		name string
		do   func(*testing.T)
	}{
		{"memory is equal", p.compareMemory},
		{"no recording", p.refuseRecording},
		{"console", p.typeLine},
		{"switchover", p.switchOver},
		{"switchover back", p.switchOver},
		{"drain and restart each host", p.restartInTurn},
		{"failover", p.failOver},
		{"console after the failover", p.typeLine},
		{"a missed page is found", p.missPage},
		{"reboot and power off", p.rebootAndPowerOff},
	} {
		if !t.Run(step.name, step.do) {
			return
		}
	}
}

// TestMissedPageIsRepaired has no more comparison than users have: the window, which takes 50 s.
func TestMissedPageIsRepaired(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	startCheckpointed(t, pairlab.Config{CPUs: 2}).missPage(t)
}

// TestForgottenHotPageIsFound builds hosts whose pages stay writable and aren't compared any more.
func TestForgottenHotPageIsFound(t *testing.T) {
	tier.In(t, "native")
	program := mutant(t, []mutation{{"hvd/internal/checkpoint/compare.go", "append(e.list[:0], e.hot...)", "e.list[:0]"}})
	ctx, pair := startHosts(t, pairlab.Config{CPUs: 2, CompareMemory: true, HostConfig: patient, Native: program})
	check(t, pair.StartGuest(ctx, "a"))
	p := &checkpointed{Pair: pair}
	awaitThat(ctx, t, "a difference", func() (bool, any) { return p.differs(t), nil })
}

// TestCheckpointsWithOneCPU asks for checkpoints where lockstep is the default.
func TestCheckpointsWithOneCPU(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	startCheckpointed(t, pairlab.Config{CPUs: 1}).failOver(t)
}

// TestGuestOutrunsLink has each CPU write more than its dirty ring holds, as fast as it can. The
// link's delay holds TCP to a fraction of that. The heap is larger than checkpoint.MaxHot, since
// a guest that makes small changes to hot pages never has to wait.
func TestGuestOutrunsLink(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	p := startCheckpointed(t, pairlab.Config{CPUs: 2, Define: func(d *volume.Definition) { d.MemoryMiB += 48 }})
	host, before := p.primary(t)
	if before.Checkpoints.SlowedPercent != 0 {
		t.Errorf("a guest that writes little: %+v", before.Checkpoints)
	}
	p.Cable.A.SetDelay(ether.FromMachine, 10*time.Millisecond)
	p.Cable.B.SetDelay(ether.FromMachine, 10*time.Millisecond)
	check(t, p.SetLoad(p.ctx, modelguest.Load{Pages: math.MaxUint16}))
	until(p.ctx, t, p.Pair, host, "the guest to be slowed down", func(vm api.VM) bool {
		return vm.Epoch != before.Epoch || vm.Checkpoints.SlowedPercent >= 20
	})
	p.Cable.A.SetDelay(ether.FromMachine, 0)
	p.Cable.B.SetDelay(ether.FromMachine, 0)
	check(t, p.SetLoad(p.ctx, steadyLoad))
	p.intact(t)
	if _, after := p.primary(t); after.Epoch != before.Epoch {
		t.Errorf("%s has become %s", pairlab.Describe(before, nil), pairlab.Describe(after, nil))
	}
}

func (p *checkpointed) primary(t *testing.T) (host string, vm api.VM) {
	t.Helper()
	host, err := p.WaitProtected(p.ctx)
	check(t, err)
	vm, err = p.VM(p.ctx, host)
	check(t, err)
	return host, vm
}

func (p *checkpointed) ask(t *testing.T, command string) string {
	t.Helper()
	reply, err := p.session.do(command)
	check(t, err)
	return reply
}

// count asks for a number. The guest refuses once it has found a page wrong.
func (p *checkpointed) count(t *testing.T, command string) (n uint64) {
	t.Helper()
	reply := p.ask(t, command)
	if _, err := fmt.Sscanf(reply, ":%d", &n); err != nil {
		t.Fatalf("the guest says %q", reply)
	}
	return n
}

// awaitPages waits until each CPU has checked and written so many.
func (p *checkpointed) awaitPages(t *testing.T, end uint64) {
	t.Helper()
	check(t, p.Wait(p.ctx, modelguest.Tick, "each CPU to write pages", func(context.Context) (bool, string) {
		n := p.count(t, "PAGES")
		return n >= end, fmt.Sprint(n, " of ", end)
	}))
}

// intact checks that all CPUs run, and reads back what was acknowledged.
func (p *checkpointed) intact(t *testing.T) {
	t.Helper()
	p.awaitPages(t, p.count(t, "PAGES")+1)
	check(t, p.clients.Answered(p.ctx))
	found, err := p.clients.Check(p.ctx)
	check(t, err, found.Err())
	p.info, err = p.SameGuest(p.ctx, p.info)
	check(t, err)
	if p.differs(t) {
		t.Error("the hosts' memory has differed")
	}
}

// differs reports whether a host has ever found that a checkpoint left other memory.
func (p *checkpointed) differs(t *testing.T) bool {
	return slices.ContainsFunc(pairlab.Names[:], func(host string) bool {
		said, err := os.ReadFile(p.Host(host).ProgramsLog())
		check(t, err)
		return bytes.Contains(said, []byte("the memory differs"))
	})
}

func (p *checkpointed) compareMemory(t *testing.T) {
	host, _ := p.primary(t)
	vm := until(p.ctx, t, p.Pair, p.Peer(host), "50 checkpoints to be applied", func(vm api.VM) bool {
		return p.differs(t) || vm.Checkpoints != nil && vm.Checkpoints.Count >= 50
	})
	t.Logf("%+v", vm.Checkpoints)
	p.intact(t)
}

// missPage shows that the comparison works, and that the pair recovers.
func (p *checkpointed) missPage(t *testing.T) {
	host, before := p.primary(t)
	p.ask(t, "UNLOGGED")
	until(p.ctx, t, p.Pair, host, "a new secondary", func(vm api.VM) bool { return vm.Protected && vm.Epoch > before.Epoch })
	if !p.differs(t) {
		t.Error("the secondary was dropped without a word about its memory")
	}
	if _, after := p.primary(t); after.Counters.Divergences != before.Counters.Divergences+1 || after.Seed.Known == 0 {
		t.Errorf("want an event, and a repair that leaves out the equal pages: %d, %+v", after.Counters.Divergences, after.Seed)
	}
}

func (p *checkpointed) refuseRecording(t *testing.T) {
	host, _ := p.primary(t)
	stream, err := p.API(host).Record(p.ctx, pairlab.Guest, time.Second)
	if err == nil {
		stream.Close()
	}
	if line := fmt.Sprint(err); !strings.Contains(line, "checkpoints") || !strings.Contains(line, "lockstep") || strings.Contains(line, "\n") {
		t.Errorf("a recording: %s", line)
	}
}

// typeLine has the guest echo a line. The console must show all lines so far, each once.
func (p *checkpointed) typeLine(t *testing.T) {
	host, _ := p.primary(t)
	p.ask(t, "ECHO")
	conn, err := p.API(host).OpenConsole(p.ctx, pairlab.Guest)
	check(t, err)
	defer conn.Close()
	line := "typed at host " + host + "\r"
	_, err = conn.Write(console.Frame{Kind: console.Input, Data: []byte(line)}.Append(console.Frame{Kind: console.Resume}.Append(nil)))
	check(t, err)
	p.typed += line
	var shown []byte
	check(t, p.Wait(p.ctx, modelguest.Tick, "the echo", func(ctx context.Context) (bool, string) {
		shown, err = p.API(host).Console(ctx, pairlab.Guest)
		return bytes.HasSuffix(shown, []byte(line)), fmt.Sprintf("%q, %v", shown, err)
	}))
	if string(shown) != p.typed {
		t.Errorf("the console shows %q, want %q", shown, p.typed)
	}
}

func (p *checkpointed) switchOver(t *testing.T) {
	from, before := p.primary(t)
	check(t, p.API(from).Switchover(p.ctx, pairlab.Guest))
	p.intact(t)
	if to, after := p.primary(t); to == from || after.Epoch != before.Epoch+1 { // a state transfer would take more epochs
		t.Errorf("host %s was %s, and host %s is %s", from, pairlab.Describe(before, nil), to, pairlab.Describe(after, nil))
	}
}

// restartInTurn takes the steps of a rolling update.
func (p *checkpointed) restartInTurn(t *testing.T) {
	for range pairlab.Names {
		host, _ := p.primary(t)
		_, err := p.API(host).Drain(p.ctx)
		check(t, err)
		until(p.ctx, t, p.Pair, host, "the host to be empty", func(vm api.VM) bool { return vm.Here() == api.HereNothing })
		check(t, p.Kill(host), p.Restart(p.ctx, host))
		_, err = p.API(host).Undrain(p.ctx)
		check(t, err)
		p.intact(t)
	}
}

func (p *checkpointed) failOver(t *testing.T) {
	p.awaitPages(t, p.count(t, "SWEEP"))
	victim, _ := p.primary(t)
	check(t, p.clients.Answered(p.ctx), p.Kill(victim))
	p.awaitPages(t, p.count(t, "SWEEP"))
	p.intact(t)
	check(t, p.Restart(p.ctx, victim))
}

func (p *checkpointed) rebootAndPowerOff(t *testing.T) {
	_, err := p.Reboot(p.ctx, p.info)
	check(t, err)
	p.clients.Cut()
	found, err := p.clients.Check(p.ctx)
	if p.clients.Close(); err != nil || !found.OK() {
		t.Fatalf("of %d acknowledged writes: %v, %v", found.Acknowledged, found.Findings, err)
	}
	if _, vm := p.primary(t); vm.Checkpoints == nil || vm.Checkpoints.CPUs != p.CPUs() {
		t.Errorf("after a reboot: %+v", vm.Checkpoints)
	}
	check(t, p.Shutdown(p.ctx), p.Fsck(p.ctx))
}
