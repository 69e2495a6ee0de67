package sim

import (
	"slices"
	"strings"
	"testing"
)

// mutation is a mistake that breaks a rule.
type mutation struct {
	name   string
	bugs   bugs
	finds  string // part of what broke
	single bool   // one fault at a time
	seed   uint64 // one that finds it, of those of which few do: it is tried first; 0: the first hundred do
}

// mutations are mistakes that any two hosts can make. They are looked for in worlds without a counter, so that their seeds stay what they are
// when the counter's part of the protocol changes.
var mutations = []mutation{
	{"ack before receipt", bugs{ackBeforeReceipt: true}, "can't explain effect", false, 29},
	{"no read-back after a lost arbiter reply", bugs{noReadBack: true}, "", false, 38},
	{"fence after going live", bugs{fenceAfterLive: true}, "lands", false, 31},
	{"gate open before SOLO is won", bugs{gateBeforeSolo: true}, "", false, 29},
	{"half a seeding promoted", bugs{promoteHalf: true}, "there is no guest here", false, 0},
	{"PAIR written before the gate's barrier", bugs{noBarrier: true}, "can't explain effect", false, 347},
	{"acknowledged after the seal", bugs{ackAfterSeal: true}, "effect", false, 4259},
	{"pending disk requests forgotten", bugs{forgetPending: true}, "", false, 125},
	{"a fence that doesn't wait for what the volume has taken", bugs{fenceKeepsTasks: true}, "lands", false, 393},
	{"a fence with PREEMPT AND ABORT on every volume", bugs{fenceAborts: true}, "PREEMPT AND ABORT during", false, 115},
	{"a fence with a reset on every volume", bugs{fenceResets: true}, "LOGICAL UNIT RESET during", false, 0},
	{"a fence without a reservation", bugs{fenceUnheld: true}, "lands", true, 546},
	{"the reservation's holder leaves", bugs{holderLeaves: true}, "lands", true, 484},
	{"one name for all sessions of a host", bugs{oneName: true}, "lands", false, 337},
	{"a fence that leaves a session its host's name", bugs{oustsNobody: true}, "lands", false, 337},
	{"disk requests of a halted guest go on", bugs{keepSession: true}, "lands", false, 157},
	{"switchover with disk requests under way", bugs{pauseWithTasks: true}, "lands", false, 66},
	{"switchover before the log is executed", bugs{pauseUnexecuted: true}, "", false, 317},
	{"guest that runs on after its log has ended", bugs{runOn: true}, "", false, 136},
	{"switchover to a host that may not write", bugs{neverRegistered: true}, "", false, 0},
	{"a live copy that the volume forgot isn't registered again", bugs{neverRejoins: true}, "got no reply", false, 1021},
	{"... is registered again, whoever has the VM", bugs{joinsBlindly: true}, "lands", false, 2759},
	{"a block acted upon that the volume may lose", bugs{actsEarly: true}, "", false, 42},
	{"a sync that does nothing", bugs{neverSyncs: true}, "clients were told", false, 20},
	{"reads answered past the gate", bugs{readsAtOnce: true}, "can't be explained by any order", false, 234},
	{"swap without compare", bugs{blindSwap: true}, "", false, 0},
	{"a block that both hosts win counts for both", bugs{firstWins: true}, "", false, 641},
	{"a reference although a write to it was released", bugs{refRaced: true}, "isn't what its primary read", false, 0},
	{"a reference while effects leave at once", bugs{refUngated: true}, "its primary", false, 0},
	{"effects leave at once when a user wants no secondary", bugs{openUnprotected: true}, "effect", false, 2122},
	{"a new process isn't told that a user wants no secondary", bugs{forgetsUser: true}, "a user wants none", false, 0},
	{"a secondary that never says that it has executed all", bugs{neverConsumed: true}, "could go on", false, 0},
	{"log acknowledged as executed when it is held", bugs{ackUnexecuted: true}, "has not executed with the same outcome", false, 0},
	{"a disk error that isn't in the log", bugs{errorUnlogged: true}, "diverged by itself", false, 0},
	{"log acknowledged without what it refers to", bugs{ackUnheld: true}, "isn't what its primary read", false, 157},
	{"a secondary's progress in the log before counts", bugs{progressOfBefore: true}, "", false, 317},
	{"heartbeats go on for a loop that hangs", bugs{vouchesOn: true}, "could go on", false, 871},
	{"a process goes on whose live copy was halted", bugs{outlivesHalt: true}, "", false, 0},
	{"log that comes early in a switchover is forgotten", bugs{dropsEarly: true}, "", false, 86},
	{"the log doesn't wait for the state", bugs{logFirst: true}, "not protected", false, 0},
	{"log acknowledged that a takeover leaves out", bugs{ackUnlimited: true}, "", false, 645},
	{"a secondary that stops at a false alarm", bugs{neverGoesOn: true}, "holds effects back", false, 47},
	{"the stream outlives the seal", bugs{sealKeepsStream: true}, "not protected at the end", false, 22},
	{"an answer that overtakes its flush", bugs{saysEarly: true}, "clients were told", false, 0},
	{"a flush that overtakes a write", bugs{flushOvertakes: true}, "back from", false, 0},
	{"a read of old data", bugs{readsOld: true}, "after it wrote", false, 0},
	{"a copy that goes live writes all again", bugs{resumesBlindly: true}, "", false, 0},
	{"a server that lost its power is trusted", bugs{trustsServer: true}, "", false, 918},
	{"a secondary counts before the volume has what it doesn't know", bugs{savedEarly: true}, "", false, 1699},
	{"the volume is lost during a switchover, and nobody tells", bugs{hidesLoss: true}, "could go on", true, 5216},
}

