package status

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// mirrored is a good pair on a mirror. db runs on host a, and web on host b.
func mirrored() Facts {
	f := good()
	f.Host.OnMirror, f.Probes.Portals, f.Reported = true, nil, f.Reported[:1]
	f.VMs = []api.VM{{Name: "db", Role: "primary", Live: true, Protected: true}, {Name: "web", Role: "secondary"}}
	f.Partner.VMs = []api.Copy{{Name: "db", Role: "secondary"}, {Name: "web", Role: "primary", Live: true, Protected: true}}
	f.Mirror = &api.Mirror{
		State: api.MirrorMirrored, Leader: "a", Witness: api.MirrorWitness{Address: "192.0.2.7:7444", OK: true},
		Disks: []api.MirrorDisk{{Host: "a", State: api.DiskPaired, Device: "/dev/sdb"}, {Host: "b", State: api.DiskPaired, Device: "/dev/sdc"}},
	}
	return f
}

func set(m *api.Mirror, state api.MirrorState, a, b api.MirrorDiskState) {
	m.State, m.Disks[0].State, m.Disks[1].State = state, a, b
}

func TestProtectedOnAMirror(t *testing.T) {
	f := mirrored()
	if s := Of(f); s.Sentence != "Everything is protected" || s.State != fine || !s.VMs[0].Protected || s.VMs[0].Replicated {
		t.Errorf("%+v", s)
	}
	f.Host.OnMirror, f.Mirror.State = false, api.MirrorDegraded // it awaits a move
	if s := Of(f); s.Sentence != "Everything is protected" || s.OnlyCopy != "" || s.State != warning {
		t.Errorf("%+v", s)
	}
}

func TestNotProtectedOnAMirror(t *testing.T) {
	for want, edit := range map[string]func(m *api.Mirror){
		"db and web run without protection: the volume has one copy, on host a.": func(m *api.Mirror) {
			set(m, api.MirrorDegraded, api.DiskSole, api.DiskMissing)
		},
		"db and web aren't protected yet: the volume has one copy, on host b, until the resync to host a ends in about 5 minutes.": func(m *api.Mirror) {
			set(m, api.MirrorResyncing, api.DiskBehind, api.DiskSole)
			m.Leader, m.Resync = "b", &api.MirrorProgress{LeftSeconds: 300}
		},
		"which can't read disk root of VM db at byte 4096": func(m *api.Mirror) {
			set(m, api.MirrorResyncing, api.DiskSole, api.DiskBehind)
			m.Unreadable = []api.MirrorRange{{VM: "db", Disk: "root", DiskOffset: 4096}}
		},
		"the witness 192.0.2.7:7444 can't vote: refused":              func(m *api.Mirror) { m.Witness.OK, m.Witness.Fault = false, "refused" },
		"no witness, so the death of host a stops the volume until a": func(m *api.Mirror) { m.Witness = api.MirrorWitness{OK: true, Holder: "a"} },
		"Both disks of the mirror were used alone":                    func(m *api.Mirror) { set(m, api.MirrorConflict, api.DiskSole, api.DiskSole) },
	} {
		f := mirrored()
		edit(f.Mirror)
		s := Of(f)
		text, _ := json.Marshal(s)
		if !strings.Contains(s.Text(f.Now), want) || s.Grade == api.Fine {
			t.Errorf("%s %s\nwant %s", s.Grade, s.Text(f.Now), want)
		}
		if strings.Contains(string(text), `"protected":true`) || strings.Contains(string(text), `:"protected"`) {
			t.Errorf("%s: a VM is shown as protected: %s", want, text)
		}
		for _, v := range s.VMs {
			if !v.Replicated || v.Fix == "" || !slices.Contains(v.Can, "switchover") {
				t.Errorf("%s: %+v", want, v)
			}
		}
		if !f.Partner.VMs[1].Protected {
			t.Error("the partner's report was changed")
		}
		if f.VMs = nil; Of(f).Grade == api.Fine {
			t.Errorf("%s: without VMs all is well", want)
		}
	}
}

// TestMirrorWaits has no volume, so the VMs aren't known.
func TestMirrorWaits(t *testing.T) {
	for _, c := range []struct {
		waits  api.MirrorWait
		a, b   api.MirrorDiskState
		holder string
		want   string
		force  bool
	}{
		{api.WaitPartnerOrWitness, api.DiskPaired, api.DiskUnknown, "", "host b or the witness 192.0.2.7:7444", true},
		{api.WaitPartner, api.DiskPaired, api.DiskUnknown, "b", "host b, which holds the vote", true},
		{api.WaitPartner, api.DiskBehind, api.DiskUnknown, "b", "host b, which has the current data", false},
		{api.WaitDisk, api.DiskBehind, api.DiskMissing, "", "the disk of host b, which is missing or has failed", false},
		{api.WaitDisk, api.DiskMissing, api.DiskBehind, "", "the disk of host a, which is missing or has failed", false},
	} {
		f := mirrored()
		f.VMs, f.Unknown, f.Host.Volume = nil, "no volume: timeout", "no volume: timeout"
		set(f.Mirror, api.MirrorWaiting, c.a, c.b)
		f.Mirror.WaitsFor, f.Mirror.Witness.Holder = c.waits, c.holder
		if s := Of(f); s.Sentence != "The volume waits for "+c.want || s.State != failure || strings.Contains(s.More, "duet volume force b") != c.force {
			t.Errorf("%s: %s", s.State, s.Text(f.Now))
		}
	}
}

