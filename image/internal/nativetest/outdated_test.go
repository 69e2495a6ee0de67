package nativetest

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

const batchSize = 50

// badDay is a pair whose storage goes back in time, and its owner's computer.
type badDay struct {
	powerRig
	unit hostcfg.Volume
	c    *computer
	boot string // the guest's first
}

func startBadDay(t *testing.T, cfg pairlab.Config) *badDay {
	d := &badDay{}
	cfg.HostConfig = func(c *hostcfg.Config) {
		if patient(c); c.Volume != nil {
			d.unit = *c.Volume
		}
	}
	ctx, pair := startPair(t, cfg)
	info, err := pair.Info(ctx)
	check(t, err)
	d.powerRig, d.c, d.boot = powerRig{pair, t, ctx}, newComputer(ctx, t, pair), info.BootID
	d.c.env = append(d.c.env, "DUET_HOST="+pair.Host("b").IP(), "DUET_TOKEN="+pair.Token())
	return d
}

// commitBatch has the guest acknowledge values that no other batch has, and returns the connection.
func (d *badDay) commitBatch(batch string) session {
	s := dial(d.ctx, d.t, d.Dial)
	for i := range batchSize {
		check(d.t, s.expect(fmt.Sprintf("SET %s-%d %[1]s=%d", batch, i), "+OK"))
	}
	return s
}

// storedOf counts those of a batch that are in a disk's file.
func storedOf(t *testing.T, path, batch string) (n int) {
	disk, err := os.ReadFile(path)
	check(t, err)
	for i := range batchSize {
		if bytes.Contains(disk, fmt.Appendf(nil, "\x00%s=%d\x00", batch, i)) {
			n++
		}
	}
	return n
}

// commitLate sends one more write on a connection. Its outcome is in the channel.
func commitLate(s session) <-chan error {
	outcome := make(chan error, 1)
	go func() { outcome <- s.expect("SET late-0 late=0", "+OK") }()
	return outcome
}

// neverCommitted fails if the old guest has acknowledged commitLate's write, or stored it.
func (d *badDay) neverCommitted(outcome <-chan error, disk string) {
	d.t.Helper()
	if len(outcome) > 0 && <-outcome == nil || storedOf(d.t, disk, "late") > 0 {
		d.t.Errorf("the guest has continued on a disk that has %d of its last %d commits", storedOf(d.t, disk, "missed"), batchSize)
	}
}

func (d *badDay) lun() string { return filepath.Join(dirOf(d.Pair), "volume.img") }

// snapshot returns a function that puts the LUN's present state back.
func (d *badDay) snapshot() (rollBack func(restart bool)) {
	image, err := os.ReadFile(d.lun())
	check(d.t, err)
	return func(restart bool) {
		if restart {
			check(d.t, d.Target.Kill())
		}
		f, err := os.OpenFile(d.lun(), os.O_WRONLY, 0)
		check(d.t, err, errorOf(f.Write(image)), f.Close())
		if restart {
			check(d.t, d.Target.Restart(d.ctx))
		}
	}
}

// alarmed waits until both hosts report the loss, and have no process for the guest.
func (d *badDay) alarmed(text string) {
	d.t.Helper()
	for _, host := range pairlab.Names {
		d.statusIs(host, text, func(s api.Status) bool {
			return s.State == api.StateFailed && s.Outdated != nil && strings.Contains(s.Sentence, text) &&
				len(s.VMs) > 0 && !slices.ContainsFunc(s.VMs, func(v api.VMStatus) bool { return v.ErrorReason != api.ReasonVolumeOutdated })
		})
	}
	if status, _, notes := d.c.run("vm start guest"); status == 0 || !strings.Contains(notes, "duet volume accept") {
		d.t.Errorf("duet vm start: exit status %d: %s", status, notes)
	}
}

// rebooted waits for a new boot of the guest, which must have that value.
func (d *badDay) rebooted(want string) {
	d.t.Helper()
	info, err := d.Info(d.ctx)
	if check(d.t, err); info.BootID == d.boot {
		d.t.Fatal("the guest hasn't rebooted")
	}
	if d.boot = info.BootID; kept(d.ctx, d.t, d.Pair) != want {
		d.t.Errorf("the guest has %q, want %q", kept(d.ctx, d.t, d.Pair), want)
	}
}