// leaseMutations are mistakes in how a VM that runs alone changes hosts.
var leaseMutations = []mutation{
	{"no read-back: a write of the counter counts that may not have arrived", bugs{renewsBlindly: true}, "still lets effects out", false, 543},
	{"the counter trusted over a stale read", bugs{staleCounter: true}, "is robbed", false, 1942},
	{"the heir's fence after the start", bugs{fenceAfterBoot: true}, "lands", false, 3588},
	{"only the loop looks at the lease", bugs{leaseByLoop: true}, "its heir has the VM", false, 3616},
	{"a lease by a link that works one way", bugs{echoUnheard: true}, "still lets effects out", false, 4303},
}

// badDayMutations are mistakes that only a full pool, a slow volume, a stall or a busy guest shows.
var badDayMutations = []mutation{
	{"a failed flush is repeated without its writes", bugs{trustsFlush: true}, "clients were told", false, 0},
	{"a takeover trusts what it finds in the target's cache", bugs{trustsFound: true}, "clients were told", false, 3819},
	{"a repeated swap trusts the block that it finds", bugs{trustsOwnBlock: true}, "", false, 7},
	{"a secondary takes over without trying a flush", bugs{neverProbes: true}, "only slow", true, 41},
	{"a stall is taken for death", bugs{impatient: true}, "only stalled", true, 80},
	{"a transfer that the guest has outrun is repeated at once", bugs{retriesOutrun: true}, "just outrun", true, 0},
}

// TestMutations breaks one rule at a time and wants the checks to find it.
func TestMutations(t *testing.T) {
	for i, m := range slices.Concat(mutations, leaseMutations, badDayMutations) {
		o := Options{OneAtATime: m.single, noCounter: i < len(mutations)}
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			if _, err := Run(max(1, m.seed), o); err != nil {
				t.Fatalf("without the mistake: %v", err)
			}
			o.bugs = m.bugs
			const most = 10000
			for next := range uint64(most + 1) {
				seed := next
				if next == 0 {
					seed = max(1, m.seed)
				}
				_, err := Run(seed, o)
				if err == nil || !strings.Contains(err.Error(), m.finds) {
					continue // or found by something else first
				}
				t.Logf("%v", err)
				return
			}
			t.Fatalf("not found in %d seeds", most)
		})
	}
}
