package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

func TestProtectedWhileADiskIsReplaced(t *testing.T) {
	f := mirrored()
	m := f.Mirror
	m.State, m.Disks[1].Replacement, m.Resync = api.MirrorResyncing, "/dev/sdd", &api.MirrorProgress{LeftSeconds: 300}
	s := Of(f)
	if s.Sentence != "Everything is protected" || !s.VMs[0].Protected || s.OnlyCopy != "" || s.Grade != api.Missing ||
		s.More != "The disk /dev/sdc of host b must stay in until its copy to /dev/sdd ends in about 5 minutes" {
		t.Errorf("%s: %s", s.Grade, s.Text(f.Now))
	}
	m.Witness.OK = false
	if s := Of(f); s.VMs[0].Protected || !strings.Contains(s.Text(f.Now), "can't vote") {
		t.Errorf("without the witness: %s", s.Text(f.Now))
	}
	m.Witness.OK = true
	for _, edit := range []func(){
		func() { m.Disks[1].Fault = "it has failed" },
		func() { m.Disks[0].State, m.Disks[1].State, m.Disks[1].Fault = api.DiskSole, api.DiskBehind, "" },
	} {
		edit()
		if s := Of(f); s.VMs[0].Protected || !strings.Contains(s.Text(f.Now), "one copy") {
			t.Errorf("without the old disk: %s", s.Text(f.Now))
		}
	}
}

func TestMismatchIsSettledBeforeALossIsAccepted(t *testing.T) {
	f := mirrored()
	f.Outdated, f.Mirror.LastScrub = &api.Outdated{Text: "It differs"}, &api.MirrorScrub{Mismatches: []api.MirrorRange{{}}}
	if text := Of(f).Text(f.Now); strings.Contains(text, "volume accept") || !strings.Contains(text, "volume keep") {
		t.Error(text)
	}
}

func TestSlowDiskIsNotGreen(t *testing.T) {
	f := mirrored()
	f.Mirror.Disks[1].Slow = true
	if s := Of(f); s.Grade != api.Missing || !s.VMs[0].Protected || !strings.Contains(s.More, "of host b is much slower") {
		t.Errorf("%s: %s", s.Grade, s.Text(f.Now))
	}
}

