package eventtext

import "github.com/duet-ft/duet/hvd/api"

// mirror has the events of a mirrored volume. Their detail is the text of a component.
var mirror = []Sentence{
	{Reason: api.ReasonMirrored, Importance: change, Line: "mirror: {detail}", Text: "Both disks hold the volume."},
	{Reason: api.ReasonWitnessUp, Importance: change, Line: "mirror: {detail}", Text: "The witness can vote."},
	{Reason: api.ReasonScrubClean, Importance: change, Line: "mirror: {detail}", Text: "A scrub found both disks equal."},
	{Reason: api.ReasonMirrorResyncing, Importance: change, Line: "mirror: {detail}", Text: "Resync: {detail}."},
	{Reason: api.ReasonMirrorDegraded, Importance: risk, Line: "mirror: {detail}", Text: "Mirror degraded: {detail}.", Cure: "Restore the other host or its disk."},
	{Reason: api.ReasonMirrorWaiting, Importance: risk, Line: "mirror: {detail}", Text: "Volume stopped: {detail}.", Cure: "Restore what it waits for."},
	{Reason: api.ReasonMirrorConflict, Importance: risk, Line: "mirror: {detail}", Text: "Both disks were used alone.", Cure: "Compare them, and give one up."},
	{Reason: api.ReasonMirrorDiskFailed, Importance: risk, Line: "mirror: {detail}", Text: "Disk fault: {detail}.", Cure: "Check or replace it."},
	{Reason: api.ReasonMirrorDiskStale, Importance: risk, Line: "mirror: {detail}", Text: "Old disk: {detail}.", Cure: "Find out what put it back."},
	{Reason: api.ReasonMirrorRepaired, Importance: risk, Line: "mirror: {detail}", Text: "Bad blocks: {detail}.", Cure: "Check or replace the disk."},
	{Reason: api.ReasonMirrorUnreadable, Importance: risk, Line: "mirror: {detail}", Text: "Unreadable: {detail}.", Cure: "See duet volume."},
	{Reason: api.ReasonScrubMismatch, Importance: risk, Line: "mirror: {detail}", Text: "Mismatch: {detail}.", Cure: "Compare them: see duet volume."},
	{Reason: api.ReasonMirrorDisputed, Importance: risk, Line: "mirror: {detail}", Text: "Mismatch: {detail}.", Cure: "Compare them: see duet volume."},
	{Reason: api.ReasonMirrorDiskSlow, Importance: risk, Line: "mirror: {detail}", Text: "Slow disk: {detail}.", Cure: "Check or replace it."},
	{Reason: api.ReasonMirrorDiskHealth, Importance: risk, Line: "mirror: {detail}", Text: "Disk health: {detail}.", Cure: "Check or replace it."},
	{Reason: api.ReasonReplacementFailed, Importance: risk, Line: "mirror: {detail}", Text: "Copy failed: {detail}.", Cure: "Check the new disk."},
	{Reason: api.ReasonScrubOverdue, Importance: risk, Line: "mirror: {detail}", Text: "A scrub is overdue.", Cure: "Run duet volume scrub."},
	{Reason: api.ReasonWitnessDown, Importance: risk, Line: "mirror: {detail}", Text: "No vote: {detail}.", Cure: "Restore or change the witness."},
	{Reason: api.ReasonWitnessForgot, Importance: risk, Line: "mirror: {detail}", Text: "Lost vote: {detail}.", Cure: "Keep it out of restores."},
	{Reason: api.ReasonNoWitness, Importance: risk, Line: "mirror: {detail}", Text: "No vote: {detail}.", Cure: "Add a witness."},
	{
		Reason: api.ReasonMirrorForced, Importance: risk, Line: "the volume is forced to start without host {peer}",
		Text: "A user forced the volume to start on {here}.", Cure: "Replace the other host's disk if it reports a conflict.",
	},
}
