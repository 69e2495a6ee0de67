package vm

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/zeebo/xxh3"
)

// pageTime is how long a page takes on a link of 16 MB/s.
const pageTime = 250 * time.Microsecond

// slowCopy is a Sink behind such a link.
type slowCopy struct {
	from      *mem.Memory
	got, want map[int]uint64 // hashes of pages
	last      int            // pages since the guest stood still
}

func (s *slowCopy) Pages(pages []int, page func(int) []byte) error {
	for _, p := range pages {
		s.got[p] = xxh3.Hash(page(p))
	}
	s.last += len(pages)
	time.Sleep(time.Duration(len(pages)) * pageTime)
	return nil
}

// Screen is called where the state is taken.
func (s *slowCopy) Screen([]byte) {
	s.last = 0
	for p := range s.from.Pages() {
		s.want[p] = xxh3.Hash(s.from.Page(p))
	}
}

func (*slowCopy) Snapshot(*machine.Snapshot, event.Base) error { return nil }

// TestBusyGuestIsCopiedWhole sends a guest that does nothing but write to 60 MiB, at up to ten
// times the link's rate. A guest that is faster than the hardest brake allows is rightly refused.
func TestBusyGuestIsCopiedWhole(t *testing.T) {
	m, err := machine.New(kvmtest.Open(t), machine.Config{
		MemoryBytes: 64 << 20, Processor: &vcpu.Processor{}, Board: board.Config{Wall: time.Unix(0, 0), NoNet: true, NoVsock: true},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	runtime.GOMAXPROCS(4)
	entry := kvmtest.Flat(t, m.Memory, kvmtest.Text, []byte{
		0xb8, 0, 0, 0x40, 0, // 1: mov eax, 4 MiB
		0xff, 0x00, // 2: inc dword [rax]
		0x66, 0x85, 0xc0, 0x75, 2, 0xe6, 0x80, // test ax, ax; jnz 3f; out 80h, al
		0x05, 0, 0x10, 0, 0, // 3: add eax, 4096
		0x3d, 0, 0, 0, 4, // cmp eax, 64 MiB
		0x72, 0xeb, 0xeb, 0xe4, // jb 2b; jmp 1b
	})
	if err := errors.Join(m.Memory.Populate(), m.Boot(entry)); err != nil {
		t.Fatal(err)
	}
	e, ended := New(m, discard{}, tcgConfig()), make(chan error)
	var last time.Time
	m.Trace = func(machine.Step) { // it exits after each 16 pages
		for time.Since(last) < 16*pageTime/10 { // a sleep would last until the host's next tick
		}
		last = time.Now()
	}
	ctx, stop := context.WithCancel(t.Context())
	go func() { ended <- e.Live(ctx) }()
	defer func() { stop(); <-ended }()
	to := &slowCopy{from: m.Memory, got: map[int]uint64{}, want: map[int]uint64{}}
	stats, err := e.Seed(ctx, to, nil, func(uint64, []byte) {})
	t.Logf("%+v; %d pages in the last round", stats, to.last)
	if err != nil || to.last > maxLastPages {
		t.Fatalf("want a last round of %d pages at most (%v)", maxLastPages, err)
	}
	for p := range m.Memory.Pages() {
		if to.got[p] != to.want[p] {
			t.Fatalf("page %#x differs", p)
		}
	}
}
