package nativetest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// These tests follow the manual's page on a mirror's disks by the command line.

// startCare starts a mirror with a running guest, and the stopped VM db, whose disk has an image.
func startCare(t *testing.T, image []byte) *badDay {
	d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror, FreeMiB: 16})
	d.c.duet(0, "vm create db --memory 256M --disk 1M")
	d.store(image)
	check(t, d.CompareDisks(d.ctx))
	return d
}

// store makes an image the disk of VM db.
func (d *badDay) store(image []byte, flags ...string) {
	d.t.Helper()
	check(d.t, os.WriteFile(filepath.Join(d.c.dir, "in.raw"), image, 0o600))
	d.c.duet(0, "disk import db root in.raw --as-is "+strings.Join(flags, " "))
}

// exports expects the disk of VM db, by the volume or with --copy, to be an image.
func (d *badDay) exports(flags string, want []byte) {
	d.t.Helper()
	status, got, notes := d.c.run("disk export db root - " + flags)
	if status != 0 || got != string(want) {
		d.t.Fatalf("duet disk export %s: exit status %d, %d bytes that begin with %.30q, want %.30q: %s", flags, status, len(got), got, want, notes)
	}
}

// bothHave waits for the mirror, and expects an image on both disks.
func (d *badDay) bothHave(image []byte) {
	d.t.Helper()
	check(d.t, d.CompareDisks(d.ctx))
	d.exports("--copy a", image)
	d.exports("--copy b", image)
}

// addDisk gives a host a blank disk that is larger than its first one by mib.
func (d *badDay) addDisk(host string, mib int64) *drive.Drive {
	d.t.Helper()
	disk, err := d.AddDisk(host, d.Disks(host)[0].Size()+mib<<20)
	check(d.t, err)
	d.c.awaitOutput("volume disks", host+"     "+pairlab.Device(disk))
	return disk
}

func (d *badDay) awaitDisk(host string, disk *drive.Drive) {
	d.t.Helper()
	d.statusIs(host, "its new disk", func(s api.Status) bool {
		return s.Mirror.State == api.MirrorMirrored && s.Mirror.Disks[0].Device == pairlab.Device(disk)
	})
}

func TestMirrorGrowsUnderAVM(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	for name, enlarge := range map[string]func(d *badDay, host string){
		"replaced": func(d *badDay, host string) {
			disk := d.addDisk(host, 128)
			d.c.duet(0, "volume replace "+host+" "+pairlab.Device(disk))
			d.awaitDisk(host, disk)
			check(d.t, d.Disks(host)[0].SetPulled(true))
		},
		"enlarged": func(d *badDay, host string) { check(d.t, d.Disks(host)[0].Grow(d.Disks(host)[0].Size()+128<<20)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			image := marked("the data")
			d := startCare(t, image)
			client := d.commitBatch("before")
			before, err := d.Mirror(d.ctx, "a")
			check(t, err, d.SetLoad(d.ctx, modelguest.Load{Blocks: 1}))
			d.c.refused("disk create db more 96M", "free")
			enlarge(d, "a")
			d.c.refused("volume grow", "host b")
			enlarge(d, "b")
			d.c.refused("volume grow --size 64M", "can't shrink")
			d.c.refused("volume grow --size 1T", "the mirror needs")
			d.c.duet(0, fmt.Sprint("volume grow --size ", before.Bytes+8<<20))
			d.statusIs("a", "room for more growth", func(s api.Status) bool {
				m := s.Mirror
				return m.Bytes>>20 == before.Bytes>>20+8 && m.MaxBytes > m.Bytes && m.Growth == nil
			})
			d.c.duet(0, "volume grow", "DUET_HOST="+d.Host("a").IP())
			for _, host := range pairlab.Names {
				d.statusIs(host, "the new size", func(s api.Status) bool { return s.Mirror.Bytes > before.Bytes+120<<20 })
			}
			d.c.duet(0, "disk create db more 96M")
			d.c.duet(0, "disk import db more in.raw --as-is", "DUET_HOST="+d.Host("a").IP())
			if _, got, notes := d.c.run("disk export db more -"); len(got) != 96<<20 || !strings.HasPrefix(got, string(image)) {
				t.Errorf("the disk in the new space has %d bytes: %s", len(got), notes)
			}
			check(t, client.expect("SET after more", "+OK"), d.SetLoad(d.ctx, modelguest.Load{}))
			d.bothHave(image)
			d.c.awaitOutput("status", "is protected")
			if m, err := d.Mirror(d.ctx, "b"); err != nil || storedOf(t, d.MirrorDisk("b", m).Path(), "before") != batchSize {
				t.Errorf("the guest's commits are gone: %v", err)
			}
		})
	}
}

