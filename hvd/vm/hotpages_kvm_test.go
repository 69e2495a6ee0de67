package vm

import (
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// The tests of what patch 0003 of the kernel adds.

// counterAt is where their guests count, or wait for a flag.
const counterAt = 0x200000

// TestSMPSendsOnlyChanges has a guest read 8,192 pages over and over, and count in another one. After
// a switchover KVM has mapped none of them.
func TestSMPSendsOnlyChanges(t *testing.T) {
	const read, checkpoints = 8192, 30
	made := guestConfig(t)
	made.MemoryBytes = 36 << 20
	p := newSMPPair(t, made, 2, true, func(m *smp.Machine) error {
		for n := range read {
			m.Memory.Page(1024 + n)[0] = 1
		}
		return m.Boot(kvmtest.Flat(t, m.Memory, kvmtest.Text, []byte{
			0xbe, 0, 0, 0x40, 0, // again: mov esi, 400000h
			0x8b, 0x06, // next: mov eax, [rsi]
			0x81, 0xc6, 0, 0x10, 0, 0, // add esi, 1000h
			0x81, 0xfe, 0, 0, 0x40, 2, // cmp esi, 2400000h
			0x72, 0xf0, // jb next
			0x48, 0xff, 0x04, 0x25, 0, 0, 0x20, 0, // inc qword [counterAt]
			0x66, 0xba, 0xf8, 3, 0xb0, '.', 0xee, // a dot to the serial port
			0xeb, 0xda, // jmp again
		}))
	})
	p.protect()
	for range 2 {
		p.switchOver()
		from := p.world.printed()
		p.until("a round", func() bool { return p.world.printed() > from+2 })
		p.checkpoints(checkpoints)
		s := &p.primary.Load().e.Stats.Checkpoints
		count, logged, compared, sent := s.Count.Load(), s.Logged.Load(), s.Compared.Load(), s.Pages.Load()
		t.Logf("%d checkpoints: %d pages were logged, %d compared, %d sent", count, logged, compared, sent)
		if logged >= count || compared <= logged || sent == 0 || sent > count+1 {
			t.Error("want fewer faults than checkpoints, and only the counter's page sent")
		}
	}
	p.failOver()
}

// TestSMPTellsWhenIdle has a guest spin until a flag is set, and then halt.
func TestSMPTellsWhenIdle(t *testing.T) {
	host := smp.KVM{System: kvmtest.Open(t)}
	leaves, err := host.SupportedCPUID()
	if err != nil {
		t.Fatal(err)
	}
	made := machine.Config{MemoryBytes: 4 << 20, Board: board.Config{CPUs: 2, CID: 3}}
	m, err := smp.New(host, made, smp.Processors{Count: 2, Leaves: smp.Leaves(&vcpu.Processor{}, leaves)})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	err = m.Boot(kvmtest.Flat(t, m.Memory, kvmtest.Text, []byte{
		0xe6, 0x80, // out 80h, al
		0x80, 0x3c, 0x25, 0, 0, 0x20, 0, 0, // wait: cmp byte [counterAt], 0
		0x74, 0xf6, // je wait
		0xf4, // hlt
	}))
	exits := make(chan bool, 2)
	m.Lock()
	defer m.Unlock()
	defer m.End()
	if err == nil {
		err = m.Start(smp.Hooks{Thread: func(int) func() { return func() {} }, Exited: func() { exits <- m.TakeIdle() }})
	}
	if err != nil {
		t.Fatal(err)
	}
	m.Go()
	for _, halted := range []bool{false, true} {
		m.Unlock()
		select {
		case told := <-exits:
			m.Lock()
			if idle, known := m.AwaitIdle(); told != halted || idle != halted || !known {
				t.Fatalf("halted: %v; the exit says %v, and the CPUs %v (known: %v)", halted, told, idle, known)
			}
		case <-time.After(awaitLimit):
			m.Lock()
			t.Fatalf("halted: %v; no exit", halted)
		}
		m.Memory.Bytes()[counterAt] = 1
	}
}
