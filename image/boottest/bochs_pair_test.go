package boottest

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/lab/bochs"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/smallguest"
	"github.com/duet-ft/duet/image/tier"
)

// TestPairOnIntel boots the image on two hosts with Intel's VMX, and kills the primary's while clients write to a small guest. None of them may
// lose its connection, nor a write that was acknowledged. Then the other host makes the shortest "duet host test".
// With -cpus the guest is protected by checkpoints.
func TestPairOnIntel(t *testing.T) {
	tier.In(t, "nightly")
	emulated.NeedBochs(t)
	b, err := disk.NewLabBuilder(".")
	if err != nil {
		t.Fatal(err)
	}
	images := &pairlab.Images{}
	if images.Host, err = b.Build(t.Context()); err != nil {
		t.Fatal(err)
	}
	if images.Guest, err = smallguest.Build(t.Context(), t.TempDir(), images.Host.Kernel); err != nil {
		t.Fatal(err)
	}
	ctx, pair := startHosts(t, pairlab.Config{Bochs: bochs.Intel, Images: images, CPUs: *cpusFlag, Define: func(d *volume.Definition) {
		d.MemoryMiB, d.Cmdline, d.CPU = smallguest.MemoryMiB, smallguest.Cmdline, vcpu.V3
	}})
	survivor := failOverSmall(ctx, t, pair)
	if *cpusFlag > 0 { // the host's self-test is the same for both kinds
		hasCheckpoints(ctx, t, pair, survivor)
		return
	}
	if err := pair.API(survivor).Stop(ctx, pairlab.Guest); err != nil {
		t.Fatal(err)
	}
	err = pair.Wait(ctx, time.Second, "the VM to be off", func(ctx context.Context) (bool, string) {
		vm, err := pair.VM(ctx, survivor)
		return err == nil && vm.Here() == api.HereNothing, pairlab.Describe(vm, err)
	})
	if err != nil {
		t.Fatal(err)
	}
	testsItself(ctx, t, pair, survivor, api.TestCounter, api.TestLink)
}

// failOverSmall starts the small guest and its clients, kills its primary's host, and returns the other one.
func failOverSmall(ctx context.Context, t *testing.T, pair *pairlab.Pair) (survivor string) {
	begun := time.Now()
	done := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		t.Logf("%s: after %.0f s", what, time.Since(begun).Seconds())
	}
	done("the guest serves", pair.StartAlone(ctx, pairlab.Names[0]))
	clients, err := load.Start(ctx, load.Config{Dial: pair.Dial, Clients: 2, Slots: 10, Pause: time.Second})
	done("clients are connected", err)
	defer clients.Close()
	primary, err := pair.WaitProtected(ctx)
	done("the guest is protected", err)
	for range 3 {
		done("each client is answered", clients.Answered(ctx))
	}
	survivor = pair.Peer(primary)
	before, err := pair.VM(ctx, survivor)
	done("the other host is "+pairlab.Describe(before, err), err)
	done("host "+primary+" is killed", pair.Kill(primary))
	_, err = pair.WaitLive(ctx)
	done("the guest is live", err)
	done("each client is answered", clients.Answered(ctx))
	found, err := clients.Check(ctx)
	done(fmt.Sprintf("%d acknowledged writes are read back", found.Acknowledged), cmp.Or(err, found.Err()))
	if diverged, err := pair.Divergences(ctx, survivor); len(diverged) > 0 || err != nil {
		t.Errorf("divergences: %v, %v", diverged, err)
	}
	return survivor
}
