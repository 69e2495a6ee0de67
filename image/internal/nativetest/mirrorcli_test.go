package nativetest

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// runWitness runs duet witness, and returns its address in the lab, its code, and what ends it.
func runWitness(ctx context.Context, t *testing.T) (address, code string, stop func()) {
	t.Helper()
	check(t, buildCLI())
	ctx, cancel := context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, filepath.Join(buildDir, "duet"), "witness", "--listen", "127.0.0.1:0", "--state", t.TempDir())
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	stop = sync.OnceFunc(func() {
		cancel()
		_ = cmd.Wait() // it was killed
	})
	t.Cleanup(stop)
	_, err = fmt.Fscanf(bufio.NewReader(out), "Addresses %s\nCode %s\n", &address, &code)
	check(t, err)
	_, port, err := net.SplitHostPort(address)
	check(t, err)
	return net.JoinHostPort(lab.TargetIP, port), code, stop
}

// awaitOutput repeats a command until its output has a text.
func (c *computer) awaitOutput(line, want string) (out string) {
	c.t.Helper()
	awaitThat(c.ctx, c.t, "duet "+line+" says "+want, func() (bool, any) {
		var notes string
		_, out, notes = c.run(line)
		if strings.Contains(out, want) {
			c.t.Logf("duet %s\n%s%s", line, out, notes)
			return true, nil
		}
		return false, out + notes
	})
	return out
}

// TestMirrorByCLI follows the manual's page from two blank disks to a forced start.
func TestMirrorByCLI(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	ctx, pair := startHosts(t, pairlab.Config{NoVolume: true, BlankDisksMiB: []int{128, 128}})
	check(t, awaitSession(ctx, pair))
	c := newComputer(ctx, t, pair)
	c.logIn(pair)
	address, code, stopWitness := runWitness(ctx, t)
	c.awaitOutput("volume disks", "b     /disks/data1")
	setup := "volume mirror a=/disks/data0 b=data0 --address " + address + " <<< "
	c.duet(1, setup+"a-wrong-code")
	c.duet(0, setup+code)
	c.duet(0, "vm create db --memory 256M --disk 8M")
	c.awaitOutput("volume", "The volume is mirrored on both hosts")
	check(t, pair.CompareDisks(ctx))
	c.duet(0, "volume scrub")
	c.awaitOutput("status", "found both disks equal")

	check(t, pair.Disks("b")[0].SetPulled(true))
	c.duet(0, "disk create db data 8M")
	c.awaitOutput("volume", "duet volume replace b DEVICE")
	c.duet(1, "volume replace a data1")
	c.duet(0, "volume replace b data1")
	c.awaitOutput("volume", "The volume is mirrored on both hosts")
	check(t, errorOf(pair.WaitMirrored(ctx)))

	for _, host := range pairlab.Names { // whichever host gets the command
		if _, _, notes := c.run("volume force " + host); !strings.Contains(notes, "host "+host+" is up") {
			t.Errorf("duet volume force %s: %s", host, notes)
		}
	}
	stopWitness()
	c.awaitOutput("volume", "can't vote")
	check(t, pair.Kill("a"))
	c.awaitOutput("status", "duet volume force a")
	c.awaitOutput("volume force a", "runs without the disk of host a") // once b's daemon misses a, too
	c.awaitOutput("disk list db", "data")
	lun := pair.WitnessLUN("b")
	c.duet(0, fmt.Sprintf("volume witness --portal %s --user %s", lun.Portal, lun.User), "DUET_SECRET="+lun.Secret)
	check(t, pair.Boot("a"))
	check(t, errorOf(pair.WaitMirrored(ctx)))
	c.awaitOutput("volume --host a", lun.Portal)
}

