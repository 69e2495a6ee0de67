package shutdown

import (
	"strings"
	"testing"
	"time"
)

// TestOnlyCopy has the only copy of the volume on host a. No VM may lose its disks.
func TestOnlyCopy(t *testing.T) {
	const inOrder = "press web, web down, press db, db down, "
	a := func(w *world) *host { return &w.hosts[0] }
	for name, c := range map[string]struct {
		do   func(w *world)
		want string
	}{
		"host":           {func(w *world) { a(w).Host = true }, "a stays: running VMs need its disk, which has the only current copy of the volume"},
		"the other host": {func(w *world) { w.hosts[1].Host = true }, "web moves, b off"},
		"forced":         {func(w *world) { a(w).Host, a(w).Force = true, true }, inOrder + "a off"},
		"low battery":    {func(w *world) { w.supply(Low, Mains) }, inOrder + "a off"},
		"pair":           {func(w *world) { w.hosts[1].Pair = true }, inOrder + "a off, b off"},
		"all VMs are on the other host": {
			func(w *world) { w.find("db").on = 1; w.find("db").copied = false; w.supply(Low, Mains) },
			inOrder + "a off",
		},
		"a deaf guest on the other host": {
			func(w *world) { w.find("web").takes = never; w.supply(Low, Mains) },
			"press web, cut web, web down, press db, db down, a off",
		},
		"power returns": {
			func(w *world) { w.supply(Low, Mains); w.run(lowLimit + 5*time.Second); w.supply(Mains, Mains) },
			inOrder + "a stays: the power is back, db starts on a, web starts on a",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.sole = true
			w.run(time.Second)
			c.do(w)
			w.run(10 * time.Minute)
			if got := strings.Join(w.story, ", "); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			if b := w.hosts[1]; b.on && b.State != (State{}) {
				t.Errorf("host b is left with %+v", b.State)
			}
		})
	}
}

// TestParkedUntilTheVolumeHasEnded covers the time in which the partner syncs its file systems.
func TestParkedUntilTheVolumeHasEnded(t *testing.T) {
	var m Machine
	m.Step(0, Facts{Paired: true, Partner: &Report{State: State{Battery: true, TakesVolume: true}}})
	if m.Step(time.Second, Facts{Paired: true, Told: m.Held(), VolumeEnds: true}); !m.Held().Parked {
		t.Error("VMs may start on a volume that is about to end")
	}
	if m.Step(2*time.Second, Facts{Paired: true, Told: m.Held()}); m.State != (State{}) {
		t.Errorf("after the partner's end: %+v", m.State)
	}
}
