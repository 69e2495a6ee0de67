package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// mirrored is a pair with disks of its own. The one unit at its portal holds data.
type mirrored struct {
	configured
	external bool              // its volume is on a target
	change   func(*api.Status) // may be nil
}

func (m *mirrored) ListLocalDisks(context.Context) ([]api.LocalDisk, error) {
	return []api.LocalDisk{
		{Host: "a", Device: "/dev/sda", Serial: "S0", Bytes: 8 << 30, Boot: true, Holds: "a GPT partition table"},
		{Host: "a", Device: "/dev/sdb", Serial: "Z1x", Bytes: 1 << 40},
		{Host: "b", Device: "/dev/sdb", Serial: "twin", Bytes: 1 << 40},
		{Host: "b", Device: "/dev/sdc", Serial: "twin", Model: "Old\x1b[2J", Bytes: 1 << 40, Holds: "an ext4 file system"},
		{Host: "b", Device: "/dev/sdd", Bytes: 1 << 40, Holds: "a mirror", Health: "it is worn out", Mirror: &api.MirrorLabel{
			Volume: "8f14e45fceea167a5a36dedd4bea2543", Bytes: 900 << 30, State: api.DiskPaired, Replaced: true, LastWrite: monday,
		}},
	}, nil
}

var monday = time.Date(2026, 1, 5, 3, 4, 5, 0, time.UTC)

func (m *mirrored) Status(context.Context) api.Status {
	s := api.Status{
		Grade: api.Fine, Sentence: "Everything is protected", Outdated: lossyPlan.Outdated,
		Mirror: &api.Mirror{
			State: api.MirrorResyncing, Leader: "b", Disks: []api.MirrorDisk{{Host: "a", Device: "/dev/sdb"}},
			Resync: &api.MirrorProgress{Bytes: 4 << 30, LeftBytes: 1 << 30, LeftSeconds: 300},
		},
		Host: api.Host{Name: "a", Peer: "b", Volume: "ok", OnMirror: !m.external},
		Components: []api.Component{
			{Kind: api.ComponentClock, State: api.StateOK, Text: "The clock is right"},
			{Kind: api.ComponentMirror, State: api.StateWarning, Text: "The resync has 5 minutes left", Fix: "Wait", Reason: api.ReasonMirrorUnreadable},
			{Kind: api.ComponentWitness, State: api.StateOK, Text: "The witness answers"},
			{Kind: api.ComponentSpace, Host: "a", State: api.StateOK, Text: "/perm has room"},
		},
	}
	if m.change != nil {
		m.change(&s)
	}
	return s
}

func (m *mirrored) take(what string, request any, refusal api.Reason, refused bool) (api.Mirror, error) {
	if refused {
		return api.Mirror{}, api.Refusef(http.StatusConflict, refusal, "the LUN holds an XFS file system")
	}
	m.note(what, must(json.Marshal(request)))
	return api.Mirror{State: api.MirrorResyncing, Witness: api.MirrorWitness{Holder: "a"}}, nil
}

func (m *mirrored) CreateMirror(_ context.Context, s api.MirrorSetup) (api.Mirror, error) {
	return m.take("create", s, api.ReasonWitnessHoldsData, s.Witness != nil && s.Witness.LUN != nil && !s.EraseWitness)
}

func (m *mirrored) SetWitness(_ context.Context, w api.MirrorWitnessChange) (api.Mirror, error) {
	return m.take("witness", w, api.ReasonWitnessHoldsData, w.Witness != nil && w.Witness.LUN != nil && !w.Erase)
}

func (m *mirrored) ReplaceMirrorDisk(_ context.Context, host string, d api.MirrorChoice) (api.Mirror, error) {
	return m.take("replace at "+host, d, "", false)
}

func (m *mirrored) ForceMirror(_ context.Context, f api.MirrorForce) (api.Mirror, error) {
	forced, err := m.take("force", f, "", false)
	forced.Forced = &lossyPlan
	return forced, err
}

var lossyPlan = api.ForcePlan{
	Text:     "It is a week old, and db reboots.",
	Accepted: api.Accepted{Outdated: &api.Outdated{Text: "The volume has gone back"}, Restarts: []string{"db"}},
}

