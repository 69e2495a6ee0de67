package eventtext

import (
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// causes is what {why} stands for, by an event's CauseReason.
var causes = map[api.Reason]struct {
	now  string // in a sentence for people; empty: as in the event's line
	then string // the same when it is over; empty: now
	line string // in Sentence.Line. ftlink/pair has those of its own events
}{
	// Why the secondary is lost.
	pair.ReasonSecondaryRestarted:  {now: "the secondary on {there} restarted"},
	pair.ReasonSecondarySilent:     {now: "{there} doesn't answer", then: "{there} didn't answer"},
	pair.ReasonSecondarySlow:       {now: "the secondary lags too far", then: "the secondary lagged too far"},
	pair.ReasonSecondaryGone:       {now: "{there} dropped the secondary"},
	pair.ReasonCopyDiverged:        {now: "the secondary diverged"},
	pair.ReasonSwitchoverUnnoticed: {now: "{there} missed the switchover"},
	pair.ReasonTransferFailed:      {now: "the VM's memory couldn't be sent"},
	pair.ReasonGuestTooBusy:        {now: "the guest writes to memory too fast", then: "the guest wrote to memory too fast"},
	pair.ReasonPeerDrained:         {now: "{there} is drained for maintenance", then: "{there} was drained for maintenance"},
	pair.ReasonShuttingDown:        {now: "the host is shutting down", then: "{here} was shutting down"},
	pair.ReasonRunsUnprotected:     {now: "a user turned protection off"},

	// Why the primary is lost.
	pair.ReasonPrimaryRestarted:  {now: "the primary on {there} restarted"},
	pair.ReasonPrimaryHalted:     {now: "the primary on {there} halted"},
	pair.ReasonPrimarySilent:     {now: "{there} doesn't answer", then: "{there} didn't answer"},
	pair.ReasonPrimaryNoVolume:   {now: "{there} lost the volume"},
	pair.ReasonSeedingAnew:       {now: "{there} began a new state transfer"},
	pair.ReasonPrimaryAlone:      {now: "{there} dropped the secondary"},
	pair.ReasonSwitchoverUntaken: {now: "{there} didn't complete the switchover"},

	// The links and the volume.
	pair.ReasonStreamDown:       {now: "the connection to {there} broke"},
	pair.ReasonDirectLinkSilent: {now: "heartbeats on the direct link stopped"},
	pair.ReasonManagementSilent: {now: "heartbeats on the management network stopped"},
	pair.ReasonVolumeSilent:     {now: "the storage doesn't answer"},
	pair.ReasonVolumeLost:       {now: "a host can't reach the volume"},
	pair.ReasonWriteRefused:     {now: "the volume refused a write"},
	pair.ReasonCounterUnwritten: {now: "the disk heartbeat couldn't be written"},
	pair.ReasonPeerClaims:       {now: "{there} claims the VM", then: "{there} claimed the VM"},

	// Why the status calls a VM unprotected or down.
	api.ReasonMirrorDegraded:  {now: "the volume has one copy", then: "the volume had one copy"},
	api.ReasonMirrorResyncing: {now: "the volume has one copy until its resync ends", then: "the volume had one copy until its resync ended"},
	api.ReasonWitnessDown:     {now: "the witness can't vote", then: "the witness couldn't vote"},
	api.ReasonNoWitness:       {now: "the mirror has no witness", then: "the mirror had no witness"},
	api.ReasonNoCarrier:       {now: "{here} has no network link", then: "{here} had no network link"},
	api.ReasonNoGateway:       {now: "{here} can't reach its gateway", then: "{here} couldn't reach its gateway"},

	// Why a VM moves, or a command is refused.
	pair.ReasonUserAsks:           {now: "a user asked for it"},
	pair.ReasonHostDrained:        {now: "the host is drained"},
	api.ReasonHostUnfit:           {now: "{here} is unhealthy"},
	pair.ReasonGuestBusy:          {now: "its disks or network were too busy"},
	pair.ReasonLogUnfinished:      {now: "the secondary didn't catch up in time"},
	pair.ReasonPeerNotReady:       {now: "{there} got no write access in time"},
	pair.ReasonProtectionLost:     {now: "it has just lost its secondary"},
	pair.ReasonCopyInDoubt:        {now: "its secondary may be gone"},
	pair.ReasonNoCopy:             {now: "it has no secondary"},
	pair.ReasonNotProtectedYet:    {now: "it is not protected yet"},
	pair.ReasonCopyInUse:          {now: "it already has a replica there"},
	pair.ReasonHeldByPeer:         {now: "{there} holds its lock"},
	pair.ReasonStartsByItself:     {now: "the host that holds its lock starts it automatically"},
	pair.ReasonPeerAlive:          {now: "{there} is up and has the VM"},
	pair.ReasonRunsElsewhere:      {now: "it doesn't run on {here}"},
	pair.ReasonSwitchoverUnderWay: {now: "a switchover is in progress"},

	// Why a boot failed.
	pair.ReasonGuestReset:  {line: "it restarted by itself"},
	pair.ReasonCopyCrashed: {line: "it crashed"},
	api.ReasonGuestHung:    {line: "it hung"},
	api.ReasonTripleFault:  {line: "it had a triple fault"},
	api.ReasonGuestPanic:   {line: "it panicked"},
	api.ReasonGuestHalted:  {line: "it halted without powering off"},
	api.ReasonKVMFailed:    {line: "KVM could not run it"},

	pair.ReasonGuestUnbootable: {line: "it has nothing to boot"},

	// Why a disk waits.
	api.ReasonStorageFull:      {line: "the storage is full"},
	api.ReasonStorageNoWrites:  {line: "the storage can't write: it is full, or one of its disks fails", now: "the storage can't write"},
	api.ReasonStorageNoReads:   {line: "the storage can't read"},
	api.ReasonStorageOtherUnit: {line: "the volume's address leads to another unit", now: "the storage presents a different LUN"},
}

// trueCauses are the lines of causes that the protocol takes for others: see Because.
var trueCauses = map[api.Reason]string{
	api.ReasonBootLoop:  "the guest fails at boot again and again",
	api.ReasonGuestHung: "the guest hung, and is restarted",
	api.ReasonHostUnfit: "this host is unfit",

	api.ReasonTripleFault: "the guest had a triple fault",
	api.ReasonGuestPanic:  "the guest panicked",
	api.ReasonGuestHalted: "the guest halted without powering off",
}
