package board

import (
	"slices"

	"github.com/duet-ft/duet/hvd/chipset"
)

// maxUnknownMSRs bounds what a guest that tries every index can have reported.
const maxUnknownMSRs = 64

// OnUnknownMSR has report called at the first access to each MSR that the machine lacks.
func (b *Board) OnUnknownMSR(report func(index uint32)) { b.reportMSR = report }

// MSR is an access by processor n to an MSR that neither KVM nor the machine answers: a read, or a
// write of v. Before version 5 each one faults, except for the APIC's base.
func (b *Board) MSR(n int, cpu chipset.CPU, index uint32, write bool, v uint64) (value uint64, fault bool) {
	d, outcome := b.d, chipset.MSRUnknown
	switch {
	case index == chipset.MSRAPICBase && d.link != nil:
		value, outcome = d.link.Base(d.apic, write, v)
	case index == chipset.MSRAPICBase: // older machines ignore a write
		value, outcome = new(chipset.APICLink).Base(d.apic, false, 0)
	case d.link != nil && cpu.IsCounter(index):
		outcome = chipset.MSRDone
	case d.panic != nil && d.concurrent && slices.Contains(chipset.CrashMSRs(), index):
		// Only a machine with checkpoints offers Hyper-V's interface.
		b.accessPanic(func(p *chipset.Panic) { value, outcome = p.Access(index, write, v) })
	case d.msrs != nil:
		value, outcome = d.msrs[n].Access(cpu, index, write, v)
	}
	if outcome == chipset.MSRUnknown && b.reportMSR != nil && len(b.unknown) < maxUnknownMSRs && !slices.Contains(b.unknown, index) {
		b.unknown = append(b.unknown, index)
		b.reportMSR(index)
	}
	return value, outcome != chipset.MSRDone
}

func (d *devices) attachMSRs(cfg Config) {
	d.msrs = make([]chipset.MSRs, max(1, cfg.CPUs))
	if cfg.Firmware == nil {
		for i := range d.msrs {
			d.msrs[i].CacheAll()
		}
	}
}