func (m *mirrored) PlanForce(context.Context, api.MirrorForce) (api.ForcePlan, error) {
	return lossyPlan, nil
}

func (m *mirrored) AcceptVolume(context.Context) (api.Accepted, error) {
	_, err := m.take("accept", nil, "", false)
	return lossyPlan.Accepted, err
}

func (m *mirrored) ScrubMirror(context.Context) (api.Mirror, error) {
	return m.take("scrub", nil, "", false)
}

func (m *mirrored) ZeroUnreadable(_ context.Context, host string) (api.Mirror, error) {
	return m.take("zero at", host, "", false)
}

func (m *mirrored) MoveVolume(_ context.Context, v api.VolumeMove) (api.Job, error) {
	_, err := m.take("move", v, api.ReasonHoldsData, v.To != nil && !v.Erase)
	return api.Job{Kind: api.JobMove, State: api.JobDone, Text: "1 TiB copied"}, err
}

func TestMirrorCommands(t *testing.T) {
	const (
		blank = `create {"disks":[{"host":"a","device":"/dev/sdb"},{"host":"b","device":"/dev/sdb"}]`
		used  = `create {"disks":[{"host":"a","device":"/dev/sdb"},{"host":"b","device":"/dev/sdc","erase":true}]}`
		lun   = `{"portal":"192.0.2.5","target":"iqn.t","lun":1}`
	)
	for _, c := range []struct {
		line, typed string // typed: at a terminal
		external    bool
		asked, says string
	}{
		{line: "volume disks", says: "a     /dev/sda  -"},
		{line: "volume disks", says: "this pair's mirror\nb "},
		{line: "volume disks --json", says: `"holds": "an ext4 file system"`},
		{line: "volume", says: "warning  The resync has 5 minutes left.\n         Fix: Wait\nok       The witness answers.\nleader: host b\nresync: 75 % of 4.0 GiB, 5 min left\n<nil>"},
		{line: "volume show --json", says: `"state": "resyncing"`},
		{line: "volume mirorr", says: "but duet volume mirror"},
		{line: "volume mirror A=z1X b=sdb --address 192.0.2.7", asked: blank + `,"witness":{"address":"192.0.2.7","code":"piped"}}`, says: "the pair's volume now"},
		{line: "volume mirror a=sdb b=/dev/sdb --no-witness", external: true, asked: blank + "}", says: "moves the volume there; without a witness"},
		{line: "volume mirror a=sdb b=sdb --no-witness --json", asked: blank + "}", says: `"holder": "a"`},
		{line: "volume mirror a=sdb b=sdb", says: "give one of --address, --portal and --no-witness"},
		{line: "volume mirror a=sdb b=sdb --no-witness --address 192.0.2.7", says: "give one of"},
		{line: "volume mirror sdb sdb --no-witness", says: "lacks its host"},
		{line: "volume mirror a=sdb c=sdb --no-witness", says: `no disk "sdb" in host "c"`},
		{line: "volume mirror a= b=sdb --no-witness", says: `no disk "" in host "a"`},
		{line: "volume mirror a=sdb b=twin --no-witness", says: "has 2 disks with the serial number"},
		{line: "volume mirror a=sda b=sdb --no-witness --yes", says: "boot disk of host a"},
		{line: "volume mirror a=sdb b=sdc --no-witness", says: "holds an ext4 file system; --yes erases it"},
		{line: "volume mirror a=sdb b=sdc --no-witness", typed: "n\n", says: "nothing is changed"},
		{line: "volume mirror a=sdb b=sdc --no-witness", typed: "y\n", asked: used, says: "holds an ext4 file system. Erase it? [y/N]"},
		{line: "volume mirror a=sdb b=sdc --no-witness --yes", asked: used},
		{line: "volume mirror a=sdb b=sdb --portal 192.0.2.5", says: "XFS file system; --yes erases it"},
		{line: "volume mirror a=sdb b=sdb --portal 192.0.2.5", typed: "y\n", asked: blank + `,"witness":{"lun":` + lun + `},"erase_witness":true}`},
		{line: "volume witness --address 192.0.2.7 --code given", asked: `witness {"witness":{"address":"192.0.2.7","code":"given"}}`},
		{line: "volume witness --portal 192.0.2.5 --user u --yes", asked: `witness {"witness":{"lun":` + lun[:len(lun)-1] + `,"user":"u","secret":"piped"}},"erase":true}`},
		{line: "volume witness --remove", asked: "witness {}", says: "without a witness"},
		{line: "volume witness", says: "give one of --address, --portal and --remove"},
		{line: "volume replace b sdb", asked: `replace at b {"host":"b","device":"/dev/sdb"}`, says: "host b uses /dev/sdb now"},
		{line: "volume replace b sdc", says: "--yes erases it"},
		{line: "volume force b", typed: "\n", says: "Make sure that host b is powered off. Writes that only that host has are lost."},
		{line: "volume force B", typed: "y\n", asked: `force {"off":"b"}`},
		{line: "volume force b", typed: "n\n", says: "It is a week old, and db reboots. Continue? [y/N]"},
		{line: "volume force b", asked: `force {"off":"b"}`, says: "host b now\nIt is a week old"},
		{line: "volume accept", typed: "n\n", says: "The volume has gone back. If the newer data still exists"},
		{line: "volume accept", typed: "y\n", asked: "accept null", says: "Restarting: db"},
		{line: "volume scrub", asked: "scrub null", says: "has started"},
		{line: "volume scrub --zero-unreadable", says: "That data is lost; --yes erases it"},
		{line: "volume scrub --zero-unreadable --yes", asked: `zero at "b"`},
		{line: "volume move mirror", asked: "move {}", says: "move done: 1 TiB copied"},
		{line: "volume move 192.0.2.5", says: "--yes erases it"},
		{line: "volume move mirror --no-wait", external: true, asked: "move {}"},
		{line: "volume move 192.0.2.5", typed: "y\n", external: true, asked: `move {"to":` + lun + `,"erase":true}`},
	} {
		(&mirrored{external: c.external}).expect(t, c.line, c.typed, c.asked, c.says)
	}
}

