package status

import (
	"fmt"

	"github.com/duet-ft/duet/hvd/api"
)

// waits describes what a VM waits for, and for how long.
func waits(vm string, w api.Wait) string {
	switch {
	case w.Reason == api.ReasonStartDelay:
		return fmt.Sprintf("%s; it starts within %s", w.Why(), within(w.Seconds))
	case w.Seconds > 0:
		return fmt.Sprintf("%s; it goes ahead within %s, or at once by duet vm start %s", w.Why(), within(w.Seconds), vm)
	}
	return fmt.Sprintf("%s; it goes ahead at once by duet vm start %s", w.Why(), vm)
}

// hangs describes what happens to a hung guest. It is worded so that "since ..." can follow.
func hangs(vm string, h api.Hang) string {
	if h.RestartSeconds > 0 {
		return fmt.Sprintf("it is restarted within %s, as it has shown no sign of life", within(h.RestartSeconds))
	}
	return fmt.Sprintf("look at its console, then switch it off (duet vm stop %s) and start it, as it has shown no sign of life", vm)
}

// looped returns why a VM is off if it has used up its boot attempts, or "".
func looped(c api.Copy) string {
	if c.ErrorReason != api.ReasonBootLoop || c.Owner != api.OwnerNobody {
		return ""
	}
	return fmt.Sprintf("%s; fix its system or its settings, then try again: duet vm start %s", c.Error, c.Name)
}

// within rounds up to minutes, or a screen reader would announce the line anew each second.
func within(seconds int) string {
	if seconds <= 60 {
		return "1 minute"
	}
	return fmt.Sprintf("%d minutes", (seconds+59)/60)
}