// No command resets an arbiter block on a mirror, so the manual moves the disks to a new VM.
func TestVMWithADamagedArbiterBlockIsRescued(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	image := marked("the data")
	d := startCare(t, image)
	content, err := os.ReadFile(d.Disks("a")[0].Path())
	check(t, err)
	at := slices.IndexFunc(slices.Collect(slices.Chunk(content, 512)), func(sector []byte) bool {
		b, err := arbiter.Decode(sector)
		return err == nil && b.Kind == pair.Free // The other VM runs.
	})
	for _, host := range pairlab.Names {
		check(t, d.Disks(host)[0].Flip(int64(at)*512+20))
	}
	d.c.refused("disk export db root saved.raw", "not a valid arbiter block")
	d.c.duet(0, "disk export db root saved.raw --copy a")
	d.c.duet(0, "vm create new --memory 256M --disk 1M")
	d.c.duet(0, "disk import new root saved.raw --as-is")
	if _, got, notes := d.c.run("disk export new root -"); got != string(image) {
		t.Errorf("the new VM's disk has %d bytes that begin with %.30q: %s", len(got), got, notes)
	}
}

// The leader's copy has decayed, and a resync from the leader comes before the owner has chosen.
func TestMismatchWaitsForTheOwner(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	image := marked("the data")
	d := startCare(t, image)
	leader, err := d.WaitMirrored(d.ctx)
	good := d.Peer(leader)
	check(t, err, d.Disks(leader)[0].Flip(placeOf(t, d.Disks(leader)[0], image)+unsampled))
	decayed := bytes.Clone(image)
	decayed[unsampled] ^= 0xff
	d.c.refused("volume keep a --yes", "no scrub has found")
	d.c.duet(0, "volume scrub")
	d.c.awaitOutput("volume", "at byte 0 of disk root of VM db")
	d.exports("--copy "+leader, decayed)
	d.exports("--copy "+good, image)
	d.c.refused("disk export db root - --copy c", "neither this host")
	d.c.refused("disk export db none - --copy a", "none")
	if _, _, notes := d.c.run("disk export guest root guest.raw --copy a"); !strings.Contains(notes, "VM guest runs") {
		t.Errorf("an export of a running VM: %s", notes)
	}

	// After its restart the leader doesn't know which sectors of the block it has written alone.
	check(t, d.Kill(good), d.Keep(d.ctx, "alone"), d.OnVolume(d.ctx, func(v *volume.Volume) error {
		disk, err := v.OpenDisk(d.ctx, "db", "root")
		check(t, err)
		return disk.Write(d.ctx, 4096/volume.SectorSize, sector(image, 1))
	}))
	check(t, d.Kill(leader), d.Restart(d.ctx, leader), d.Restart(d.ctx, good))
	d.c.awaitOutput("volume", "holds up the resync: 64 KiB at byte 0 of disk root of VM db")
	d.exports("--copy "+good, image)
	d.c.refused("volume keep "+good, "is behind, so it may lack the latest writes")
	d.c.duet(0, "volume keep --yes "+good)
	d.c.awaitOutput("volume", "both disks now have the copy of host "+good)
	d.bothHave(image)
	d.exports("", image)
}

// The disk that the owner distrusts is named again, which keeps the other copy.
func TestReplaceSettlesAMismatch(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	image := marked("the data")
	d := startCare(t, image)
	check(t, d.Disks("a")[0].Flip(placeOf(t, d.Disks("a")[0], image)+unsampled))
	d.c.duet(0, "volume scrub")
	d.c.awaitOutput("volume", "differs: ")
	d.c.refused("volume replace a data0", "This keeps the copy of host b; --yes erases it")
	d.c.duet(0, "volume replace a data0 --yes")
	d.c.awaitOutput("volume", "both disks now have the copy of host b")
	d.bothHave(image)
}