// The snapshot is less than a second old, so only the samples can show the loss.
func TestRolledBackLUNEndsTheGuest(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	for _, cpus := range []int{1, 4} {
		t.Run(fmt.Sprint("cpus-", cpus), func(t *testing.T) {
			t.Parallel()
			d := startBadDay(t, pairlab.Config{CPUs: cpus})
			check(t, d.Keep(d.ctx, "old"))
			rollBack := d.snapshot()
			check(t, d.Keep(d.ctx, "new"))
			client := d.commitBatch("missed")
			rollBack(true)
			late := commitLate(client)
			d.alarmed("lacks data of guest")
			d.neverCommitted(late, d.lun())
			if _, err := d.API("a").TakeSnapshot(d.ctx, pairlab.Guest, api.SnapshotRequest{}); refusalReason(err) != api.ReasonVolumeOutdated {
				t.Errorf("a snapshot: %v", err)
			}
			if out := d.c.duet(0, "volume accept"); !strings.Contains(out, "Restarting: guest") {
				t.Errorf("duet volume accept: %s", out)
			}
			d.rebooted("old")
			d.statusIs("a", "all is well", func(s api.Status) bool { return s.Outdated == nil && s.VMs[0].Is == api.IsProtected })
		})
	}
}

// No connection breaks. The idle twin must end as well. The alert outlasts a power cut of both hosts,
// and ends with the newer data.
func TestQuietRollbackIsNoticed(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{Twin: true})
	d.keepStamped(d.Twin(), "first")
	d.keepStamped(d.Twin(), "last")
	rollBack := d.snapshot()
	d.keepStamped(d.Pair, "newer")
	d.keepStamped(d.Pair, "new")
	undo := d.snapshot()
	rollBack(false)
	d.alarmed("gone back in time")
	d.awaitEvent("a", time.Time{}, d.Twin().GuestName(), api.ReasonVMEnded)
	d.await("an alert", func() (bool, any) {
		list, err := d.API("a").Alerts(d.ctx)
		return slices.ContainsFunc(list.Active, func(a api.Alert) bool { return a.Reason == api.ReasonVolumeOutdated }), err
	})
	check(t, d.Kill("a"), d.Kill("b"), d.Restart(d.ctx, "a"), d.Restart(d.ctx, "b"))
	d.alarmed("gone back in time")
	undo(true)
	d.rebooted("new")
}

// keepStamped has a guest store a value, and waits for the stamp that follows.
func (d *badDay) keepStamped(guest *pairlab.Pair, value string) {
	begun := time.Now()
	check(d.t, guest.Keep(d.ctx, value))
	check(d.t, d.OnVolume(d.ctx, func(v *volume.Volume) error {
		share, err := v.ShareOf(d.ctx, guest.GuestName())
		check(d.t, err)
		d.await("a stamp", func() (bool, any) {
			both := make([]byte, 2*4096) // hvd/internal/stamp has the layout
			err := v.Blocks().Read(d.ctx, share.Stamps, both)
			return int64(binary.LittleEndian.Uint64(both[4096+20:])) > begun.UnixNano(), err
		})
		return nil
	}))
}

// Host b's disk is out for a while. Then host a, or only its disk, dies, and the owner forces a start
// with b's older disk, as the status and the manual advise. The twin has written nothing meanwhile.
func TestForcedStartRebootsWhatHasLostWrites(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	for _, dies := range []string{"disk", "host"} {
		t.Run(dies, func(t *testing.T) {
			t.Parallel()
			d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror, Twin: true})
			old := d.Disks("b")[0]
			twin, err := d.Twin().Info(d.ctx)
			check(t, err, d.Keep(d.ctx, "old"), errorOf(d.WaitMirrored(d.ctx)))
			d.keepStamped(d.Twin(), "first")
			d.keepStamped(d.Twin(), "last")
			check(t, old.SetPulled(true), d.Keep(d.ctx, "new"))
			client := d.commitBatch("missed")
			if dies == "host" {
				check(t, d.Kill("a"))
			} else {
				check(t, d.Disks("a")[0].SetPulled(true))
			}
			late := commitLate(client)
			check(t, errorOf(d.WaitMirror(d.ctx, "b", "a wait", func(m api.Mirror) bool { return m.State == api.MirrorWaiting })), old.SetPulled(false))
			out := d.c.awaitOutput("volume force a", "runs without the disk of host a")
			if !strings.Contains(out, "was last written") || !strings.HasSuffix(out, "reboot as after a power cut: guest.\n") {
				t.Errorf("duet volume force: %s", out)
			}
			d.rebooted("old")
			d.neverCommitted(late, old.Path())
			check(t, d.Twin().Keep(d.ctx, "alive"), errorOf(d.Twin().SameGuest(d.ctx, twin)))
			d.statusIs("b", "no alert", func(s api.Status) bool { return s.Outdated == nil })
		})
	}
}

