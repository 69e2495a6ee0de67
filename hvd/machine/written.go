package machine

import (
	"math/bits"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
)

// written estimates the size of a resync without asking KVM for its dirty log, which would change
// the count of first writes. It is the host's own, and no part of the machine's state.
type written struct {
	traps   uint64 // first writes that had been counted at the last harvest
	perTick uint64 // pages that it found, for each tick since the one before
}

// Written is about how many pages were written since the last harvest or resync.
func (m *Machine) Written() uint64 {
	c := m.page.Counters()
	if c.Set&kvm.FlagWrite == 0 {
		return max(m.Memory.Marked(), m.written.perTick*m.harvest)
	}
	return m.Memory.Marked() + c.Kinds[kvm.KindWrite] - m.written.traps
}

// forgetWritten begins anew with no page written, after collect.
func (m *Machine) forgetWritten() {
	pages := 0
	for i, w := range m.dirty {
		if w != 0 { // most of a large guest's bitmap is only read
			pages, m.dirty[i] = pages+bits.OnesCount64(w), 0
		}
	}
	if m.harvest > 0 {
		m.written.perTick = uint64(pages) / m.harvest
	}
	m.written.traps, m.harvest = m.page.Counters().Kinds[kvm.KindWrite], 0
}

// WrittenPages lists the pages written since the last harvest. A resync has to come next.
func (m *Machine) WrittenPages() ([]int, error) {
	err := m.collect()
	return mem.PageSet(m.dirty), err
}

// CountAsWritten has the next resync ship these pages, too, as far as they exist.
func (m *Machine) CountAsWritten(pages []int) {
	for _, p := range pages {
		if p >= 0 && p < m.Memory.Pages() {
			m.dirty[p/64] |= 1 << (p % 64)
		}
	}
}
