package nativetest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// endGuest has the model guest end by one of its commands, and returns a wait for the next guest.
func endGuest(ctx context.Context, t *testing.T, pair *pairlab.Pair, command string) (awaitBoot func()) {
	t.Helper()
	before, err := pair.Info(ctx)
	check(t, err)
	// The reply may still be in the guest's send queue when it ends.
	_, err = fmt.Fprintln(dial(ctx, t, pair.Dial).conn, command)
	check(t, err)
	return func() {
		t.Helper()
		awaitThat(ctx, t, "a new guest", func() (bool, any) {
			after, err := pair.Info(ctx)
			return err == nil && after.BootID != before.BootID, err
		})
	}
}

// awaitEnd waits until some hosts report the guest's last end like this; no cause: until they report none.
func awaitEnd(ctx context.Context, t *testing.T, pair *pairlab.Pair, cause api.Reason, state api.EndState, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		until(ctx, t, pair, host, fmt.Sprintf("host %s to report the end %q, %q", host, cause, state), func(vm api.VM) bool {
			return vm.Record != nil && vm.Record.LastEnd.Cause == cause && vm.Record.LastEnd.State == state
		})
	}
}

// endEvents lists the events of crashes, failed boots and stops on a host, each with its cause.
func endEvents(ctx context.Context, t *testing.T, pair *pairlab.Pair, host string) (list string) {
	t.Helper()
	events, err := pair.API(host).Events(ctx)
	check(t, err)
	for _, e := range events {
		if e.Host == host && (e.Reason == api.ReasonGuestCrashed || e.Reason == api.ReasonBootFailed || e.Reason == "stopping") {
			list += fmt.Sprintf("%s/%s ", e.Reason, e.CauseReason)
		}
	}
	return list
}

// newOwner is a computer with a saved login.
func newOwner(ctx context.Context, t *testing.T, pair *pairlab.Pair) *computer {
	t.Helper()
	c := newComputer(ctx, t, pair)
	c.logIn(pair)
	return c
}

// TestTripleFaultResets: a PC resets at a triple fault, so the VM has to serve again. The reset by
// port CF9h is the control, and no crash.
func TestTripleFaultResets(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	for method, cpus := range map[string]int{"lockstep": 0, "checkpoints": 2} {
		t.Run(method, func(t *testing.T) {
			ctx, pair := startPair(t, pairlab.Config{CPUs: cpus})
			endGuest(ctx, t, pair, "REBOOT")()
			awaitEnd(ctx, t, pair, "", "", pairlab.Names[:]...)
			_, err := pair.WaitProtected(ctx)
			check(t, err)
			endGuest(ctx, t, pair, "TRIPLEFAULT")()
			awaitEnd(ctx, t, pair, api.ReasonTripleFault, api.EndRestarted, pairlab.Names[:]...)
			const want = "boot-failed/guest-reset stopping/guest-reset guest-crashed/triple-fault boot-failed/triple-fault stopping/triple-fault "
			if got := endEvents(ctx, t, pair, "a"); got != want {
				t.Errorf("events: %s\nwant:   %s", got, want)
			}
			owner := newOwner(ctx, t, pair)
			owner.prints("events", "guest has failed: it had a triple fault")
			owner.prints("vm show guest", "it had a triple fault")
		})
	}
}

// TestHaltedGuestIsReported has a guest halt. Both hosts report that, also after a power cut,
// until a user stops the VM.
func TestHaltedGuestIsReported(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	endGuest(ctx, t, pair, "HALT")
	awaitEnd(ctx, t, pair, api.ReasonGuestHalted, api.EndOff, pairlab.Names[:]...)
	until(ctx, t, pair, "b", "the VM to be off", func(vm api.VM) bool { return vm.Owner == api.OwnerNobody })
	if got, want := endEvents(ctx, t, pair, "a"), "guest-crashed/guest-halted stopping/guest-halted "; got != want {
		t.Errorf("events: %s\nwant:   %s", got, want)
	}
	awaitThat(ctx, t, "host b to store the end", func() (bool, any) {
		stored, err := os.ReadFile(filepath.Join(filepath.Dir(pair.Host("b").ProgramsLog()), "perm/duet/.ends.json"))
		return bytes.Contains(stored, []byte(api.ReasonGuestHalted)), err
	})
	check(t, pair.Kill("a"), pair.Kill("b"), pair.Restart(ctx, "b"))
	awaitEnd(ctx, t, pair, api.ReasonGuestHalted, api.EndOff, "b")
	check(t, pair.Restart(ctx, "a"))
	awaitEnd(ctx, t, pair, api.ReasonGuestHalted, api.EndOff, "a")
	powerRig{pair, t, ctx}.says("a", "guest has crashed, and stays off: it halted")
	check(t, pair.API("b").Stop(ctx, pairlab.Guest))
	awaitEnd(ctx, t, pair, "", "", pairlab.Names[:]...)
}

// TestKVMFailureIsReported has a protected guest do what KVM can't run on either host. Which alert
// follows depends on the replica that fails first.
func TestKVMFailureIsReported(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{})
	endGuest(ctx, t, pair, "KVMFAIL")()
	owner := newOwner(ctx, t, pair)
	owner.awaitOutput("events", "guest has failed: KVM could not run it")
	owner.awaitOutput("alert list --all", "VM guest ")
	awaitThat(ctx, t, "the outage to be over", func() (bool, any) {
		_, out, _ := owner.run("outages")
		return strings.Contains(out, "guest was down") && !strings.Contains(out, "guest is down"), out
	})
}

// TestPanicOutlastsFailover kills the primary of a guest that has reported a panic. The other host
// must reset the guest, which still ticks. That takes a minute.
func TestPanicOutlastsFailover(t *testing.T) {
	tier.In(t, "native")
	for method, cpus := range map[string]int{"lockstep": 0, "checkpoints": 2} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			ctx, pair := startPair(t, pairlab.Config{CPUs: cpus})
			awaitBoot := endGuest(ctx, t, pair, "PANIC")
			awaitEnd(ctx, t, pair, api.ReasonGuestPanic, api.EndPanicked, pairlab.Names[:]...)
			owner := newOwner(ctx, t, pair)
			owner.awaitOutput("status", "guest has crashed: it panicked")
			owner.awaitOutput("alert list", "VM guest has crashed: it panicked")
			check(t, pair.Kill("a"))
			awaitEnd(ctx, t, pair, api.ReasonGuestPanic, api.EndRestarted, "b")
			awaitBoot()
			if got, want := endEvents(ctx, t, pair, "b"), "boot-failed/guest-panic stopping/guest-panic "; got != want {
				t.Errorf("events: %s\nwant:   %s", got, want)
			}
		})
	}
}
