package nativetest

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/apitest"
	"github.com/duet-ft/duet/hvd/daemon"
	"github.com/duet-ft/duet/hvd/daemon/upstest"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target"
	"github.com/duet-ft/duet/image/tier"
)

// ofMirror reports whether a route is one that TestMirrorSetup checks in place of TestOpenAPI.
func ofMirror(route string) bool {
	return strings.Contains(route, " /v1/volume/mirror") || route == "GET /v1/volume/disks" || route == "POST /v1/volume/move"
}

func (r powerRig) statusIs(host, what string, ok func(api.Status) bool) (s api.Status) {
	r.t.Helper()
	r.await("host "+host+": "+what, func() (bool, any) {
		var err error
		s, err = r.API(host).Status(r.ctx)
		return err == nil && ok(s), fmt.Sprintf("%s %+v %v", s.Text(s.At), s.Mirror, err)
	})
	return s
}

// tolerant waits until both hosts have the volume, mirrored, and that witness.
func (r powerRig) tolerant(witness string) {
	r.t.Helper()
	for _, host := range pairlab.Names {
		r.statusIs(host, "mirrored", func(s api.Status) bool {
			return s.Host.Volume == "ok" && s.Host.OnMirror && s.Mirror.State == api.MirrorMirrored &&
				s.Mirror.Witness.OK == (witness != "") && strings.Contains(s.Mirror.Witness.Address, witness)
		})
	}
}

// TestMirrorSetup takes a pair without a volume through each operation, and checks requests and
// answers against the OpenAPI document.
func TestMirrorSetup(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	ctx, pair := startHosts(t, pairlab.Config{NoVolume: true, BlankDisksMiB: []int{96, 96}, HostConfig: patient})
	r, document := powerRig{pair, t, ctx}, apitest.Load(t, "../../../appliance/manual/openapi.json")
	tour := newTour(ctx, t, pair, document)
	a, b := tour.on["a"], tour.on["b"]
	for _, host := range pairlab.Names {
		r.statusIs(host, "in session", func(s api.Status) bool { return s.Partner != nil && s.Partner.Mirrors })
	}
	a.Want(200, "GET /v1/volume/disks", "")
	a.Want(200, "POST /v1/volume/mirror", `{"disks": [{"host": "a", "device": "/disks/data0"}, {"host": "b", "device": "/disks/data0"}]}`)
	r.tolerant("")
	r.says("b", "no witness, so the death of host a")

	lun := pair.WitnessLUN("b")
	change, err := json.Marshal(map[string]any{"witness": hostcfg.Witness{LUN: lun}})
	check(t, err)
	b.Want(200, "POST /v1/volume/mirror/witness", string(change))
	r.tolerant(lun.Portal)
	if shown := string(a.Want(200, "GET /v1/host/settings", "")); strings.Contains(shown, lun.Secret) || !strings.Contains(shown, lun.Target) {
		t.Errorf("the partner's settings: %s", shown)
	}
	b.Want(200, "POST /v1/volume/mirror/scrub", "")
	r.statusIs("a", "a scrub", func(s api.Status) bool { return s.Mirror.LastScrub != nil && s.Grade == api.Fine })
	a.Want(200, "GET /v1/status", "")

	replaceDisk(r, a)
	a.Want(200, "POST /v1/volume/mirror/witness", `{}`)
	r.tolerant("")
	moveAndBack(r, tour)
	check(t, pair.Kill("a"))
	r.says("b", "The volume waits for host a, which holds the vote")
	tour.soon("b", "POST /v1/volume/mirror/force/plan", `{"off": "a"}`)
	tour.soon("b", "POST /v1/volume/mirror/force", `{"off": "a"}`)
	r.statusIs("b", "the volume", func(s api.Status) bool { return s.Host.Volume == "ok" && s.Mirror.Leader == "b" })
	b.Want(200, "POST /v1/volume/mirror/leave", "")
	for _, route := range slices.DeleteFunc(document.Untried(), func(route string) bool { return !ofMirror(route) }) {
		t.Errorf("%s has never succeeded", route)
	}
}

// replaceDisk gives host b its second disk, while host a's has a bad block in a VM's disk.
func replaceDisk(r powerRig, a apitest.Client) {
	a.Want(200, "POST /v1/vms", `{"name": "db", "memory_mib": 64, "disks": [{"name": "root", "size_bytes": 33554432}]}`)
	r.statusIs("a", "db is ready", func(s api.Status) bool { return len(s.VMs) == 1 && s.VMs[0].Is == api.IsOff })
	r.Disks("a")[0].Spoil(daemon.MirrorDataOffset + 24<<20)
	a.Want(200, "POST /v1/volume/mirror/disk?host=b", `{"device": "/disks/data1"}`)
	r.says("b", "can't read disk root of VM db at byte")
	a.Want(200, "POST /v1/volume/mirror/zero?host=a", "")
	r.statusIs("b", "the new disk", func(s api.Status) bool {
		return s.Mirror.State == api.MirrorMirrored && s.Mirror.Disks[0].Device == "/disks/data1"
	})
}