// The witness is down, and then host a dies: b's disk is current.
func TestForcedStartWithoutLossKeepsTheGuest(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror})
	check(t, errorOf(d.WaitMirrored(d.ctx)), d.Target.Kill())
	client := d.commitBatch("kept")
	check(t, d.Kill("a"))
	var plan api.ForcePlan
	d.await("a plan", func() (ok bool, err any) {
		plan, err = d.API("b").PlanForce(d.ctx, "a")
		return err == nil, err
	})
	if plan.Outdated != nil || len(plan.Restarts) > 0 || plan.LastWrite.IsZero() {
		t.Errorf("the plan: %+v", plan)
	}
	if out := d.c.duet(0, "volume force a"); out != "the volume runs without the disk of host a now\n" {
		t.Errorf("duet volume force: %s", out)
	}
	check(t, client.expect("SET one more", "+OK"))
}

// Host b was off while a ran alone, so it knows of no write that it lacks.
func TestForcedStartWarnsOfWritesThatItMissed(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror})
	check(t, d.Keep(d.ctx, "old"), errorOf(d.WaitMirrored(d.ctx)), d.Kill("b"), d.Keep(d.ctx, "new"), d.Kill("a"), d.Boot("b"))
	check(t, errorOf(d.WaitMirror(d.ctx, "b", "a wait for a", func(m api.Mirror) bool { return m.WaitsFor == api.WaitPartner && m.Witness.OK })))
	if out := d.c.duet(0, "volume force a"); !strings.Contains(out, "was used alone after that") {
		t.Errorf("duet volume force: %s", out)
	}
	d.rebooted("old")
}

// The owner returns to a snapshot of the NAS on purpose. The guest ran in it, and wrote nothing since.
func TestStoppedVMStaysOffOnAnOlderVolume(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{})
	d.keepStamped(d.Pair, "first")
	d.keepStamped(d.Pair, "old")
	rollBack := d.snapshot()
	d.c.duet(0, "vm stop guest")
	d.c.duet(0, "disk export guest root disk.img") // its hold must not make the next start fail
	d.c.duet(0, "vm start guest")
	stopGuest(d.ctx, t, d.Pair)
	begun := time.Now()
	rollBack(true)
	d.alarmed("gone back in time by up to")
	for _, host := range pairlab.Names {
		if e, found := d.event(host, begun, pairlab.Guest, pair.ReasonRunsHere); found {
			t.Errorf("host %s: %s", host, e.What)
		}
	}
	d.c.duet(0, "volume accept")
	d.rebooted("old")
}

// The NAS dies under the guest, and its replica lacks the last writes.
func TestMoveToAReplicaAfterTheNASDied(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{})
	d.keepStamped(d.Pair, "monday")
	patch := "{" + d.copied() + "}"
	check(t, d.Keep(d.ctx, "friday"), d.Target.Kill())
	d.statusIs("b", "no volume", func(s api.Status) bool { return s.Host.Volume != "ok" })
	if ok, _ := d.move(patch); !ok {
		t.Fatal("the replica is refused")
	}
	for _, host := range []string{"b", "a"} { // native hosts restart by their power
		check(t, d.Kill(host), d.Restart(d.ctx, host))
		d.c.awaitOutput("host confirm "+host, "keeps its settings")
		// Host b had only the secondary, but would boot the guest if a stayed away.
		d.statusIs(host, "the loss", func(s api.Status) bool { return s.Outdated != nil })
	}
	d.alarmed("lacks data of guest")
	d.c.duet(0, "volume accept")
	d.rebooted("monday")
}

// move runs the manual's step 3 with these changes.
func (d *badDay) move(patch string) (ok bool, notes string) {
	status, out, notes := d.c.run("host set b --file - <<< " + patch)
	d.t.Logf("exit status %d: %s%s", status, notes, out)
	return status == 0, notes
}

func (d *badDay) copied() (portal string) {
	return fmt.Sprintf(`"volume": {"portal": %q}`, copyVolume(d.ctx, d.t, d.Pair, d.unit))
}