func TestMirrorWaitsForAStaleDisk(t *testing.T) {
	f := mirrored()
	f.VMs, f.Unknown, f.Host.Volume = nil, "no volume: timeout", "no volume: timeout"
	set(f.Mirror, api.MirrorWaiting, api.DiskBehind, api.DiskBehind)
	f.Mirror.WaitsFor, f.Mirror.Disks[1].Stale, f.Mirror.Disks[1].Fault = api.WaitDisk, true, "it is old"
	s := Of(f)
	if !strings.Contains(s.Sentence, "the disk of host b has gone back") || !strings.Contains(s.More, "duet volume force") || s.State != failure {
		t.Errorf("%s: %s", s.State, s.Text(f.Now))
	}
	if c := mirrorDisk(f.Mirror.Disks[1]); c.Reason != api.ReasonMirrorDiskStale || c.State != failure {
		t.Errorf("%+v", c)
	}
}

func TestOnlyCopy(t *testing.T) {
	const paired, sole, behind, unknown = api.DiskPaired, api.DiskSole, api.DiskBehind, api.DiskUnknown
	for states, want := range map[[2]api.MirrorDiskState]bool{
		{paired, paired}: false, {sole, behind}: true, {sole, unknown}: true, {paired, unknown}: true,
		{behind, sole}: false, {api.DiskMissing, sole}: false,
	} {
		f := mirrored()
		set(f.Mirror, api.MirrorDegraded, states[0], states[1])
		f.VMs = []api.VM{{Name: "web", Role: "standby", Owner: api.OwnerOther}} // this host is drained
		if got := Of(f).OnlyCopy; strings.Contains(got, "in use by web") != want {
			t.Errorf("%v: %q", states, got)
		}
		if f.Partner.VMs = nil; Of(f).OnlyCopy != "" {
			t.Errorf("%v: no VM runs, and the host must stay", states)
		}
	}
}

func TestMirrorChanges(t *testing.T) {
	at := time.Unix(2e9, 0)
	last := mirrored().Mirror
	for i, step := range []struct {
		edit func(m *api.Mirror)
		want []api.Reason
	}{
		{func(*api.Mirror) {}, nil},
		{func(m *api.Mirror) { m.Witness.OK = false }, []api.Reason{api.ReasonWitnessDown}},
		{func(m *api.Mirror) { m.Witness.OK = true }, []api.Reason{api.ReasonWitnessUp}},
		{func(m *api.Mirror) { m.Disks[0].Repaired++ }, []api.Reason{api.ReasonMirrorRepaired}},
		{func(m *api.Mirror) { m.Disks[0].Repaired++ }, []api.Reason{api.ReasonMirrorRepaired}},
		{
			func(m *api.Mirror) { set(m, api.MirrorDegraded, api.DiskSole, api.DiskMissing) },
			[]api.Reason{api.ReasonMirrorDegraded, api.ReasonMirrorDiskFailed},
		},
		{func(m *api.Mirror) { set(m, api.MirrorResyncing, api.DiskSole, api.DiskBehind) }, []api.Reason{api.ReasonMirrorResyncing}},
		{func(m *api.Mirror) { m.Resync = &api.MirrorProgress{LeftSeconds: 5} }, nil},
		{func(m *api.Mirror) { set(m, api.MirrorMirrored, api.DiskPaired, api.DiskPaired) }, []api.Reason{api.ReasonMirrored}},
		{func(m *api.Mirror) { m.Witness.Forgot = at }, []api.Reason{api.ReasonWitnessForgot}},
		{func(m *api.Mirror) { m.Disks[1].Stale = true }, []api.Reason{api.ReasonMirrorDiskStale}},
		{func(m *api.Mirror) { m.Disks[1].Stale = false }, nil},
		{func(m *api.Mirror) { m.Disks[1].Slow = true }, []api.Reason{api.ReasonMirrorDiskSlow}},
		{func(m *api.Mirror) { m.Disks[1].LatencySeconds = 0.5 }, nil},
		{func(m *api.Mirror) { m.Disks[1].Health = "it is hot" }, []api.Reason{api.ReasonMirrorDiskHealth}},
		{func(m *api.Mirror) { m.Disks[1].Health = "it is worn" }, []api.Reason{api.ReasonMirrorDiskHealth}},
		{func(m *api.Mirror) { m.Disks[1].ReplacementFault = "it failed" }, []api.Reason{api.ReasonReplacementFailed}},
		{func(m *api.Mirror) { m.ScrubOverdue = true }, []api.Reason{api.ReasonScrubOverdue}},
		{func(m *api.Mirror) { m.ScrubOverdue, m.LastScrub = false, &api.MirrorScrub{At: at} }, []api.Reason{api.ReasonScrubClean}},
		{
			func(m *api.Mirror) { m.LastScrub = &api.MirrorScrub{At: at, Mismatches: make([]api.MirrorRange, 1)} },
			[]api.Reason{api.ReasonScrubMismatch},
		},
	} {
		now := *last
		now.Disks = slices.Clone(now.Disks)
		step.edit(&now)
		var got []api.Reason
		for _, c := range MirrorChanges(last, &now) {
			got = append(got, c.Reason)
		}
		if last = &now; !slices.Equal(got, step.want) {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
}
