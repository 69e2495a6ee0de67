package vm

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/locate"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
)

// probe reads a page anew and anew, and counts its page faults:
//
//	       lidt [idtr]
//	again: mov esp, 8000h; invlpg [200000h]; mov eax, [200000h]
//	next:  out 80h, al; jmp again
//	fault: inc qword [101000h]; jmp next
var probe = []byte{
	0x0f, 0x01, 0x1c, 0x25, 0x2a, 0x00, 0x10, 0x00,
	0xbc, 0x00, 0x80, 0x00, 0x00, 0x0f, 0x01, 0x3c, 0x25, 0x00, 0x00, 0x20, 0x00, 0x8b, 0x04, 0x25, 0x00, 0x00, 0x20, 0x00,
	0xe6, 0x80, 0xeb, 0xe8,
	0x48, 0xff, 0x04, 0x25, 0x00, 0x10, 0x10, 0x00, 0xeb, 0xf2,
	0xff, 0x0f, 0x00, 0xc0, 0, 0, 0, 0, 0, 0,
}

const (
	probeFault  = kvmtest.Text + 0x20 // its handler
	probeFaults = 0x101000            // counts them
	probeEntry  = 0xb008              // of the page that it reads, in kvmtest.Flat's tables
)

// TestPermittedFaults makes page faults that the guest's tables permit, as a TLB does that still holds an old entry. No emulator's TLB does
// so. Instead, another CPU changes the page's entry all the time, and so now and then between the fault and KVM's look at the tables.
// In a log with points, such a fault must neither count nor reach the guest.
func TestPermittedFaults(t *testing.T) {
	sys := kvmtest.Open(t)
	if runtime.NumCPU() < 2 {
		t.Skip("needs a host with two processors")
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	m, err := machine.New(sys, machine.Config{MemoryBytes: 4 << 20, Board: board.Config{Wall: time.Unix(0, 0).UTC(), NoNet: true, NoVsock: true}})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	const idt, pageFault = 0xc000, 14
	gate := m.Memory.PutUint64(idt+16*pageFault, probeFault&0xffff|0x10<<16|0x8e<<40|probeFault>>16<<48)
	if err := errors.Join(gate, m.Boot(kvmtest.Flat(t, m.Memory, kvmtest.Text, probe))); err != nil {
		t.Fatal(err)
	}
	startLog(t, New(m, discard{}, Config{Locator: locate.Locator{Method: locate.ByStep}}), m, &bytes.Buffer{})

	ctx, stop := context.WithCancel(t.Context())
	var other sync.WaitGroup
	other.Go(func() {
		for entry := m.Memory.Bytes()[probeEntry:]; ctx.Err() == nil; {
			entry[0] ^= 1 // present
		}
	})
	defer other.Wait()
	defer stop()
	const enough, mostExits = 3, 2_000_000
	seen := uint64(0)
	for m.Counted()[kvm.KindHidden] < enough && m.Position() < mostExits {
		exit, err := m.Run(lockstep.Free)
		if err != nil {
			t.Fatal(err)
		}
		if seen, _ = m.Memory.Uint64(probeFaults); exit.Kind == lockstep.Sync && seen != m.Counted()[kvm.KindPF] {
			t.Fatalf("the guest has seen %d faults; %d were counted, and %d hidden", seen, m.Counted()[kvm.KindPF], m.Counted()[kvm.KindHidden])
		}
	}
	if hidden := m.Counted()[kvm.KindHidden]; hidden < enough {
		t.Errorf("%d faults were hidden and %d reached the guest, in %d exits", hidden, seen, m.Position())
	}
}
