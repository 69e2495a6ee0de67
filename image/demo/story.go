package main

import (
	"fmt"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/load"
)

// backedOffMS is how much longer than the VM's move a client must have waited for the story to
// explain it.
const backedOffMS = 1000

// story has the demo's sentences: who runs the VM, what is killed, and what the clients saw. It is
// pure. Engineers' figures are details, which only -v prints.
type story struct {
	*progress
	kvm, mirror bool
}

// hostKind is what the story calls the hosts.
func hostKind(kvm bool) string {
	if kvm {
		return "nested KVM"
	}
	return "emulated"
}

func (s story) intro(seed uint64) {
	s.print(fmt.Sprintf(`This demo runs a VM on two %s hosts while clients write to it. It kills one host, then the
other, and then pulls a network cable. The clients should notice nothing but a pause.
It takes some minutes. "make demo V=1" adds engineers' figures; SEED=%d repeats the kill times.
`, hostKind(s.kvm), seed))
	s.chapter("Build the hosts' image and the VM's disk")
}

func (s story) hostsUp() {
	if s.mirror {
		s.say("Hosts a and b are up. The volume is mirrored on their own disks over a direct cable.\nA tiny iSCSI LUN is the witness.")
		return
	}
	s.say("Hosts a and b are up. They share an iSCSI volume, and a direct cable joins them.")
}

func (s story) guestUp(vm, host, address string, info wire.Info) {
	s.say("Host %s runs the VM %q: Debian's Linux with a Redis database, at %s.", host, vm, address)
	s.detail("Linux %s, boot_id %s, uptime %.0f s", info.Kernel, info.BootID, info.Uptime)
}

func (s story) protected(primary, secondary string, vm api.VM) {
	if seed := vm.Seed; seed != nil {
		s.say("State transfer: host %s copied the running VM's memory to host %s, %.0f MB in %s.",
			primary, secondary, float64(seed.Bytes)/1e6, seconds(seed.TotalMS))
		s.detail("%d pages in %d rounds, %.2f times the used memory; the VM paused for %.0f ms",
			seed.Pages, seed.Rounds, perUsed(*seed), seed.PauseMS)
	}
	does := "runs a replica in lockstep"
	if c := vm.Checkpoints; c != nil {
		does = fmt.Sprintf("gets checkpoints of the\nVM's memory and its %d processors. An answer leaves only when it has the checkpoint behind it", c.CPUs)
	}
	s.say("PROTECTED: host %s is the primary. Host %s, the secondary, %s.", primary, secondary, does)
	s.detail("epoch %d, output rule %q, lag %.1f ms", vm.Epoch, vm.Output, vm.LagMS)
}

func (s story) idle(r rates) {
	s.detail("idle: %.0f ticks a second, %.2f exits and %.1f bytes of log a tick (%.1f of them resyncs), %.0f bytes of log a second",
		r.ticksPerSecond(), r.exitsPerTick(), r.logPerTick(), r.resyncPerTick(), r.logPerSecond())
}

func (s story) clientsStarted() {
	s.say("%d clients connect to Redis and keep writing. They note each write that it acknowledges.",
		clients)
}

func (s story) underLoad(r Result) {
	if r.RequestsPerSecond == 0 {
		s.detail("under load: %s", noSamples)
		return
	}
	s.detail("under load: %.0f requests a second (%s), %.0f bytes of log and %.1f exits a request, %.0f bytes of log a second",
		r.RequestsPerSecond, r.RequestMS.text(), r.LogBytesPerRequest, r.ExitsPerRequest, r.LogBytesPerSecond)
	s.detail("a request's way: %s", way(r.Way))
}

func (s story) outputDelay(vm api.VM) {
	s.detail("output delay at %q: %s; the link's round trip: %s; the secondary's lag: %.1f ms",
		vm.Output, delay(delays(vm)), roundTrip(vm.LinkMS, vm.EchoMS), vm.LagMS)
}

