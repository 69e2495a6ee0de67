package nativetest

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target"
	"github.com/duet-ft/duet/image/target/proxy"
	"github.com/duet-ft/duet/image/tier"
)

// within reports whether a condition comes to hold in that time.
func within(ctx context.Context, limit time.Duration, holds func(context.Context) bool) bool {
	for begun := time.Now(); time.Since(begun) < limit; time.Sleep(200 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		ok := holds(ctx)
		if cancel(); ok {
			return true
		}
	}
	return false
}

// runsOn reports whether the guest comes to run on a host in that time.
func runsOn(ctx context.Context, pair *pairlab.Pair, host string, limit time.Duration) bool {
	return within(ctx, limit, func(ctx context.Context) bool {
		vm, err := pair.VM(ctx, host)
		return err == nil && vm.Live
	})
}

func statusOf(ctx context.Context, pair *pairlab.Pair, host string) string {
	s, err := pair.API(host).Status(ctx)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%s: %s %s", s.State, s.Sentence, s.More)
}

// TestDeadCard: one card has a host's ports to the clients and to its partner, and dies. The
// volume has another card. The VM has to end up on the host that clients reach.
func TestDeadCard(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	for _, victim := range pairlab.Names {
		t.Run(victim, func(t *testing.T) {
			ctx, pair := startPair(t, pairlab.Config{HostConfig: patient})
			before, err := pair.Info(ctx)
			sick, well := pair.Host(victim), pair.Peer(victim)
			pair.Proxy(well).Set(proxy.Mode{Delay: 200 * time.Millisecond}) // else chance decides the race
			check(t, err, pair.WaitFit(ctx), sick.Plug(ctx, pairlab.ManagementNIC, false),
				sick.Plug(ctx, pairlab.DirectNIC, false), pair.Host(well).Plug(ctx, pairlab.DirectNIC, false))
			until(ctx, t, pair, well, "the healthy host to win", func(vm api.VM) bool { return vm.Role == "solo" })
			_, err = pair.SameGuest(ctx, before)
			check(t, err)
		})
	}
}

// evacuated is a pair whose guest has left host a for an error of its hardware.
func evacuated(t *testing.T) (context.Context, *pairlab.Pair) {
	ctx, pair := startPair(t, pairlab.Config{HostConfig: patient})
	check(t, pair.WaitFit(ctx), pair.Host("a").PCIeError(ctx))
	until(ctx, t, pair, "b", "the handover", func(vm api.VM) bool { return vm.Live && vm.Protected })
	return ctx, pair
}

// TestCutOffBesideAilingHost: a host that has had an error serves clients, and one without
// a cable doesn't.
func TestCutOffBesideAilingHost(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := evacuated(t)
	check(t, pair.Host("b").Plug(ctx, pairlab.ManagementNIC, false))
	until(ctx, t, pair, "a", "the way back", func(vm api.VM) bool { return vm.Live })
}

// TestUpdateOntoFailingHost makes the request by which a scheduled update empties a host.
func TestUpdateOntoFailingHost(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := evacuated(t)
	if _, err := pair.API("b").Drain(ctx); err == nil {
		until(ctx, t, pair, "a", "the drain", func(vm api.VM) bool { return vm.Role == "solo" })
		t.Errorf("the VM's only copy is on the host that it was taken from: %q", statusOf(ctx, pair, "a"))
	}
	_, err := pair.API("b").ForceDrain(ctx)
	check(t, err)
	until(ctx, t, pair, "a", "the forced drain", func(vm api.VM) bool { return vm.Role == "solo" })
}

// dirOf is the directory of a pair's files.
func dirOf(pair *pairlab.Pair) string {
	return filepath.Dir(filepath.Dir(pair.Host("a").ProgramsLog()))
}

// TestNewSecret changes the CHAP secret at the target, under a guest that runs.
func TestNewSecret(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	const secret = "a-newer-secret"
	var user string
	ctx, pair := startPair(t, pairlab.Config{HostConfig: func(c *hostcfg.Config) { patient(c); user = c.Volume.User }})
	before, err := pair.Info(ctx)
	check(t, err, pair.Target.Kill())
	nas, err := target.Start(ctx, target.Config{
		Dir: filepath.Join(dirOf(pair), "new"), File: filepath.Join(dirOf(pair), "volume.img"), QuickLogins: true,
		Port: int(netip.MustParseAddrPort(pair.Target.Portal()).Port()), User: user, Secret: secret,
	})
	check(t, err)
	t.Cleanup(nas.Stop)
	for _, host := range pairlab.Names { // each has a portal of its own here
		_, err := pair.API(host).ChangeSettings(ctx, fmt.Appendf(nil, `{"volume": {"secret": %q}}`, secret), api.SettingsChange{Alone: true})
		check(t, err)
	}
	check(t, pair.Keep(ctx, "one"))
	primary, err := pair.WaitProtected(ctx)
	check(t, err, pair.Kill(primary), pair.Keep(ctx, "two"), errorOf(pair.SameGuest(ctx, before)))
}

