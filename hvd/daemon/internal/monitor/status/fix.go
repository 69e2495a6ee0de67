package status

import "fmt"

const (
	fixEvents   = "If this lasts, find the cause in the events: duet events {vm}"
	fixUnpaired = "Pair it with a second host: duet host pair"
)

// fixes has the advice for each condition. A verdict's own fix takes precedence.
var fixes = map[condition]string{
	down:       "Find the cause with duet host check and duet events {vm}",
	unbootable: "Import a bootable image or correct its boot settings, then: duet vm start {vm}",
	looping:    "Fix its system or its settings, then: duet vm start {vm}",
	crashed:    "Read its console's last lines with duet events {vm}. Then start it, or leave it off with duet vm stop {vm}",
	panicked:   "Wait: it is reset once it has had time to write a crash dump. Read its console's last lines: duet events {vm}",
	unseen:     "Switch the other host on. If it has to stay off, make sure that it is, then: duet vm force-start {vm}",
	hindered:   "Find the cause in the events: duet events {vm}",
	hung:       "Look at its console: duet vm console {vm}",
	mute:       "If this lasts for more than a minute, find the cause with duet logs",
	waiting:    "Wait, or start it now: duet vm start {vm}",
	alone:      "If this lasts, run duet host check on both hosts",
	unmirrored: "See the state of the mirror: duet volume",
	deaf:       "Shut it down from within, or cut its power: duet vm stop {vm}",
	taken:      fixEvents,
	stopping:   fixEvents,
	starting:   fixEvents,
	parked:     "Switch a host on, or undrain one: duet host undrain",
	copying:    "Wait for the state transfer to finish",
	chosen:     "To protect it again: duet vm protect {vm}",
	unfinished: "Import its disk again, or delete the VM",
	lagging:    "Reduce the load on the secondary's host, and check the direct link for errors",
	slowed:     "Use a faster direct link, or reduce the load on the guest or on the secondary's host",
}

func fixSilent(host string) string {
	return fmt.Sprintf("Check the power and the cables of host %s, and switch it on", host)
}

func fixRestarting(deadHost string) string { return "Wait for the restart. " + fixSilent(deadHost) }

func fixDrained(host string) string {
	return fmt.Sprintf("After the maintenance: duet host undrain %s", host)
}

func fixUndrain(host string) string { return "To start it now: duet host undrain " + host }

func fixNetwork(host string) string {
	return fmt.Sprintf("Check the network cable and the switch port of host %s", host)
}

func fixPath(host string) string {
	return fmt.Sprintf("Check the storage and the network from host %s to it: duet volume check", host)
}

func fixTrial(host string) string {
	return fmt.Sprintf("End the trial: duet host confirm %s, or duet host undo %[1]s", host)
}

func fixOrphaned(vm, host string) string {
	return fmt.Sprintf("Make sure that the old host is off, then: duet vm force-start %s %s", vm, host)
}