// moveAndBack ends with a second mirror, without a witness, on the disks that were used before.
func moveAndBack(r powerRig, tour apiTour) {
	dir, err := os.MkdirTemp(buildDir, "")
	check(r.t, err)
	nas, err := target.Start(r.ctx, target.Config{Dir: dir, Size: 96 << 20, QuickLogins: true})
	check(r.t, err)
	defer nas.Stop()
	tour.soon("a", "POST /v1/volume/move", fmt.Sprintf(`{"to": {"portal": "%s:%d", "target": %q}}`, lab.TargetIP, nas.Port(), nas.IQN()))
	for _, host := range pairlab.Names {
		r.statusIs(host, "on the target", func(s api.Status) bool {
			return s.Mirror == nil && s.Host.Volume == "ok" && s.Host.Session == "ok" && len(s.VMs) == 1
		})
	}
	const disks = `{"disks": [{"host": "a", "device": "/disks/data0", "erase": %t}, {"host": "b", "device": "/disks/data1", "erase": true}]}`
	tour.on["a"].Want(409, "POST /v1/volume/mirror", fmt.Sprintf(disks, false))
	tour.soon("a", "POST /v1/volume/mirror", fmt.Sprintf(disks, true))
	tour.soon("a", "POST /v1/volume/move", `{}`)
	r.tolerant("")
}

// TestMirrorOnlyCopy runs the guest on host b, whose disk has failed.
func TestMirrorOnlyCopy(t *testing.T) {
	tier.In(t, "native-mirror")
	t.Parallel()
	ups := upstest.Start(t, "a", "b")
	ctx, pair := startPair(t, pairlab.Config{Target: pairlab.Mirror, HostConfig: func(c *hostcfg.Config) {
		patient(c)
		c.UPS = &hostcfg.UPS{Server: fmt.Sprint(lab.TargetIP, ":", ups.Port), Name: c.Name, User: upstest.User, Password: upstest.Password}
	}})
	r, a := powerRig{pair, t, ctx}, pair.API("a")
	pair.Disks("b")[0].Set(drive.Faults{FailWrites: true})
	check(t, r.Keep(ctx, "one"))
	r.says("a", "guest runs without protection: the volume has one copy, on host a")
	check(t, a.Switchover(ctx, pairlab.Guest))
	until(ctx, t, pair, "b", "the guest to run on host b", func(vm api.VM) bool { return vm.Live && vm.Replicated && !vm.Protected })
	if h, err := a.Drain(ctx); err != nil || !strings.Contains(h.Stuck, "only current copy") {
		t.Errorf("a drain says %q, %v", h.Stuck, err)
	}
	r.await("host a to have no replica", func() (bool, any) {
		vm, err := pair.VM(ctx, "a")
		return err == nil && vm.Here() == api.HereNothing, vm
	})
	r.statusIs("a", "its disk is needed", func(s api.Status) bool { return s.OnlyCopy != "" })
	if _, err := a.ShutdownHost(ctx, "", false); refusalReason(err) != api.ReasonOnlyCopy {
		t.Errorf("a shutdown: %v", err)
	}
	if err := a.LeaveMirror(ctx); refusalReason(err) != api.ReasonOnlyCopy {
		t.Errorf("a restart: %v", err)
	}
	if s, err := a.ChangeSettings(ctx, []byte(`{"stall_limit_ms": 1900}`), api.SettingsChange{Alone: true}); err != nil || len(s.Restart) == 0 {
		t.Errorf("a change that restarts the mirror: %+v, %v", s, err)
	}
	_, err := a.Undrain(ctx)
	check(t, err, r.Keep(ctx, "two"))

	since := time.Now()
	ups.Set("a", "OB LB")
	r.obey(pair, "b", since)
	r.awaitOff("a")
	r.says("b", "The volume waits for host a, which has the current data")
	ups.Set("a", "OL")
	pair.Disks("b")[0].Set(drive.Faults{})
	check(t, r.Restart(ctx, "a"))
	primary, err := r.WaitProtected(ctx)
	check(t, err)
	r.comesBack(pair, primary, "two")

	// Both disks stay paired through a pair's shutdown, whichever host is first.
	r.statusIs("b", "in session", func(s api.Status) bool { return s.Host.Session == "ok" })
	since = time.Now()
	_, err = r.API("b").ShutdownPair(ctx, false)
	check(t, err)
	r.obey(pair, primary, since)
	r.awaitOff("a", "b")
	pair.Witness.Kill()
	for _, host := range pairlab.Names {
		check(t, r.Boot(host))
		s := r.statusIs(host, "its disk", func(s api.Status) bool { return s.Mirror.Disks[0].Device != "" })
		if s.Mirror.Disks[0].State != api.DiskPaired {
			t.Errorf("host %s: %+v", host, s.Mirror)
		}
		r.says(host, "waits for host "+pair.Peer(host)+" or the witness")
		check(t, r.Kill(host))
	}
}
