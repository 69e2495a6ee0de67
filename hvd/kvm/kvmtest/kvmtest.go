// Package kvmtest is for tests of what runs guests.
//
// # Place
//
// The tests of hvd/{locate,machine,playback,torture,vm} use it, in the host that
// image/internal/cputest builds around them, and in make kvm. It imports hvd/{boot,kvm,mem}.
package kvmtest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
)

// Open opens the host's KVM until the test ends. It skips the test where that isn't
// the KVM of Duet's kernel.
func Open(tb testing.TB) *kvm.System {
	tb.Helper()
	sys, err := kvm.Open()
	if err != nil {
		tb.Skip("needs a host with Duet's kernel (image/internal/cputest runs this test in one): ", err)
	}
	tb.Cleanup(func() { sys.Close() })
	if sys.Supported()&kvm.FlagTSC == 0 {
		tb.Skip("needs a host with Duet's kernel (image/internal/cputest runs this test in one)")
	}
	return sys
}

// FilesVariable is set by make kvm to a temporary directory that has the tests' files.
const FilesVariable = "DUET_TEST_KVM_FILES"

// OpenStock is Open for a test that needs none of the kernel's patches. In make kvm, which has found
// that this computer's KVM runs guests, it accepts any kernel and never skips.
func OpenStock(tb testing.TB) *kvm.System {
	tb.Helper()
	if os.Getenv(FilesVariable) == "" {
		return Open(tb)
	}
	sys, err := kvm.Open()
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { sys.Close() })
	return sys
}

// File is the path of a file that comes with the tests. An emulated host has them in its root.
func File(name string) string { return filepath.Join("/", os.Getenv(FilesVariable), name) }

// GuestDisk is the path of the guest's disk: a file in make kvm, and else the emulated host's first
// disk. Open it only after Open or OpenStock, which skip where that disk is somebody's own.
func GuestDisk() string {
	if os.Getenv(FilesVariable) != "" {
		return File("guest.img")
	}
	return "/dev/vda"
}

// Text is where a test's guest may put its code: above what Flat uses.
const Text = 0x100000

// Flat puts code at a physical address, and is how a machine begins there: in
// 64-bit mode, with 1 GiB mapped one to one and a stack below 8000h. Its tables lie at
// 500h and from 9000h to below c000h.
func Flat(tb testing.TB, m *mem.Memory, at uint64, code []byte) *boot.Entry {
	tb.Helper()
	const pml4, pdpt, pd, gdt = 0x9000, 0xa000, 0xb000, 0x500
	put := func(addr, v uint64) {
		if err := m.PutUint64(addr, v); err != nil {
			tb.Fatal(err)
		}
	}
	put(pml4, pdpt|3)
	put(pdpt, pd|3)
	for i := range uint64(512) {
		put(pd+8*i, i<<21|0x83)
	}
	put(gdt+16, 0x00af9a000000ffff)
	put(gdt+24, 0x00cf92000000ffff)
	if err := m.Write(at, code); err != nil {
		tb.Fatal(err)
	}
	return &boot.Entry{RIP: at, RSP: 0x8000, CR3: pml4, GDTBase: gdt, GDTLimit: 31}
}
