package nativetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/console"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// startWatched starts a pair whose guest runs on host a, and a computer that has a saved login.
func startWatched(t *testing.T, target string) (powerRig, *computer) {
	t.Parallel()
	ctx, pair := startPair(t, pairlab.Config{Target: target, HostConfig: func(c *hostcfg.Config) {
		patient(c)
		if target == pairlab.Mirror {
			c.Storage = nil // as after the wizard
		}
	}})
	c := newComputer(ctx, t, pair)
	c.logIn(pair)
	return powerRig{pair, t, ctx}, c
}

func TestOneCopyIsAnOutage(t *testing.T) {
	tier.In(t, "ci")
	r, c := startWatched(t, pairlab.Mirror)
	if _, _, notes := c.run("vm create db --memory 64M --disk 1T"); !strings.Contains(notes, "duet volume grow") || strings.Contains(notes, "on its target") {
		t.Errorf("the advice for a full mirror is: %s", notes)
	}
	r.Disks("b")[0].Set(drive.Faults{FailWrites: true})
	check(t, r.Keep(r.ctx, "one"))
	r.says("a", "guest runs without protection: the volume has one copy")
	c.prints("outages", "guest runs without protection: the volume has one copy")
	for _, host := range pairlab.Names {
		r.await("host "+host+" has logged the fault", func() (bool, any) {
			events, err := r.API(host).Events(r.ctx)
			return strings.Contains(fmt.Sprint(events), string(api.ReasonMirrorDiskFailed)), err
		})
	}
	events := c.duet(0, "events")
	_, since, _ := strings.Cut(events, "guest runs without protection")
	if strings.Count(events, "Mirror degraded") != 1 || strings.Count(events, "Disk fault") != 1 || since == "" || strings.Contains(since, "is protected") {
		t.Errorf("the events are:\n%s", events)
	}
}

func TestCrashIsNoShutdown(t *testing.T) {
	tier.In(t, "ci")
	r, c := startWatched(t, "")
	check(t, dial(r.ctx, t, r.Dial).expect("ECHO", "+OK"))
	conn, err := r.API("a").OpenConsole(r.ctx, pairlab.Guest)
	check(t, err)
	defer conn.Close()
	_, err = conn.Write(console.Frame{Kind: console.Input, Data: []byte("first line\r\n<last> line\r\n")}.Append(console.Frame{Kind: console.Resume}.Append(nil)))
	check(t, err)
	c.awaitOutput("vm logs guest", "<last> line")
	fmt.Fprintln(dial(r.ctx, t, r.Dial).conn, "HALT")
	const crashed = "guest has crashed, and stays off: it halted without powering off"
	for _, host := range pairlab.Names {
		r.says(host, crashed)
	}
	if status := c.duet(1, "status"); !strings.Contains(status, crashed) {
		t.Errorf("the status is:\n%s", status)
	}
	c.prints("outages", "guest is down: it halted without powering off")
	c.prints("events", "> first line\n")
	c.prints("vm show guest", "last crash")
	if alerts := c.awaitOutput("alert list", "VM guest has crashed: it halted"); !strings.Contains(alerts, "> <last> line\n") {
		t.Errorf("the alert lacks the console:\n%s", alerts)
	}
	c.duet(0, "vm stop guest")
	c.awaitOutput("status", "all virtual machines are switched off")
	if outages := c.awaitOutput("outages", "guest was down"); strings.Count(outages, "guest") != 1 {
		t.Errorf("the outages are:\n%s", outages)
	}
}