func (s story) secondaryDropped() {
	s.say("The primary has dropped its secondary. Waiting until the VM is protected again.")
}

func (s story) killed(host string) {
	s.say("KILLED host %s, the primary, without warning: as if its power had failed.", host)
}

// tookOver tells of a failover; f is nil if the survivor didn't report its times.
func (s story) tookOver(survivor, dead string, f *api.Failover) {
	if f == nil {
		s.say("FAILOVER: host %s runs the VM. It didn't report how long that took.", survivor)
		return
	}
	s.say("FAILOVER: host %s missed the heartbeats, fenced host %s, and ran the VM after %s.",
		survivor, dead, seconds(f.LiveMS))
	s.detail("suspicion after %.0f ms, arbiter won after %.0f ms, live after %.0f ms; %d disk requests reissued; cause: %s",
		f.DetectionMS, f.ClaimMS, f.LiveMS, f.Reissued, f.Cause)
}

// answered tells of the longest wait of a client, for a VM that ran again after movedMS.
func (s story) answered(waitedMS, movedMS float64) {
	s.say("All %d clients get answers again. The longest wait was %s.", clients, seconds(waitedMS))
	if movedMS > 0 && waitedMS > movedMS+backedOffMS {
		s.say("That is longer than the VM was away. These %s hosts answer slowly, and on a slow\n"+
			"connection TCP also waits longer before it resends a lost packet.", hostKind(s.kvm))
	}
}

func (s story) readBack(r load.Result) {
	if r.Err() == nil {
		s.say("No connection broke, and all %d acknowledged writes are there.", r.Acknowledged)
	} else {
		s.say("WRONG: %v", r.Err())
	}
}

func (s story) sameBoot(before, now wire.Info) {
	s.say("The VM did not restart: it has been up for %.0f s.", now.Uptime)
	s.detail("boot_id %s; its uptime was %.0f s at the last look", now.BootID, before.Uptime)
}

func (s story) poweredOn(dead, survivor string) {
	s.say("The VM is unprotected while host %s runs it alone. Host %s is powered on again.",
		survivor, dead)
}

func (s story) cablePulled(host string) {
	s.say("PULLED the cable between host %s, the primary, and the clients' network.", host)
}

func (s story) switchedOver(from, to string, afterMS float64) {
	s.say("SWITCHOVER: host %s noticed and handed the VM to host %s, which ran it after %s.",
		from, to, seconds(afterMS))
}

func (s story) cableBack(primary, secondary string) {
	s.say("The cable is back in. Host %s stays the primary, and host %s is the secondary.",
		primary, secondary)
}

func (s story) diskPulled(host string) {
	s.say("PULLED the disk out of host %s, which served the volume.", host)
}

func (s story) degraded(leader, status string) {
	s.say("Host %s serves the volume from its own disk. The status says:\n%s.", leader, status)
}

func (s story) diskBack(host string) { s.say("The disk is back in host %s.", host) }

func (s story) resynced(host string, p DiskPull) {
	s.say("RESYNC: the disk of host %s got what it had missed, %.1f MB of the volume's %.0f MB, in %s.\nThe volume has two copies again.",
		host, float64(p.WrittenBytes)/1e6, float64(p.VolumeBytes)/1e6, seconds(p.ResyncMS))
}

func (s story) shutDown() { s.say("The VM has shut down, and its file system is clean (e2fsck).") }

// end prints the summary, and RESULT as the last line.
func (s story) end(r Result, kept bool) {
	verdict := "PASSED: the VM survived the loss of each host and of a network cable."
	if r.DiskPull != nil {
		verdict = "PASSED: the VM survived the loss of each host, of a network cable and of a disk."
	}
	if !r.ok(kept) {
		verdict = "FAILED: see above for the cause."
	}
	text := "\n" + verdict + "\n\n" + r.summary()
	if s.verbose {
		text += "\n" + r.figures() + s.spent()
	}
	s.print(text + "\n" + r.line())
}
