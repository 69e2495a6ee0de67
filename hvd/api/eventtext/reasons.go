package eventtext

import (
	"cmp"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// reasons are causes for people. They end sentences, behind a colon. then is for what is over; empty: as words.
var reasons = []struct {
	cause       api.Reason
	words, then string
}{
	// Why a copy on the other host no longer counts.
	{pair.ReasonSecondaryRestarted, "the copy on {there} was restarted", ""},
	{pair.ReasonSecondarySilent, "{there} doesn't answer", "{there} didn't answer"},
	{pair.ReasonSecondarySlow, "{there} is too slow to keep up", "{there} was too slow to keep up"},
	{pair.ReasonSecondaryGone, "{there} has given its copy up", ""},
	{pair.ReasonCopyDiverged, "the copy on {there} differed, and is repaired", "the copy on {there} differed, and was repaired"},
	{pair.ReasonSwitchoverUnnoticed, "{there} didn't learn that it has the copy now", ""},
	{pair.ReasonTransferFailed, "its memory couldn't be copied", ""},
	{pair.ReasonGuestTooBusy, "it changes its memory faster than that can be copied", "it changed its memory faster than that could be copied"},
	{pair.ReasonPeerDrained, "{there} is drained for maintenance", "{there} was drained for maintenance"},
	{pair.ReasonShuttingDown, "{here} is shutting down", "{here} was shutting down"},
	{pair.ReasonRunsUnprotected, "a user switched protection off", "a user had switched protection off"},

	// Why the host that runs the VM no longer counts.
	{pair.ReasonPrimaryRestarted, "{there} started it anew", ""},
	{pair.ReasonPrimaryHalted, "{there} has stopped running it", ""},
	{pair.ReasonPrimarySilent, "{there} doesn't answer", "{there} didn't answer"},
	{pair.ReasonPrimaryNoVolume, "{there} can't reach the volume", "{there} couldn't reach the volume"},
	{pair.ReasonSeedingAnew, "{there} makes a new copy", "{there} made a new copy"},
	{pair.ReasonPrimaryAlone, "{there} goes on without this copy", "{there} went on without this copy"},
	{pair.ReasonSwitchoverUntaken, "{there} didn't take it", ""},

	// What is between the hosts.
	{pair.ReasonStreamDown, "the connection to {there} broke off", "the connection to {there} had broken off"},
	{pair.ReasonDirectLinkSilent, "nothing comes over the cable from {there}", "nothing came over the cable from {there}"},
	{pair.ReasonManagementSilent, "nothing comes over the management network from {there}", "nothing came over the management network from {there}"},

	// Why a VM doesn't move.
	{pair.ReasonGuestBusy, "its disks or its network were too busy", ""},
	{pair.ReasonLogUnfinished, "{there} was too slow", ""},
	{pair.ReasonPeerNotReady, "{there} couldn't write to the volume in time", ""},
	{pair.ReasonProtectionLost, "it has just lost its copy", ""},
	{pair.ReasonCopyInDoubt, "its copy on {there} may be gone", ""},

	{pair.ReasonUserAsks, "a user asked for it", ""},
	{pair.ReasonWriteRefused, "the volume refused to write for this host", ""},
	{pair.ReasonCounterUnwritten, "this host couldn't write to the volume", ""},
	{pair.ReasonPeerClaims, "{there} says that it runs it", ""},
}

// tenses are a cause in people's words, while it lasts and when it is over. One without such words is told as it is.
func tenses(cause api.Reason, text string, words map[string]string) (now, then string) {
	for _, r := range reasons {
		if r.cause == cause {
			return put(r.words, words), put(cmp.Or(r.then, r.words), words)
		}
	}
	return text, text
}