// TestMirrorAdvice also checks that a backup is named only if no disk can have the data.
func TestMirrorAdvice(t *testing.T) {
	type edit func(m *api.Mirror)
	at, place := time.Date(2026, 3, 4, 5, 6, 0, 0, time.UTC), []api.MirrorRange{{VM: "db", Disk: "root"}}
	unreadable := func(b api.MirrorDiskState, older string) edit {
		return func(m *api.Mirror) {
			set(m, api.MirrorResyncing, api.DiskSole, b)
			m.Unreadable = []api.MirrorRange{{Offset: 512}, {OlderCopy: older}}
		}
	}
	waiting := func(what api.MirrorWait, a, b api.MirrorDiskState, partial int) edit {
		return func(m *api.Mirror) {
			set(m, api.MirrorWaiting, a, b)
			m.WaitsFor, m.Disks[0].Partial, m.Disks[1].Partial = what, partial == 0, partial == 1
		}
	}
	for _, c := range []struct {
		edit   edit
		reason api.Reason
		want   string
	}{
		{func(m *api.Mirror) { m.LastScrub = &api.MirrorScrub{Unreadable: []api.MirrorRange{{OlderCopy: "b"}}} }, api.ReasonMirrorUnreadable, "--use-older-copy"},
		{func(m *api.Mirror) { m.Disks[1].Slow, m.Disks[1].Repaired = true, 1 }, api.ReasonMirrorDiskSlow, "duet volume replace b"},
		{func(m *api.Mirror) { m.Disks[1].Slow, m.Disks[1].Health = true, "it is worn" }, api.ReasonMirrorDiskHealth, "host b reports a problem: it is worn"},
		{func(m *api.Mirror) { m.Disks[1].Fault, m.Disks[1].Replacement = "it failed", "/dev/sdd" }, api.ReasonMirrorDiskFailed, "/dev/sdd takes its place"},
		{func(m *api.Mirror) { m.Disks[0].ReplacementFault = "it failed" }, api.ReasonReplacementFailed, "duet volume replace a"},
		{func(m *api.Mirror) { m.ScrubOverdue = true }, api.ReasonScrubOverdue, "duet volume scrub"},
		{func(m *api.Mirror) { m.ScrubOverdue, m.Scrub = true, &api.MirrorProgress{} }, api.ReasonScrubOverdue, "the one that runs"},
		{func(m *api.Mirror) { m.State, m.Disputed = api.MirrorResyncing, place }, api.ReasonMirrorDisputed, "duet volume keep HOST"},
		{func(m *api.Mirror) { m.LastScrub = &api.MirrorScrub{Mismatches: place} }, api.ReasonScrubMismatch, "--copy HOST. Then keep the right one"},
		{func(m *api.Mirror) { m.LastScrub = &api.MirrorScrub{Mismatches: place, Kept: "b"} }, api.ReasonScrubMismatch, "have the copy of host b"},
		{func(m *api.Mirror) { m.LastScrub = &api.MirrorScrub{Kept: "b"} }, "", "now have the copy of host b"},
		{func(m *api.Mirror) { m.LastScrub = &api.MirrorScrub{Unreadable: place} }, api.ReasonMirrorUnreadable, "from a backup"},
		{
			func(m *api.Mirror) { m.State, m.Disks[0].LastWrite = api.MirrorConflict, at }, api.ReasonMirrorConflict,
			"host a was at 2026-03-04 05:06 UTC. The last write on host b isn't known. Read both copies first",
		},
		{unreadable(api.DiskBehind, "b"), api.ReasonMirrorUnreadable, "duet volume scrub --use-older-copy"},
		{unreadable(api.DiskUnknown, ""), api.ReasonMirrorUnreadable, "Bring back host b first"},
		{unreadable(api.DiskMissing, ""), api.ReasonMirrorUnreadable, "Bring back the disk of host b first"},
		{unreadable(api.DiskBehind, ""), api.ReasonMirrorUnreadable, "Restore that data from a backup"},
		{waiting(api.WaitPartner, api.DiskBehind, api.DiskUnknown, 0), api.ReasonMirrorWaiting, "duet volume force b --partial"},
		{waiting(api.WaitDisk, api.DiskMissing, api.DiskBehind, 1), api.ReasonMirrorWaiting, "duet volume force a --partial"},
		{waiting(api.WaitDisk, api.DiskMissing, api.DiskBehind, -1), api.ReasonMirrorWaiting, "use the other one"},
		{waiting(api.WaitDisk, api.DiskMissing, api.DiskUnknown, -1), api.ReasonMirrorWaiting, "bring back host b"},
		{waiting(api.WaitDisk, api.DiskMissing, api.DiskMissing, -1), api.ReasonMirrorWaiting, "lists a replaced one, or else restore backups"},
		{func(m *api.Mirror) {}, api.ReasonVolumeFull, "with larger ones"},
		{func(m *api.Mirror) { m.MaxBytes = 200 << 30 }, api.ReasonVolumeFull, "to 200.0 GiB: duet volume grow"},
		{func(m *api.Mirror) { m.Growth = &api.MirrorProgress{LeftSeconds: 5} }, api.ReasonVolumeFull, "more space in less than a minute"},
		{func(m *api.Mirror) { m.Growth = &api.MirrorProgress{} }, "", "mirrored on both hosts, and gets more space"},
	} {
		f := mirrored()
		f.Probes.VolumeBytes, f.Probes.FreeBytes = 100<<30, 1<<30
		c.edit(f.Mirror)
		all := Of(f).Components
		if !slices.ContainsFunc(all, func(got api.Component) bool {
			return got.Reason == c.reason && (got.State == fine) == (c.reason == "") && strings.Contains(got.Text+". "+got.Fix, c.want) &&
				strings.Contains(got.Fix, "backup") == strings.Contains(c.want, "backup")
		}) {
			t.Errorf("no %q with %q in %+v", c.reason, c.want, mirrorComponents(f.Mirror))
		}
	}
}
