package board

import (
	"fmt"

	"github.com/duet-ft/duet/hvd/chipset"
)

// PanicReport returns the guest's report of a panic as an effect, if it has made one. A host that
// takes over needs it, since the effect itself may have left on the other host.
func (b *Board) PanicReport() (_ Effect, reported bool) {
	p := b.d.panic
	if p == nil || p.Events == 0 {
		return Effect{}, false
	}
	data := []byte{p.Events}
	if a := p.Parameters; p.Notified {
		data = fmt.Appendf(data, "stop code %#x (%#x, %#x, %#x, %#x)", a[0], a[1], a[2], a[3], a[4])
	}
	return Effect{Kind: Panic, Data: data}, true
}

// Panic decodes an effect of that kind: whether the guest starts a crash kernel, and the stop code
// of one that has used Hyper-V's crash MSRs.
func (e Effect) Panic() (crashKernel bool, stopCode string) {
	return e.Data[0]&chipset.CrashLoaded != 0, string(e.Data[1:])
}

// accessPanic carries out an access to the panic device, and makes an effect if it adds to the
// report. A guest therefore makes at most three, however often it repeats itself.
func (b *Board) accessPanic(access func(*chipset.Panic)) {
	p := b.d.panic
	events, notified := p.Events, p.Notified
	access(p)
	if p.Events != events || p.Notified != notified {
		report, _ := b.PanicReport()
		b.d.effects = append(b.d.effects, report)
	}
}