// TestBothDisksDieByCLI types the manual's commands one after the other, as a script would.
func TestBothDisksDieByCLI(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	ctx, pair := startHosts(t, pairlab.Config{NoVolume: true, BlankDisksMiB: []int{96, 96}, HostConfig: patient})
	check(t, awaitSession(ctx, pair))
	c := newComputer(ctx, t, pair)
	c.logIn(pair)
	address, code, _ := runWitness(ctx, t)
	witness, create := " --address "+address+" --code "+code, "vm create db --memory 256M --disk 8M"
	c.awaitOutput("volume disks", "b     /disks/data1")
	c.duet(0, "volume mirror a=data0 b=data0"+witness)
	c.duet(0, create)
	check(t, pair.CompareDisks(ctx), pair.Disks("a")[0].SetPulled(true), pair.Disks("b")[0].SetPulled(true))
	c.awaitOutput("volume", "waits for the disk of host")
	for _, line := range []string{"host set volume=", "host set mirror=", "volume mirror a=data1 b=data1" + witness, create} {
		c.duet(0, line)
	}
	c.awaitOutput("volume", "The volume is mirrored on both hosts")
}

// TestMoveByCLI moves a VM's volume from an iSCSI target to a new mirror, and back.
func TestMoveByCLI(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{BlankDisksMiB: []int{96}, HostConfig: patient})
	c, vm, lun := newComputer(ctx, t, pair), pair.GuestName(), pair.WitnessLUN("a")
	c.logIn(pair)
	address, code, _ := runWitness(ctx, t)
	c.duet(0, "volume mirror a=data0 b=data0 --no-witness")
	c.duet(0, "host set mirror=")
	again := "volume mirror a=data0 b=data0 --address " + address + " --code " + code
	c.duet(1, again) // the disks hold the first mirror
	c.duet(0, again+" --yes")
	c.duet(1, "volume move mirror")
	host, _, _ := net.SplitHostPort(lun.Portal)
	_, port, _ := net.SplitHostPort(pair.Target.Portal())
	for _, to := range []string{"mirror", net.JoinHostPort(host, port) + " --yes --user " + lun.User} {
		c.duet(0, "vm stop "+vm)
		c.duet(0, "volume move "+to, "DUET_SECRET="+lun.Secret)
		c.duet(0, "vm start "+vm)
		c.awaitOutput("status", "Everything is protected")
		if mirrored := strings.Contains(c.duet(0, "volume"), "mirrored"); mirrored != (to == "mirror") {
			t.Errorf("after the move to %s, the volume is mirrored: %t", to, mirrored)
		}
	}
}

// TestMirrorByWizard picks two disks and a witness in the browser.
func TestMirrorByWizard(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	ctx, pair := startHosts(t, pairlab.Config{NoVolume: true, BlankDisksMiB: []int{128}})
	check(t, awaitSession(ctx, pair))
	address, code, _ := runWitness(ctx, t)
	olga, err := pair.API("b").AddUser(ctx, api.User{Name: "olga", Role: api.RoleOperator})
	check(t, err)
	w := startChromium(ctx, t, pair)
	w.logIn("b", "#/", olga.Token)
	w.press("[data-step=storage]", "Storage")
	w.press("#setup", "The hosts' own disks")
	w.until(`document.querySelector('[name="disk b"]')`)
	w.until(fmt.Sprintf(`Object.entries({ 'witness.address': %q, 'witness.code': %q }).every(([name, v]) => document.getElementsByName(name)[0].value = v)
		&& [...document.querySelectorAll('[name^=disk]')].every((select) => select.selectedIndex = 1)`, address, code))
	w.press("#setup", "Create mirror")
	w.until(`document.querySelector('[data-step=storage][data-mark=done]')`)
	w.press("#setup", "Close setup")
	w.until(`['a', 'b'].every((host) => says('.node[data-kind=disk][data-host=' + host + '][data-state=ok]', /Current/))
		&& says('[data-kind=witness][data-state=ok]', /Witness/) && says('[data-kind=volume][data-state=ok]', /Mirrored volume/)`)
	check(t, pair.CompareDisks(ctx))
}
