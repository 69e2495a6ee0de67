package vm

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

// largeCores has one CPU that computes until it is kicked. To switch its logging takes until that
// CPU runs, or a minute: KVM takes seconds for a large guest, and lets it run meanwhile.
type largeCores struct {
	smp.Cores
	cpu               computingCPU
	stoodOn, stoodOff atomic.Bool
	switches          atomic.Int32
}

type computingCPU struct {
	smp.CPU
	page   kvm.RunPage
	kick   chan struct{}
	inside atomic.Bool
}

func (c *computingCPU) Page() *kvm.RunPage    { return &c.page }
func (c *computingCPU) ReadState() error      { return nil }
func (c *computingCPU) Finish() (bool, error) { return false, nil }

func (c *computingCPU) Enter() error {
	c.inside.Store(true)
	defer c.inside.Store(false)
	<-c.kick
	return kvm.ErrInterrupted
}

func (c *computingCPU) Kick() {
	select {
	case c.kick <- struct{}{}:
	default:
	}
}

func (c *computingCPU) runsWithin(d time.Duration) bool {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if c.inside.Load() {
			return true
		}
	}
	return false
}

func (l *largeCores) NewCores(*mem.Memory, *smp.Processors) (smp.Cores, error) { return l, nil }
func (l *largeCores) CPU(int) smp.CPU                                          { return &l.cpu }
func (l *largeCores) Harvest() error                                           { return nil }
func (l *largeCores) Extension() smp.Extension                                 { return nil }
func (l *largeCores) Close() error                                             { return nil }

func (l *largeCores) Save(dst []byte) ([]byte, smp.Activity, error) {
	return dst, smp.Activity{Running: true, Interruptible: true}, nil
}

func (l *largeCores) LogDirty(on bool) error {
	l.switches.Add(1)
	if stood := !l.cpu.runsWithin(time.Minute); on {
		l.stoodOn.Store(stood)
	} else {
		l.stoodOff.Store(stood)
	}
	return nil
}

type anyPages struct{}

func (anyPages) Pages([]int, func(int) []byte) error          { return nil }
func (anyPages) Snapshot(*machine.Snapshot, event.Base) error { return nil }

// TestGuestStandsWhileLoggingIsSwitched protects a guest, and drops its secondary.
func TestGuestStandsWhileLoggingIsSwitched(t *testing.T) {
	host := &largeCores{cpu: computingCPU{page: kvm.NewRunPage(make([]byte, 4096)), kick: make(chan struct{}, 1)}}
	m, err := smp.New(host, machine.Config{MemoryBytes: 1 << 20, Board: board.Config{CPUs: 1, CID: 3}}, smp.Processors{Count: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	e := NewCheckpointing(m, discard{}, Config{})
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- e.Live(ctx) }()
	defer func() { stop(); <-ended }()
	if !host.cpu.runsWithin(time.Minute) {
		t.Fatal("the guest doesn't run")
	}
	_, err = e.Seed(ctx, anyPages{}, nil, func(uint64, []byte) {})
	if err := errors.Join(err, e.Inside(ctx, e.EndLog)); err != nil {
		t.Fatal(err)
	}
	if m.AwaitLog(); host.switches.Load() != 2 {
		t.Errorf("the log was switched %d times", host.switches.Load())
	}
	if host.stoodOn.Load() {
		t.Error("the guest stands while all its memory is write-protected")
	}
	if host.stoodOff.Load() {
		t.Error("the guest, and the caller of EndLog, stand while all its small mappings are dropped")
	}
}