// The copy was made too early. The new NAS is on a storage network with jumbo frames.
func TestStaleCopyIsRefusedWithANewNetwork(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{})
	check(t, d.Keep(d.ctx, "monday"))
	stopGuest(d.ctx, t, d.Pair)
	portal := d.copied()
	serves(d.ctx, t, d.Pair, "monday")
	check(t, d.Keep(d.ctx, "friday"))
	stopGuest(d.ctx, t, d.Pair)
	network := fmt.Sprintf(`, "storage": [{"nic": "eth2", "address": %q, "mtu": 9000}]`, lab.StorageAddress(12))
	for _, more := range []string{"", network} {
		if ok, notes := d.move("{" + portal + more + "}"); ok || !strings.Contains(notes, "outdated copy of the volume") {
			t.Fatal("the stale copy is taken")
		}
	}
	d.c.duet(0, "host undo b")
	serves(d.ctx, t, d.Pair, "friday")
}

// The copy has broken off behind the volume's metadata. Later the old NAS dies, and it is all there is.
func TestUnfinishedCopyNeedsConsent(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{})
	check(t, d.Keep(d.ctx, "friday"))
	stopGuest(d.ctx, t, d.Pair)
	var disk volume.Extent
	check(t, d.OnVolume(d.ctx, func(v *volume.Volume) error {
		c, err := v.Contents(d.ctx)
		disk = c.Places[pairlab.Guest][0][0]
		return err
	}))
	patch := "{" + d.copied() + "}"
	files, err := filepath.Glob(dirOf(d.Pair) + "/*/copy.img")
	check(t, err)
	info, err := os.Stat(files[0])
	check(t, err, os.Truncate(files[0], int64(disk.FirstLBA)*volume.SectorSize), os.Truncate(files[0], info.Size()))
	if ok, notes := d.move(patch); ok || !strings.Contains(notes, "incomplete copy") {
		t.Fatal("a copy without any of the VM's data is taken")
	}
	check(t, d.Target.Kill())
	d.statusIs("b", "no volume", func(s api.Status) bool { return s.Host.Volume != "ok" })
	if ok, notes := d.move(patch); !ok || !strings.Contains(notes, "duet volume accept") {
		t.Fatal("the only copy is refused, or taken without a warning")
	}
	d.alarmed("incomplete copy")
	d.c.duet(0, "volume accept")
	awaitOnBoth(d.ctx, t, d.Pair, pairlab.Guest, "off")
}

// The copy takes all night, and the schedule backs the stopped VM up meanwhile.
func TestBackupDoesNotSpoilACopy(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{})
	setBackup(d.ctx, t, d.Pair, startS3(t))
	check(t, d.Keep(d.ctx, "friday"))
	stopGuest(d.ctx, t, d.Pair)
	patch := "{" + d.copied() + "}"
	jobsOf(d.ctx, t, d.Pair)(d.API("a").BackUpVM(d.ctx, pairlab.Guest, api.BackupRequest{}))
	if ok, notes := d.move(patch); !ok || strings.Contains(notes, "volume") {
		t.Fatal("a good copy is refused, or doubted")
	}
	check(t, d.Target.Kill())
	serves(d.ctx, t, d.Pair, "friday")
}

// A mark from before a rollback must not hold afterwards, however much the guest has written since.
func TestBackupAfterRollback(t *testing.T) {
	tier.In(t, "ci")
	t.Parallel()
	wide, narrow := modelguest.Bulk{Count: 32, Size: 8 << 10, Stride: 64 << 10}, modelguest.Bulk{Count: 100, Size: 512, Stride: 512}
	ctx, pair := startPair(t, pairlab.Config{HostConfig: patient, Define: func(d *volume.Definition) { d.Disks[0].SizeBytes = wide.DiskBytes() }})
	done, a, folder := jobsOf(ctx, t, pair), pair.API("a"), backup.Folder(t.TempDir())
	writeAndBackUp := func(when string, b modelguest.Bulk) {
		check(t, dial(ctx, t, pair.Dial).expect(b.Write(), "+OK"), errorOf(backup.Write(ctx, folder, pairlab.Guest,
			func(ctx context.Context, mark string) (stream.Source, error) {
				return a.ReadVM(ctx, pairlab.Guest, mark, 0)
			}, backup.Options{})))
		restored, err := backup.Open(ctx, folder, pairlab.Guest, "", nil)
		if check(t, err); !bytes.Equal(firstDisk(ctx, t, restored), onVolume(ctx, t, pair, pairlab.Guest)) {
			t.Errorf("the backup %s isn't the disk", when)
		}
	}
	done(a.TakeSnapshot(ctx, pairlab.Guest, api.SnapshotRequest{Name: "old"}))
	writeAndBackUp("before the rollback", wide)
	stopGuest(ctx, t, pair)
	done(a.RollBack(ctx, pairlab.Guest, "old"))
	check(t, pair.StartGuest(ctx, "a"))
	writeAndBackUp("after it", narrow)
}