// copyVolume serves a copy of the volume as a second NAS would, and returns its portal.
func copyVolume(ctx context.Context, t *testing.T, pair *pairlab.Pair, unit hostcfg.Volume) string {
	portal, _ := copyVolumeTo(ctx, t, pair, unit)
	return portal
}

func copyVolumeTo(ctx context.Context, t *testing.T, pair *pairlab.Pair, unit hostcfg.Volume) (portal, file string) {
	dir := dirOf(pair)
	second, err := os.MkdirTemp(dir, "")
	file = filepath.Join(second, "copy.img")
	check(t, err, exec.CommandContext(ctx, "cp", "--sparse=always", filepath.Join(dir, "volume.img"), file).Run())
	nas, err := target.Start(ctx, target.Config{Dir: second, File: file, User: unit.User, Secret: unit.Secret, QuickLogins: true})
	check(t, err)
	t.Cleanup(nas.Stop)
	_, port, _ := net.SplitHostPort(nas.Portal())
	return net.JoinHostPort(lab.StorageIP1, port), file
}

// TestCopiedVolume points host b at a copy of the volume. The setting is refused; with host.json
// edited, b must never run the VM from it. Then the pair moves to a copy as the manual says.
func TestCopiedVolume(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	var unit hostcfg.Volume
	ctx, pair := startPair(t, pairlab.Config{HostConfig: func(c *hostcfg.Config) { patient(c); unit = *c.Volume }})
	setPortal := func(portal string) error {
		_, err := pair.API("b").ChangeSettings(ctx, fmt.Appendf(nil, `{"volume": {"portal": %q}}`, portal), api.SettingsChange{})
		return err
	}
	edit := func(from, to string) {
		path := filepath.Join(filepath.Dir(pair.Host("b").ProgramsLog()), "perm/duet/host.json")
		text, err := os.ReadFile(path)
		check(t, err, pair.Kill("b"), os.WriteFile(path, bytes.ReplaceAll(text, []byte(from), []byte(to)), 0o600), pair.Restart(ctx, "b"))
	}
	says := func(host, text string) {
		awaitThat(ctx, t, text, func() (bool, any) { s := statusOf(ctx, pair, host); return strings.Contains(s, text), s })
	}
	check(t, pair.Alone(ctx)) // so the epochs stay equal, and only the nonces tell
	until(ctx, t, pair, "a", "no secondary", func(vm api.VM) bool { return vm.Role == "solo" })
	stale := copyVolume(ctx, t, pair, unit)
	refused := func() {
		if err := setPortal(stale); !strings.Contains(fmt.Sprint(err), "copy of the volume") {
			t.Fatalf("a stale copy: %v", err)
		}
	}
	refused()
	edit(unit.Portal, stale)
	says("a", "failed: The volume isn't shared")
	says("b", "failed: The volume isn't shared")
	check(t, pair.Keep(ctx, "new"), pair.Host("a").Freeze(ctx))
	edit(stale, stale)
	until(ctx, t, pair, "b", "no process after a restart", func(vm api.VM) bool { return vm.ErrorReason == api.ReasonVolumeCopy })
	check(t, pair.Host("a").Thaw(ctx))
	edit(stale, unit.Portal)
	_, err := pair.API("a").Protect(ctx, pairlab.Guest)
	check(t, err)
	serves(ctx, t, pair, "new")

	stopGuest(ctx, t, pair)
	refused()
	c, login := newComputer(ctx, t, pair), []string{"DUET_HOST=" + pair.Host("b").IP(), "DUET_TOKEN=" + pair.Token()}
	fresh := copyVolume(ctx, t, pair, unit)
	c.duet(0, "host set volume.portal="+fresh, login...)
	s, err := pair.API("a").Settings(ctx, "")
	if err != nil || s.Unconfirmed != nil || len(s.Restart) > 0 || !bytes.Contains(s.Fields, []byte(fresh)) {
		t.Fatalf("the command has returned before the partner has followed: %s, %+v, %v", s.Fields, s.Unconfirmed, err)
	}
	check(t, pair.Target.Kill())
	c.duet(0, "vm start guest", login...)
	serves(ctx, t, pair, "new")
}

