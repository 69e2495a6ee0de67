package machine

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/mem"
)

// scripted is a Host and its Core, whose guest is the test. It treats CR8 as KVM does without an
// APIC of its own: the run page has it at each entry and exit.
type scripted struct {
	Core
	t     *testing.T
	m     *Machine
	raw   []byte
	page  kvm.RunPage
	guest func() error
}

func newScripted(t *testing.T, version int) *scripted {
	s := &scripted{t: t, raw: make([]byte, mem.PageSize)}
	s.page = kvm.NewRunPage(s.raw)
	c := ofVersion(version, 0)
	c.MemoryBytes = 1 << 20
	var err error
	if s.m, err = NewOn(s, c); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.m.Close() })
	return s
}

func (s *scripted) Supported() uint64                    { return kvm.FlagTSC }
func (s *scripted) SupportedCPUID() ([]kvm.CPUID, error) { return nil, nil }
func (s *scripted) Page() *kvm.RunPage                   { return &s.page }
func (s *scripted) Enter() error                         { return s.guest() }
func (s *scripted) Finish() (bool, error)                { return false, nil }
func (s *scripted) Close() error                         { return nil }

func (s *scripted) NewCore(*mem.Memory, uint64, []uint32, []kvm.CPUID) (Core, error) { return s, nil }

// run has the guest set CR8, unless that is negative, and make an exit with these words of data.
// Reason 0 is a kick. It returns the CR8 with which the guest was entered.
func (s *scripted) run(cr8 int, reason uint32, words ...uint64) (entered uint64) {
	s.t.Helper()
	s.guest = func() error {
		if entered = s.page.CR8(); cr8 >= 0 {
			s.page.SetCR8(uint64(cr8))
		}
		if reason == 0 {
			return kvm.ErrInterrupted
		}
		s.page.OverrideExitReason(reason)
		_, err := binary.Encode(s.raw[32:], binary.LittleEndian, words)
		return err
	}
	_, err := s.m.Run(lockstep.Free)
	if err == nil && reason == 0 {
		err = s.m.Break()
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return entered
}

func (s *scripted) msr(reason, index uint32, v uint64) (value uint64, fault bool) {
	s.run(-1, reason, 0, uint64(index)<<32, v)
	return s.page.MSR().Data, s.raw[32] != 0
}

// TestTaskPriority pins version 4's faults, too: its logs depend on them.
func TestTaskPriority(t *testing.T) {
	const tpr, read, write = 0xfee00080, 4, 1<<32 | 4
	for version, want := range map[int][5]uint64{WholeProcessor: {0, 0, 0, 4, 0x40}, WireSpeed: {13, 14, 0xf0, 4, 0x41}} {
		s := newScripted(t, version)
		var got [5]uint64
		s.run(13, kvm.ExitIO, 1|1<<8|0x80<<16|1<<32, 2048)
		got[0] = s.run(14, 0)
		got[1] = s.run(15, kvm.ExitMMIO, tpr, 0, read)
		got[2] = value(s.page.MMIO().Data)
		s.run(-1, kvm.ExitMMIO, tpr, 0x41, write)
		got[3] = s.run(-1, kvm.ExitTrap)
		got[4] = s.m.Board.MMIORead(tpr, 4)
		if got != want {
			t.Errorf("version %d: CR8 after a port and a kick, the TPR, CR8 after a write to that, and the TPR: %#x, want %#x", version, got, want)
		}
	}
}

func TestBoardsMSRs(t *testing.T) {
	const defaultType, unknown = 0x2ff, 0x1234
	for version, want := range map[int][]uint32{WholeProcessor: {defaultType, unknown}, WireSpeed: {unknown}} {
		s := newScripted(t, version)
		var reported []uint32
		s.m.Board.OnUnknownMSR(func(index uint32) { reported = append(reported, index) })
		s.msr(kvm.ExitWriteMSR, defaultType, 0xc04)
		if _, fault := s.msr(kvm.ExitWriteMSR, defaultType, 2); !fault {
			t.Errorf("version %d takes a reserved memory type", version)
		}
		if v, fault := s.msr(kvm.ExitReadMSR, defaultType, 0); fault != (version < WireSpeed) || !fault && v != 0xc04 {
			t.Errorf("version %d reads %#x, fault: %t", version, v, fault)
		}
		for range 3 {
			if _, fault := s.msr(kvm.ExitReadMSR, unknown, 0); !fault {
				t.Errorf("version %d has an MSR %#x", version, unknown)
			}
		}
		if !slices.Equal(reported, want) {
			t.Errorf("version %d reports %#x", version, reported)
		}
		for i := range uint32(1000) {
			s.msr(kvm.ExitReadMSR, 0x10000+i, 0)
		}
		if len(reported) > 100 {
			t.Errorf("a guest can flood the log: %d reports", len(reported))
		}
	}
}
