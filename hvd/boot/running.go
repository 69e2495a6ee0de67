package boot

import (
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/mem"
)

// Linux maps its own image here, in pages of 2 MiB that follow each other in physical memory, too (Documentation/arch/x86/x86_64/mm.rst).
const (
	kernelMap = 0xffffffff80000000
	largePage = 2 << 20
)

// PatchRunning works out what keeps a kernel from looking at accessed bits that the guest has started itself, wherever it has put it. cr3
// and rip are the processor's registers while it executes that kernel. Memory is only read.
func PatchRunning(m *mem.Memory, cr3, rip uint64) board.Patch {
	image, ok := mapped(m, cr3, rip)
	if !ok {
		return board.Patch{State: Unknown, Why: "the guest's kernel doesn't lie in memory as Linux does"}
	}
	var p board.Patch
	accessed := steady([]segment{image}, func(addr uint64, b []byte) { p.Writes = append(p.Writes, board.Write{Addr: addr, Data: b}) })
	p.State, p.Why = accessed.State, accessed.Why
	return p
}

// AccessedOf says what was done to the kernel of a machine with firmware.
func AccessedOf(k board.Kernel) Accessed {
	switch {
	case k.Untouched:
		return Accessed{State: Untouched}
	case k.State == "":
		return Accessed{State: Unknown, Why: "no Linux kernel has started yet"}
	}
	return Accessed{State: k.State, Why: k.Why}
}

// mapped is the kernel's image around an address in it.
func mapped(m *mem.Memory, cr3, rip uint64) (segment, bool) {
	from := rip &^ (largePage - 1)
	addr, ok := translate(m, cr3, from)
	if !ok || rip < kernelMap {
		return segment{}, false
	}
	shift := addr - from
	follows := func(virt uint64) bool {
		at, ok := translate(m, cr3, virt)
		_, err := m.View(at, largePage)
		return virt >= kernelMap && ok && at == virt+shift && err == nil
	}
	to := from + largePage
	for to-from < MaxKernel && follows(from-largePage) {
		from -= largePage
	}
	for to-from < MaxKernel && follows(to) {
		to += largePage
	}
	data, err := m.View(from+shift, to-from)
	return segment{virt: from, addr: from + shift, size: to - from, data: data}, err == nil
}

// translate walks page tables of four levels (AMD64 APM volume 2, 5.3), and sets no accessed bit.
func translate(m *mem.Memory, cr3, virt uint64) (addr uint64, ok bool) {
	const present, large, frame = 1, 0x80, 1<<52 - mem.PageSize
	entry := cr3
	for shift := 39; ; shift -= 9 {
		var err error
		if entry, err = m.Uint64(entry&frame + virt>>shift&511*8); err != nil || entry&present == 0 {
			return 0, false
		}
		if within := uint64(1)<<shift - 1; shift == 12 || shift < 39 && entry&large != 0 {
			return entry&frame&^within | virt&within, true
		}
	}
}
