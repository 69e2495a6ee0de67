package sim

import (
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
)

// pullCable takes the carrier from a host's network port for d. Its daemon tells the VM's process
// each second that the volume is cut off. That is wrong if the volume has a route of its own.
func (w *World) pullCable(host int, d time.Duration, volumeToo bool) {
	w.did(faultCable, host, "host      %c has no carrier for %v; the volume is cut off: %v", 'a'+host, d, volumeToo)
	if volumeToo {
		w.volume.noteStuck()
		w.volume.unreachable[host] = true
		w.after(d, func() { w.volume.unreachable[host] = false })
	} else {
		w.falseCut = w.now + d
	}
	for sender := range 2 {
		w.network.cutPath(pair.Management, sender)
		w.after(d, func() { w.network.healPath(pair.Management, sender) })
	}
	for at := w.between(0, 250*time.Millisecond); at < d && !w.bugs.ignoresCut; at += time.Second {
		w.after(at, func() {
			if p := w.hosts[host]; p != nil {
				p.command(pair.VolumeCut)
			}
		})
	}
}