// onTrial is a pair whose host b waits for the confirmation of new settings.
func onTrial(t *testing.T) (context.Context, *pairlab.Pair) {
	ctx, pair := startPair(t, pairlab.Config{HostConfig: patient})
	for _, host := range pairlab.Names { // a volume that takes no nonce is no copy for that
		pair.Proxy(host).Set(proxy.Mode{Refuse: proxy.Full})
	}
	_, err := pair.API("b").ChangeSettings(ctx, []byte(`{"volume": {"digests": true}}`), api.SettingsChange{})
	for _, host := range pairlab.Names {
		pair.Proxy(host).Set(proxy.Mode{})
	}
	check(t, err, pair.Kill("b"), pair.Restart(ctx, "b"))
	until(ctx, t, pair, "b", "the trial", func(vm api.VM) bool { return vm.ErrorReason == api.ReasonSettingsUnconfirmed })
	check(t, pair.Keep(ctx, "kept"))
	return ctx, pair
}

func TestForcedStartOnTrial(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := onTrial(t)
	check(t, pair.Kill("a"))
	awaitThat(ctx, t, "the session's end", func() (bool, any) { h, err := pair.API("b").Host(ctx); return err == nil && h.Session != "ok", err })
	check(t, pair.API("b").ForceStart(ctx, pairlab.Guest))
	if s, err := pair.API("b").Settings(ctx, ""); err != nil || s.Unconfirmed != nil || kept(ctx, t, pair) != "kept" {
		t.Errorf("the VM lacks its data, or the trial goes on under it: %+v, %v", s.Unconfirmed, err)
	}
}

func TestTrialGivesWayToCutOffPartner(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := onTrial(t)
	before, err := pair.Info(ctx)
	check(t, err, pair.Host("a").Plug(ctx, pairlab.ManagementNIC, false))
	if !runsOn(ctx, pair, "b", api.ConfirmWithin-10*time.Second) {
		t.Fatalf("the VM waits for the trial's end: %s", statusOf(ctx, pair, "b"))
	}
	check(t, errorOf(pair.SameGuest(ctx, before)))
}

func TestTrialGivesWay(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := onTrial(t)
	check(t, pair.Kill("a"))
	if !runsOn(ctx, pair, "b", api.ConfirmWithin-10*time.Second) || kept(ctx, t, pair) != "kept" {
		t.Errorf("the VM waits for the trial's end: %s", statusOf(ctx, pair, "b"))
	}
}

// TestStaleSecondary has host b hang while a grown disk is rolled back, twice, so that it
// begins where it did. b's process has the extents of the larger disk, and must not become the
// secondary. It races with b's daemon, which ends that process once it has read the definitions.
func TestStaleSecondary(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{HostConfig: patient, Twin: true, FreeMiB: 256})
	done, a := jobsOf(ctx, t, pair), pair.API("a")
	done(a.TakeSnapshot(ctx, pairlab.Guest, api.SnapshotRequest{Name: "small"}))
	_, err := a.GrowDisk(ctx, pairlab.Guest, "root", 32<<20)
	check(t, err)
	stopGuest(ctx, t, pair)
	until(ctx, t, pair, "b", "a process with the larger disk", func(vm api.VM) bool {
		return vm.Role == "standby" && vm.Owner == api.OwnerNobody && (*vm.Disks)[0].SizeBytes == 32<<20
	})
	check(t, pair.Host("b").Freeze(ctx))
	done(a.RollBack(ctx, pairlab.Guest, "small"))
	done(a.RollBack(ctx, pairlab.Guest, "small"))
	check(t, a.Start(ctx, pairlab.Guest))
	alone, err := pair.VM(ctx, "a")
	pair.Proxy("b").Set(proxy.Mode{Delay: 100 * time.Millisecond})
	check(t, err, pair.Host("b").Thaw(ctx))
	until(ctx, t, pair, "a", "protection", func(vm api.VM) bool { return vm.Epoch > alone.Epoch })
	if within(ctx, 20*time.Second, func(ctx context.Context) bool {
		vm, err := pair.VM(ctx, "a")
		return err == nil && vm.Epoch > alone.Epoch+1
	}) {
		t.Error("the VM was protected by a process that its daemon then ended")
	}
}

// TestRestoreTakesAnotherPairs has two pairs with one destination, and a VM of the same name.
func TestRestoreTakesAnotherPairs(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	settings := startS3(t)
	site := func(data string) (context.Context, *pairlab.Pair) {
		ctx, pair := startPair(t, pairlab.Config{HostConfig: patient})
		setBackup(ctx, t, pair, settings)
		check(t, pair.Keep(ctx, data))
		jobsOf(ctx, t, pair)(pair.API("a").BackUpVM(ctx, pairlab.Guest, api.BackupRequest{}))
		stopGuest(ctx, t, pair)
		return ctx, pair
	}
	ctx, north := site("north")
	_, south := site("south")
	check(t, south.Close())
	jobsOf(ctx, t, north)(north.API("a").RestoreVM(ctx, api.RestoreRequest{VM: pairlab.Guest, Replace: true}))
	serves(ctx, t, north, "north")
}
