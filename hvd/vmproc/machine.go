package vmproc

import (
	"encoding/json"
	"runtime"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

// eitherMachine is what a guest's machine can do, in lockstep or with checkpoints.
type eitherMachine interface {
	Boot(*boot.Entry) error
	BootFirmware() error
	Track() error
	Restore(*machine.Snapshot) error
	Base() event.Base
	Close() error
	CloseButMemory() (*mem.Memory, error)
}

func (g *guest) machine() eitherMachine {
	if g.smp != nil {
		return g.smp
	}
	return g.m
}

func (g *guest) board() *board.Board {
	if g.smp != nil {
		return g.smp.Board
	}
	return g.m.Board
}

func (g *guest) memory() *mem.Memory {
	if g.smp != nil {
		return g.smp.Memory
	}
	return g.m.Memory
}

// reads says which checkpoints this copy would read as the secondary.
func (g *guest) reads() wire.CheckpointReader {
	if g.smp == nil {
		return wire.CheckpointReader{}
	}
	return wire.CheckpointReader(g.smp.Reads())
}

// newMachine makes the guest's machine; with processors, one that takes checkpoints.
func (p *Process) newMachine(g *guest, processors *smp.Processors) (err error) {
	if processors == nil {
		g.m, err = machine.NewOn(p.cpu, g.made)
		return err
	}
	setProcs(processors.Count)
	g.smp, err = smp.New(p.cpus, g.made, *processors)
	return err
}

// setProcs makes up for the threads that run a guest's CPUs. Each holds one of Go's processors while
// it is in the kernel, until the runtime's monitor takes it away, up to 10 ms later. On a small host
// there would be none left to answer the peer with.
func setProcs(cpus int) { runtime.GOMAXPROCS(max(minProcs, runtime.NumCPU()+1) + cpus - 1) }

// processorsOf are those of a guest whose state arrives, or nil for one in lockstep.
func processorsOf(b wire.SeedBegin) (processors *smp.Processors, err error) {
	if len(b.Processors) > 0 {
		err = json.Unmarshal(b.Processors, &processors)
	}
	return processors, err
}

// describeCheckpoints adds what a guest that takes them has in the place of lockstep's figures.
func (g *guest) describeCheckpoints(s *api.VM) {
	s.MemoryCycleSeconds = int(checkpoint.Cycle(int(g.made.MemoryBytes / mem.PageSize)).Seconds())
	x := &g.Stats.Checkpoints
	median, p99 := x.Pauses.Quantiles()
	s.Checkpoints = &api.Checkpoints{
		CPUs: g.made.Board.CPUs, Count: x.Count.Load(), Pages: x.Pages.Load(), PauseMedianMS: ms(median), PauseP99MS: ms(p99),
		SlowedPercent: int(100 * x.Stalled(time.Now())),
	}
}