// expect runs a command line, and checks the requests and a part of the output or error.
func (m *mirrored) expect(t *testing.T, line, typed, wantAsked, wantSays string) {
	t.Helper()
	var in io.Reader = strings.NewReader("piped\n")
	if typed != "" {
		keyboard, terminal := openTerminal(t)
		must(io.WriteString(keyboard, typed))
		in = terminal
	}
	var out strings.Builder
	err := run(t.Context(), append(strings.Fields(line), serveSettings(t, m)...), in, &out, &out)
	asked, says := strings.Join(m.asked, "; "), out.String()+fmt.Sprint(err)
	if asked != wantAsked || !strings.Contains(says, wantSays) || asked != "" && err != nil || strings.Contains(out.String(), "\x1b[2J") {
		t.Errorf("duet %s\nasks %s\nwant %s\nsays %s\nwant %s", line, asked, wantAsked, says, wantSays)
	}
}

func TestStatusShowsMirror(t *testing.T) {
	var out strings.Builder
	s := new(mirrored).Status(t.Context())
	const want = "\nok  The witness answers.\n\nwarning  The resync has 5 minutes left.\n         Fix: Wait\n"
	if err := errors.Join(printMirror(&out, s), printProblems(&out, s)); err != nil || out.String() != want {
		t.Errorf("%v, %q, want %q", err, &out, want)
	}
}

func TestReplicatedIsNotProtected(t *testing.T) {
	v := api.VM{Name: "db", Role: "secondary", Replicated: true}
	if got := protection(v); !strings.HasPrefix(got, "no") {
		t.Errorf("the secondary's host says %q", got)
	}
	h := &host{describe: func(s *api.Status) {
		s.VMs[0] = api.VMStatus{VM: v, Is: api.IsCopying, Line: "waits for the resync"}
	}}
	var out strings.Builder
	err := run(t.Context(), append(serve(t, h).flags(), "vm", "protect", "db"), nil, &out, io.Discard)
	if want := "VM db has a secondary, but waits for the resync\n"; err != nil || out.String() != want {
		t.Errorf("%v, %q, want %q", err, &out, want)
	}
}