// The stopped VM's sampled page is right on host b alone. The owner keeps the other copy, which the
// hosts take for a loss until it is accepted.
func TestKeptCopyOfAStoppedVMIsAccepted(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	image := marked("the data")
	d := startCare(t, image)
	at, decayed := placeOf(t, d.Disks("a")[0], image), 0
	d.await("a loss", func() (bool, any) { // the hosts may sample the page only after the first decay
		check(t, d.Disks("a")[0].Flip(at+int64(decayed)))
		image[decayed] ^= 0xff
		decayed++
		d.c.duet(0, "volume scrub")
		d.c.awaitOutput("volume", "differs: ")
		// A block that differs again is reported before the scrub has ended.
		check(t, errorOf(d.WaitMirror(d.ctx, "a", "the scrub's end", func(m api.Mirror) bool { return m.Scrub == nil })))
		d.c.duet(0, "volume keep a --yes")
		d.c.awaitOutput("volume", "both disks now have the copy of host a")
		check(t, d.Kill("b"), d.Restart(d.ctx, "b"), errorOf(d.WaitMirrored(d.ctx)))
		s := d.statusIs("b", "its volume", func(s api.Status) bool {
			return s.Host.Session == "ok" && (s.Outdated != nil || s.Host.Volume == "ok" && len(s.VMs) == 2)
		})
		return s.Outdated != nil, s.Text(s.At)
	})
	d.c.duet(0, "volume accept --yes")
	d.statusIs("a", "a current volume", func(s api.Status) bool { return s.Outdated == nil })
	d.exports("", image)
	d.bothHave(image)
}

// Host a runs alone, dies, and returns after a forced start of b. The owner keeps either disk.
func TestConflictShowsEitherCopy(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	for _, keep := range pairlab.Names {
		t.Run(keep, func(t *testing.T) {
			t.Parallel()
			old, of := marked("both"), map[string][]byte{"a": marked("host a"), "b": marked("host b")}
			d := startCare(t, old)
			stopGuest(d.ctx, t, d.Pair)
			check(t, d.Kill("b"))
			d.store(of["a"], "--host "+d.Host("a").IP())
			check(t, d.Kill("a"), d.Boot("b"))
			d.c.awaitOutput("volume", "waits for host a")
			d.exports("--copy b", old) // no host serves
			d.c.refused("disk export db root - --copy a", "the other host is needed")
			d.c.duet(0, "volume force a")
			d.c.awaitOutput("disk list", "root")
			d.store(of["b"])
			check(t, d.Boot("a"))
			d.c.awaitOutput("volume", "were used alone, and differ")
			d.c.awaitOutput("volume disks --long", "conflict")
			d.exports("--copy a", of["a"])
			d.exports("--copy b", of["b"])
			replace := "volume replace " + d.Peer(keep) + " data0"
			d.c.refused(replace, "and keeps that of host "+keep+" (last write: 20")
			d.c.duet(0, replace+" --yes")
			d.bothHave(of[keep])
			d.await("the guest's start", func() (bool, any) {
				d.c.run("volume accept") // it is refused until the host has logged in again
				status, _, notes := d.c.run("vm start guest")
				return status == 0, notes
			})
		})
	}
}

// The only current disk dies during the resync of the other one.
func TestPartialDiskIsForced(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	image := marked("the data")
	d := startCare(t, image)
	current, partial := d.Disks("a")[0], d.Disks("b")[0]
	check(t, d.Keep(d.ctx, "old"), partial.SetPulled(true), d.Keep(d.ctx, "old"))
	d.c.duet(0, "disk create db lost 1M")
	lost := marked("a lost disk")
	check(t, os.WriteFile(filepath.Join(d.c.dir, "lost.raw"), lost, 0o600))
	d.c.duet(0, "disk import db lost lost.raw --as-is")
	current.Spoil(placeOf(t, current, lost)) // so that the resync can't end
	check(t, partial.SetPulled(false))
	d.statusIs("b", "a resync that waits", func(s api.Status) bool { return s.Mirror.Disks[0].Partial && len(s.Mirror.Unreadable) > 0 })
	check(t, d.Kill("a"))
	d.c.awaitOutput("volume", "duet volume force a --partial")
	d.await("the refusal", func() (bool, any) {
		status, _, notes := d.c.run("volume force a")
		return status == 1 && strings.Contains(notes, "--partial"), notes
	})
	if out := d.c.duet(0, "volume force a --partial"); !strings.Contains(out, "may be corrupt") || !strings.Contains(out, "power cut: guest") {
		t.Errorf("duet volume force: %s", out)
	}
	d.rebooted("old")
	d.exports("", image)
}

