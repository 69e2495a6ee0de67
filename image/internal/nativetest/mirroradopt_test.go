package nativetest

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target"
	"github.com/duet-ft/duet/image/tier"
)

// refused expects a command line to fail with a text.
func (c *computer) refused(line, want string) {
	c.t.Helper()
	status, _, notes := c.run(line)
	c.t.Logf("duet %s\n%s", line, notes)
	if status == 0 || !strings.Contains(notes, want) {
		c.t.Fatalf("exit status %d, want a refusal with %q", status, want)
	}
}

// prints expects a command line to succeed with a text.
func (c *computer) prints(line, want string, env ...string) {
	c.t.Helper()
	if out := c.duet(0, line, env...); !strings.Contains(out, want) {
		c.t.Fatalf("want %q in %s", want, out)
	}
}

// flash gives a host that is off a new boot disk with another name and key. The lab's host a is
// then "y" and b is "x", so their names sort the other way.
func (d *badDay) flash(host string) {
	i := slices.Index(pairlab.Names[:], host)
	cfg := hostcfg.Config{Name: "yx"[i : i+1], Token: d.Token(), Storage: []hostcfg.Storage{
		{NIC: fmt.Sprint("eth", pairlab.StorageNIC), Address: lab.StorageAddress(i + 1)},
	}}
	patient(&cfg)
	text, err := json.Marshal(cfg)
	files := map[string][]byte{"duet/host.json": text, "duet/host.key": hostkey.Format(hostkey.New())}
	check(d.t, err, d.Host(host).Reflash(d.ctx, files), d.Boot(host))
}

// flashBoth also pairs the new hosts.
func (d *badDay) flashBoth() {
	d.flash("a")
	d.flash("b")
	d.await("the pairing", func() (bool, any) {
		_, out, _ := d.c.run("host show", "DUET_HOST="+d.Host("a").IP())
		code := regexp.MustCompile(`\b\d{4}-\d{4}\b`).FindString(out)
		if code == "" {
			return false, out
		}
		status, _, notes := d.c.run("host pair " + code)
		return status == 0, notes
	})
	d.c.awaitOutput("volume disks", "y     /disks/data0")
}

// oldWitness returns the flags and the environment for the witness that the pair has started with.
func (d *badDay) oldWitness() (flags, env string) {
	lun := d.WitnessLUN("b")
	return fmt.Sprintf(" --portal %s --user %s", lun.Portal, lun.User), "DUET_SECRET=" + lun.Secret
}

// adopt repeats the command while hosts that were just paired don't know each other's release.
func (d *badDay) adopt(flags, want string, env ...string) {
	d.t.Helper()
	d.await("the adoption", func() (bool, any) {
		status, out, notes := d.c.run("volume use mirror"+flags, env...)
		if status == 0 && !strings.Contains(out, want) || status != 0 && !strings.Contains(notes, "a mirror needs both hosts") {
			d.t.Fatalf("exit status %d, want %q: %s%s", status, want, out, notes)
		}
		return status == 0, notes
	})
}

// Both boot disks are lost while the guest runs, and each data disk ends up in the other host.
func TestFreshHostsAdoptSwappedDisks(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror})
	check(t, errorOf(d.WaitMirrored(d.ctx)), d.Keep(d.ctx, "precious"), d.Kill("a"), d.Kill("b"))
	a, b := d.Disks("a")[0].Path(), d.Disks("b")[0].Path()
	ofA, errA := os.ReadFile(a)
	ofB, errB := os.ReadFile(b)
	check(t, errA, errB, os.WriteFile(a, ofB, 0o600), os.WriteFile(b, ofA, 0o600))
	d.flashBoth()
	if out := d.c.duet(0, "volume disks --long"); len(regexp.MustCompile(`(?m)^[xy] +/disks/data0 +[0-9a-f]{8} .* 20\d\d-.* UTC`).FindAllString(out, -1)) != 2 {
		t.Errorf("the disks lack their volume or last write: %s", out)
	}
	d.c.refused("volume mirror x=data0 y=data0 --no-witness", "duet volume use mirror adopts")
	flags, secret := d.oldWitness()
	d.adopt(flags, "with its data; the witness is", secret)
	d.c.awaitOutput("status", "it ran on a host that has left the pair")
	d.c.duet(0, "vm force-start guest x")
	d.rebooted("precious")
	d.c.awaitOutput("status", "Everything is protected")
}

