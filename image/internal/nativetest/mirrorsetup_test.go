package nativetest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/apitest"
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
	tier.In(t, "ci")
	t.Parallel()
	ctx, pair := startHosts(t, pairlab.Config{NoVolume: true, BlankDisksMiB: []int{96, 96}, HostConfig: patient})
	r, document := powerRig{pair, t, ctx}, apitest.Load(t, "../../../appliance/manual/openapi.json")
	tour := newTour(ctx, t, pair, document)
	a, b := tour.on["a"], tour.on["b"]
	for _, host := range pairlab.Names {
		r.statusIs(host, "in session", func(s api.Status) bool { return s.Partner != nil && s.Partner.Mirrors })
	}
	a.Want(200, "GET /v1/volume/disks", "")
	a.Want(200, "POST /v1/volume/mirror", `{"disks": [{"host": "a", "device": "/disks/data0"}, {"host": "b", "device": "/disks/data0"}], "bytes": 67108864}`)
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

	repairDisks(r, tour)
	a.Want(200, "POST /v1/volume/mirror/grow", `{}`)
	r.statusIs("b", "the growth", func(s api.Status) bool { return s.Mirror.Bytes == 79<<20 })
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

// unsampled is an offset in a disk of 1 MiB, outside the pages by which the hosts recognise a
// stopped VM's data. A change in those needs duet volume accept as well.
const unsampled = 3 * 4096

// marked is a disk's image whose sectors differ from each other, and from those of another name.
func marked(name string) []byte {
	var image []byte
	for sector := 0; len(image) < 1<<20; sector++ {
		image = fmt.Appendf(image, "%-4096s", fmt.Sprint("sector ", sector, " of ", name))
	}
	return image
}

// sector returns one of an image from marked.
func sector(image []byte, n int) []byte { return image[n*4096:][:4096] }

// placeOf returns where a drive has an image from marked.
func placeOf(t *testing.T, d *drive.Drive, image []byte) int64 {
	t.Helper()
	content, err := os.ReadFile(d.Path())
	at := bytes.Index(content, sector(image, 0))
	check(t, err)
	if at < 0 {
		t.Fatalf("%s lacks %.30q", d.Path(), image)
	}
	return int64(at)
}

// repairDisks settles a mismatch, replaces host b's disk while host a's has a bad sector, and then
// ends a resync that has an older copy of one bad sector, and no copy of another.
func repairDisks(r powerRig, tour apiTour) {
	const content = " /v1/vms/db/disks/root/content"
	a, first, second := tour.on["a"], marked("the first"), marked("the second")
	store := func(image []byte) {
		tour.soon("a", "PUT"+content+"?as-is=true", string(image), "Content-Type", "application/octet-stream")
	}
	bothHave := func(image []byte) {
		r.t.Helper()
		check(r.t, r.CompareDisks(r.ctx))
		for _, host := range pairlab.Names {
			if !bytes.Equal(a.Want(200, "GET"+content+"?copy="+host, ""), image) {
				r.t.Fatalf("the copy of host %s is wrong", host)
			}
		}
	}
	a.Want(200, "POST /v1/vms", `{"name": "db", "memory_mib": 64, "disks": [{"name": "root", "size_bytes": 1048576}]}`)
	store(first)
	diskA, diskB := r.Disks("a")[0], r.Disks("b")[1]
	at := placeOf(r.t, diskA, first)

	check(r.t, diskA.Flip(at+unsampled))
	a.Want(200, "POST /v1/volume/mirror/scrub", "")
	r.statusIs("a", "the mismatch", func(s api.Status) bool {
		found := s.Mirror.LastScrub.Mismatches
		return len(found) == 1 && found[0].VM == "db"
	})
	a.Want(200, "POST /v1/volume/mirror/keep", `{"host": "b"}`)
	r.statusIs("a", "the choice", func(s api.Status) bool { return len(s.Mirror.LastScrub.Mismatches) == 0 })
	bothHave(first)

	diskA.Spoil(at)
	a.Want(200, "POST /v1/volume/mirror/disk?host=b", `{"device": "/disks/data1"}`)
	r.statusIs("b", "the new disk", func(s api.Status) bool {
		return s.Mirror.State == api.MirrorMirrored && s.Mirror.Disks[0].Device == "/disks/data1"
	})
	check(r.t, r.Disks("b")[0].SetPulled(true))
	diskA.Mend()
	bothHave(first)

	check(r.t, diskB.SetPulled(true))
	store(second)
	diskA.Spoil(at + unsampled)
	diskA.Spoil(at + 128*4096)
	diskB.Spoil(at + 128*4096)
	check(r.t, diskB.SetPulled(false))
	r.statusIs("a", "an older copy of one sector", func(s api.Status) bool {
		bad := s.Mirror.Unreadable
		return len(bad) == 2 && bad[0].OlderCopy == "b" && bad[0].VM == "db" && bad[1].OlderCopy == ""
	})
	a.Want(200, "POST /v1/volume/mirror/older?host=a", "")
	r.statusIs("a", "one lost sector", func(s api.Status) bool { return len(s.Mirror.Unreadable) == 1 })
	a.Want(200, "POST /v1/volume/mirror/zero?host=a", "")
	copy(sector(second, unsampled/4096), sector(first, unsampled/4096))
	clear(sector(second, 128)[:drive.SectorSize]) // the rest of that page is readable
	bothHave(second)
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
	tour.soon("a", "POST /v1/volume/mirror/adopt", `{}`) // it doesn't become the volume
	tour.on["a"].Want(200, "PATCH /v1/host/settings", `{"mirror": null}`)
	const disks = `{"disks": [{"host": "a", "device": "/disks/data0", "erase": %t}, {"host": "b", "device": "/disks/data1", "erase": true}]}`
	tour.on["a"].Want(409, "POST /v1/volume/mirror", fmt.Sprintf(disks, false))
	tour.soon("a", "POST /v1/volume/mirror", fmt.Sprintf(disks, true))
	tour.soon("a", "POST /v1/volume/move", `{}`)
	r.tolerant("")
}

// TestMirrorOnlyCopy runs the guest on host b, whose disk has failed.
func TestMirrorOnlyCopy(t *testing.T) {
	tier.In(t, "native")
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
