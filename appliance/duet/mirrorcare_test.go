package main

import (
	"bufio"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

func (m *mirrored) AdoptMirror(_ context.Context, a api.MirrorAdoption) (api.Mirror, error) {
	_, err := m.take("adopt", a, api.ReasonWitnessHoldsData, a.Witness != nil && a.Witness.LUN != nil && !a.EraseWitness)
	if a.Volume == "half" {
		return api.Mirror{Disks: []api.MirrorDisk{{Host: "a"}, {Host: "b", State: api.DiskMissing}}}, err
	}
	return api.Mirror{Leader: "a"}, err
}

func (m *mirrored) GrowMirror(_ context.Context, g api.MirrorGrowth) (api.Mirror, error) {
	return m.take("grow", g, "", false)
}

func (m *mirrored) KeepCopy(_ context.Context, k api.MirrorKeep) (api.Mirror, error) {
	return m.take("keep", k, "", false)
}

func (m *mirrored) UseOlderCopy(_ context.Context, host string) (api.Mirror, error) {
	return m.take("older at", host, "", false)
}

func TestMirrorCare(t *testing.T) {
	ranges := []api.MirrorRange{{Bytes: 64 << 10, VM: "db", Disk: "root", DiskOffset: 8192, OlderCopy: "a"}, {Offset: 1 << 20, Bytes: 4096}}
	none := func(s *api.Status) { s.Mirror = nil }
	conflict := func(s *api.Status) {
		s.Mirror.State, s.Mirror.Disks = api.MirrorConflict, []api.MirrorDisk{{Host: "a", LastWrite: monday}, {Host: "b", LastWrite: monday.Add(time.Hour)}}
	}
	troubled := func(s *api.Status) {
		m := s.Mirror
		m.Disks = []api.MirrorDisk{{Host: "a", State: api.DiskBehind}, {Host: "b", State: api.DiskSole}}
		m.Bytes, m.MaxBytes, m.Unreadable, m.Disputed, m.LastScrub = 4<<30, 8<<30, ranges, ranges[1:], &api.MirrorScrub{Mismatches: ranges}
	}
	growing := func(s *api.Status) {
		s.Mirror.Bytes, s.Mirror.MaxBytes, s.Mirror.Growth = 4<<30, 8<<30, &api.MirrorProgress{Bytes: 4 << 30, LeftBytes: 2 << 30}
	}
	const facts = "gives up the data of host b (last write: 2026-01-05 04:04:05 UTC), and keeps that of host a (last write: 2026-01-05 03:04:05 UTC)"
	for _, c := range []struct {
		line, typed string
		state       func(*api.Status)
		asked, says string
	}{
		{line: "volume disks", says: "1024.0 GiB  a mirror\n<nil>"},
		{line: "volume disks --long", says: "\nb     /dev/sdd  8f14e45f  900.0 GiB  replaced  2026-01-05 03:04:05 UTC  it is worn out\n"},
		{line: "volume mirror a=sdb b=sdd --no-witness", says: "holds a mirror, which duet volume use mirror adopts with its data; --yes erases it"},
		{line: "volume mirror a=sdb b=sdb --no-witness --size 1G", asked: `create {"disks":[{"host":"a","device":"/dev/sdb"},{"host":"b","device":"/dev/sdb"}],"bytes":1073741824}`},
		{line: "volume mirror a=sdb b=sdb --no-witness --size 900", says: "write 900G"},
		{line: "volume use mirror", state: none, says: "give one of --address, --portal and --no-witness"},
		{line: "volume use mirror 8f14 --no-witness", state: none, says: "--id chooses"},
		{line: "volume use 192.0.2.5 --no-witness", says: "only for duet volume use mirror"},
		{line: "volume use mirror --id 8f14 --no-witness", state: none, asked: `adopt {"volume":"8f14"}`, says: "with its data; without a witness"},
		{line: "volume use mirror --id half --no-witness", state: none, asked: `adopt {"volume":"half"}`, says: "or run duet volume force b"},
		{line: "volume use mirror --portal 192.0.2.5", state: none, says: "XFS file system; --yes erases it"},
		{line: "volume replace b sdb", says: "is being copied to /dev/sdb already", state: func(s *api.Status) {
			s.Mirror.Disks = []api.MirrorDisk{{Host: "b", State: api.DiskPaired, Device: "/dev/sdc", Replacement: "/dev/sdb"}, {Host: "a"}}
		}},
		{line: "volume grow", asked: "grow {}", says: "the volume grows"},
		{line: "volume grow --size 2G", asked: `grow {"bytes":2147483648}`},
		{line: "volume grow --size 0", says: "is not a size"},
		{line: "volume", state: growing, says: "growth: 50 % of 4.0 GiB\n<nil>"},
		{line: "volume", state: troubled, says: "unreadable: 64 KiB at byte 8192 of disk root of VM db; host a has an older copy\n" +
			"unreadable: 4 KiB at byte 1048576 of the volume\n" +
			"differs: 64 KiB at byte 8192 of disk root of VM db\ndiffers: 4 KiB at byte 1048576 of the volume\n" +
			"holds up the resync: 4 KiB at byte 1048576 of the volume\n"},
		{line: "volume keep b", state: troubled, says: "and 1 more that duet volume lists. The copy of host a is lost; --yes erases it"},
		{line: "volume keep a", state: troubled, typed: "n\n", says: "The disk of host a is behind, so it may lack the latest writes"},
		{line: "volume keep A --yes", state: troubled, asked: `keep {"host":"A"}`, says: "it was behind"},
		{line: "volume replace b sdb", state: troubled, typed: "n\n", says: "This keeps the copy of host a. Continue? [y/N]"},
		{line: "volume replace b sdb", state: conflict, typed: "n\n", says: facts + ". Continue? [y/N]"},
		{line: "volume replace b sdb", state: conflict, asked: `replace at b {"host":"b","device":"/dev/sdb"}`},
		{line: "volume replace b sdd", state: conflict, says: facts + "; --yes erases it"},
		{line: "volume scrub --use-older-copy", says: "no other disk has a copy"},
		{line: "volume scrub --use-older-copy", state: troubled, says: "may lack the latest writes; --yes uses it"},
		{line: "volume scrub --use-older-copy", state: troubled, typed: "y\n", asked: `older at "b"`},
		{line: "volume scrub --use-older-copy --zero-unreadable", says: "give only one"},
		{line: "volume scrub --zero-unreadable", state: troubled, says: "--use-older-copy could save"},
		{line: "volume force b --partial", asked: `force {"off":"b","partial":true}`},
		{line: "disk export db root - --copy=", says: "needs the name of a host"},
	} {
		(&mirrored{change: c.state}).expect(t, c.line, c.typed, c.asked, c.says)
	}
}

// atTerminal returns what a command prints when both of its outputs are a terminal.
func atTerminal(t *testing.T, input string, args ...string) string {
	t.Helper()
	screen, terminal := openTerminal(t)
	if err := run(t.Context(), args, strings.NewReader(input), terminal, terminal); err != nil {
		t.Fatal(err)
	}
	must(terminal.WriteString("\x00"))
	return must(bufio.NewReader(screen).ReadString(0))
}

func TestDisksAtATerminal(t *testing.T) {
	out := atTerminal(t, "", append(serveSettings(t, &mirrored{}), "volume", "disks")...)
	if !strings.Contains(out, "it is worn out") {
		t.Error(out)
	}
}

func TestMirrorSizeAtATerminal(t *testing.T) {
	for want, growth := range map[string]*api.MirrorProgress{
		"size: 4.0 GiB; duet volume grow makes it 8.0 GiB": nil,
		"size: 4.0 GiB": {Bytes: 4 << 30},
	} {
		m := &mirrored{change: func(s *api.Status) { s.Mirror.Bytes, s.Mirror.MaxBytes, s.Mirror.Growth = 4<<30, 8<<30, growth }}
		out := atTerminal(t, "", append(serveSettings(t, m), "volume")...)
		if !strings.Contains(strings.ReplaceAll(out, "\r", ""), want+"\n") {
			t.Errorf("no %q in %q", want, out)
		}
	}
}