// Only one disk is left, and the witness is gone as well.
func TestFreshHostsAdoptOneDisk(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror})
	check(t, errorOf(d.WaitMirrored(d.ctx)), d.Keep(d.ctx, "precious"))
	stopGuest(d.ctx, t, d.Pair)
	lost := d.Disks("a")[0]
	check(t, d.Witness.Kill(), d.Kill("a"), d.Kill("b"), lost.SetPulled(true), lost.Renew(), lost.SetPulled(false))
	d.flashBoth()
	address, code, _ := runWitness(d.ctx, t)
	d.adopt(" --address "+address+" --code "+code, "run duet volume force y")
	d.c.duet(0, "volume force y")
	d.c.awaitOutput("volume", "duet volume replace y DEVICE")
	d.c.duet(0, "volume replace y data0")
	d.c.awaitOutput("vm start guest", "guest")
	d.rebooted("precious")
	d.c.awaitOutput("status", "Everything is protected")
}

// The owner gives a mirror up, makes a second one on other disks, and returns to the first.
func TestAdoptOneOfTwoMirrors(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror, BlankDisksMiB: []int{96}})
	check(t, d.Keep(d.ctx, "precious"))
	stopGuest(d.ctx, t, d.Pair)
	list, err := d.API("a").LocalDisks(d.ctx)
	check(t, err)
	d.c.duet(0, "host set volume=")
	d.c.duet(0, "volume use mirror") // the pair still has it
	for _, line := range []string{"host set volume=", "host set mirror=", "volume mirror a=data1 b=data1 --no-witness --size 70M"} {
		d.c.duet(0, line)
	}
	d.c.awaitOutput("volume --json", fmt.Sprintf(`"bytes": %d,`, 70<<20))
	first := " --no-witness --id " + list[0].Mirror.Volume[:8]
	d.c.refused("volume use mirror"+first, "has a mirror already")
	d.c.duet(0, "host set volume=")
	d.c.duet(0, "host set mirror=")
	d.c.refused("volume use mirror --no-witness", "several mirrors")
	d.c.refused("volume use mirror --no-witness --id xyz", "no disk holds a mirror with the ID")
	d.c.prints("volume use mirror"+first, "with its data; without a witness")
	d.c.duet(0, "vm start guest")
	d.rebooted("precious")
	check(t, d.CompareDisks(d.ctx))
}

// A mirror that was made for a move, and never got the volume, has nothing to adopt.
func TestUnusedMirrorIsNotAdopted(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{BlankDisksMiB: []int{96}})
	stopGuest(d.ctx, t, d.Pair)
	for _, line := range []string{"volume mirror a=data0 b=data0 --no-witness", "host set mirror=", "host set volume="} {
		d.c.duet(0, line)
	}
	d.c.refused("volume use mirror --no-witness", "that mirror has no volume to use")
	d.c.prints("volume mirror a=data0 b=data0 --no-witness --yes", "the mirror is the pair's volume now")
}

// One server is left, and it has a new boot disk. Its disk had run alone.
func TestSingleHostAdoptsItsDisk(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror})
	check(t, errorOf(d.WaitMirrored(d.ctx)), d.Kill("a"), d.Keep(d.ctx, "precious"), d.Kill("b"))
	d.flash("b")
	d.c.awaitOutput("volume disks --long", "sole")
	d.c.prints("volume use mirror --no-witness", "with its data")
	d.c.awaitOutput("vm force-start guest x", "runs on host x")
	d.rebooted("precious")
}

// The pair has switched to a new LUN, and returns to its mirror.
func TestMirrorIsAdoptedBesideALUN(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	d := startBadDay(t, pairlab.Config{Target: pairlab.Mirror})
	check(t, d.Keep(d.ctx, "precious"))
	stopGuest(d.ctx, t, d.Pair)
	dir, err := os.MkdirTemp(buildDir, "")
	check(t, err)
	nas, err := target.Start(d.ctx, target.Config{Dir: dir, Size: 96 << 20, QuickLogins: true})
	check(t, err)
	defer nas.Stop()
	for _, line := range []string{"host set volume=", "host set mirror=", fmt.Sprintf("volume format %s:%d", lab.TargetIP, nas.Port())} {
		d.c.duet(0, line)
	}
	d.adopt(" --no-witness", "volume.portal")
	d.c.duet(0, "vm start guest")
	d.rebooted("precious")
}