// Host a's disk has a bad sector that was written while b's disk was out.
func TestOlderCopyEndsAResync(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	old, image := marked("the old data"), marked("the new data")
	d := startCare(t, old)
	current, behind := d.Disks("a")[0], d.Disks("b")[0]
	check(t, behind.SetPulled(true))
	d.store(image)
	current.Spoil(placeOf(t, current, image))
	check(t, behind.SetPulled(false))
	d.c.awaitOutput("volume", "at byte 0 of disk root of VM db; host b has an older copy")
	d.c.refused("volume scrub --use-older-copy", "--yes uses it")
	d.c.duet(0, "volume scrub --use-older-copy --yes")
	copy(sector(image, 0), sector(old, 0))
	d.bothHave(image)
}

// The first new disk fails. The second is slow, and its host reboots meanwhile.
func TestReplacementKeepsTheOldDisk(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	image := marked("the data")
	d := startCare(t, image)
	bad, good := d.addDisk("b", 0), d.addDisk("b", 0)
	d.Disks("a")[0].Spoil(placeOf(t, d.Disks("a")[0], image))
	replace := func(disk *drive.Drive) {
		disk.Set(drive.Faults{Pause: time.Second, PauseEveryBytes: 256 << 10})
		d.c.prints("volume replace b "+pairlab.Device(disk), "leave /disks/data0 in")
	}
	replace(bad)
	bad.Set(drive.Faults{FailWrites: true})
	d.c.awaitOutput("volume", "wasn't replaced")
	replace(good)
	d.c.awaitOutput("volume", "must stay in until its copy to "+pairlab.Device(good))
	check(t, d.Kill("b"), d.Keep(d.ctx, "meanwhile"))
	good.Set(drive.Faults{})
	check(t, d.Restart(d.ctx, "b"))
	d.awaitDisk("b", good)
	d.c.awaitOutput("volume disks --long", "replaced")
	check(t, d.Disks("b")[0].SetPulled(true))
	d.Disks("a")[0].Mend()
	d.bothHave(image)
}

// Host b's old disk was out when it was replaced. It is back when host a dies during the resync.
func TestFormerDiskIsForced(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	old, image := marked("the old data"), marked("the new data")
	d := startCare(t, old)
	former, current, fresh := d.Disks("b")[0], d.Disks("a")[0], d.addDisk("b", 0)
	check(t, d.Keep(d.ctx, "old"), former.SetPulled(true), d.Keep(d.ctx, "new"))
	d.store(image)
	current.Spoil(placeOf(t, current, image)) // so that the resync can't end
	d.c.duet(0, "volume replace b "+pairlab.Device(fresh))
	d.c.awaitOutput("volume", "unreadable: ")
	check(t, d.Kill("a"), former.SetPulled(false))
	if out := d.c.awaitOutput("volume force a", "runs without the disk of host a"); !strings.Contains(out, "The former disk /disks/data0 of host b") {
		t.Errorf("duet volume force: %s", out)
	}
	d.rebooted("old")
	d.exports("", old)
}

func TestReleasedPartnerLacksMirrorCare(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror, HostNative: map[string]string{"a": releasedProgram(t, "host")}})
	for _, line := range []string{"volume grow", "volume keep b --yes", "disk export guest root - --copy a"} {
		d.c.refused(line, "host a has an older release")
	}
	d.c.refused("volume grow --host "+d.Host("a").IP(), "update it first")
	stopGuest(d.ctx, t, d.Pair)
	d.c.refused("disk export guest root - --copy b --host "+d.Host("a").IP(), "update it first")
	d.c.duet(0, "disk export guest root b.raw --copy b")
	d.c.duet(0, "host set volume=")
	d.c.duet(0, "host set mirror=")
	d.c.refused("volume use mirror --no-witness", "host a has an older release")
}
