package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/bundle"
	"github.com/duet-ft/duet/hvd/api"
)

// course is a host that goes through the phases of an update, one at each look.
type course struct {
	name   string
	guests int
	states []api.Update // to come
	now    api.Update
	log    *[]string
}

func (s *course) Host(context.Context) (api.Host, error) { return api.Host{Name: s.name}, nil }

func (s *course) VMs(context.Context) ([]api.VM, error) {
	return slices.Repeat([]api.VM{{Live: true}}, s.guests), nil
}

func (s *course) Update(context.Context) (api.Update, error) {
	if len(s.states) > 0 {
		s.now, s.states = s.states[0], s.states[1:]
	}
	if s.now.Phase == "silent" {
		return api.Update{}, errors.New("no answer")
	}
	return s.now, nil
}

func (s *course) SendUpdate(_ context.Context, b io.Reader, size int64, _ bool) (api.Update, error) {
	n, err := io.Copy(io.Discard, b)
	if err != nil || n != size {
		return api.Update{}, errors.New("half a bundle")
	}
	*s.log = append(*s.log, s.name+" gets it")
	return s.now, nil
}

func (s *course) TryUpdate(context.Context) (api.Update, error) {
	*s.log = append(*s.log, s.name+" tries it")
	return s.now, nil
}

// bundleFile makes a bundle that nobody vouches for, and returns its ID as well.
func bundleFile(t *testing.T) (path, id string) {
	t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, 32))
	public, _ := key.Public().(ed25519.PublicKey)
	var b bytes.Buffer
	err := bundle.Write(&b, bundle.Manifest{Machine: "m", Version: "2.0", Number: 2, Floor: 1, Protocol: 1, MinProtocol: 1, Guests: "1.5"},
		[]bundle.Content{{Name: bundle.Boot, Data: []byte("b")}, {Name: bundle.Root, Data: []byte("r")}}, key, bundle.Certify(key, public, 1))
	if err != nil {
		t.Fatal(err)
	}
	m, err := bundle.Peek(bytes.NewReader(b.Bytes()))
	if err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(t.TempDir(), "duet.gaf")
	if err := os.WriteFile(path, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return path, m.ID()
}

// quickRollout returns a rollout that polls its hosts every millisecond.
func quickRollout(t *testing.T, path string, out io.Writer) *rollout {
	t.Helper()
	r, err := newRollout(path, false, out)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.file.Close() })
	r.every = time.Millisecond
	return r
}

func TestRollout(t *testing.T) {
	path, id := bundleFile(t)
	at := func(phase string) api.Update {
		return api.Update{Version: "1.0", Phase: phase, NextID: id, Next: "2.0"}
	}
	idle := api.Update{Version: "1.0", Phase: api.UpdateIdle}
	good := api.Update{Version: "2.0", Phase: api.UpdateIdle, Runs: id, Last: "Duet 2.0 is good"}
	waits := at(api.UpdateTrial)
	waits.Waits = "all is well, and must be so for 42 s more"
	again, aside, other := at(api.UpdateStaged), idle, at(api.UpdateTrial)
	again.Again, again.Tries, again.Failed = true, 1, true
	aside.Failed, aside.Last = true, "Duet 2.0 is set aside after 3 bad tries; the last: KVM: none"
	other.NextID = "another"
	for _, c := range []struct {
		name   string
		states []api.Update
		did    string
		want   string // of the error, or of the last line
	}{
		{
			"all of it",
			[]api.Update{idle, at(api.UpdateStaged), at(api.UpdateLeaving), at(api.UpdateRestarting), {Phase: "silent"}, waits, good},
			"a gets it, a tries it", "host a: runs Duet 2.0, and is as well as before",
		},
		{"it runs already", []api.Update{good}, "", "host a: runs Duet 2.0, and is as well as before"},
		{"interrupted while it was tried", []api.Update{waits, good}, "", "host a: runs Duet 2.0, and is as well as before"},
		{"interrupted before", []api.Update{at(api.UpdateStaged), waits, good}, "a tries it", "host a: runs Duet 2.0"},
		{"a bad try, then a good one", []api.Update{at(api.UpdateStaged), again, waits, good}, "a tries it", "host a: runs Duet 2.0"},
		{"set aside", []api.Update{at(api.UpdateStaged), again, waits, aside}, "a tries it", "host a runs on with Duet 1.0: Duet 2.0 is set aside after 3 bad tries"},
		{"busy", []api.Update{other}, "", "host a is busy with another update: tries Duet 2.0"},
		{"no key", []api.Update{{Trouble: "no root key"}}, "", "host a takes no updates: no root key"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out bytes.Buffer
			var did []string
			err := quickRollout(t, path, &out).run(t.Context(), &course{name: "a", states: c.states, log: &did})
			lines := strings.Split(strings.TrimSpace(out.String()), "\n")
			last := lines[len(lines)-1]
			if err != nil {
				last = err.Error()
			}
			if strings.Join(did, ", ") != c.did || !strings.HasPrefix(last, c.want) {
				t.Errorf("did %q, %v\n%s", did, err, out.String())
			}
		})
	}
}

func TestInOrder(t *testing.T) {
	a, b := &course{name: "a", guests: 2}, &course{name: "b", guests: 1}
	for _, hosts := range [][]updated{{a, b}, {b, a}} {
		got, err := inOrder(t.Context(), hosts[0], hosts[1])
		if err != nil || got[0] != updated(b) || got[1] != updated(a) {
			t.Errorf("%+v, %v", got, err)
		}
	}
}

// booting is a host that has just restarted into a trial: it has no volume yet, and hvd fails the
// first requests.
type booting struct {
	course
	failures int
}

func (s *booting) Host(ctx context.Context) (api.Host, error) {
	if s.failures > 0 {
		s.failures--
		return api.Host{}, errors.New("hvd isn't up")
	}
	return s.course.Host(ctx)
}

func (s *booting) VMs(context.Context) ([]api.VM, error) {
	return nil, errors.New("no volume: not logged in yet")
}

func TestInterruptedHostIsFirst(t *testing.T) {
	for _, u := range []api.Update{
		{Phase: api.UpdateLeaving}, {Phase: api.UpdateRestarting}, {Phase: api.UpdateTrial}, {Phase: api.UpdateStaged, Again: true},
	} {
		other := &course{now: api.Update{Phase: api.UpdateIdle}}
		for _, begun := range []updated{&course{guests: 1, now: u}, &booting{course: course{now: u}}} {
			for _, hosts := range [][]updated{{other, begun}, {begun, other}} {
				got, err := inOrder(t.Context(), hosts[0], hosts[1])
				if err != nil || got[0] != begun || got[1] != updated(other) {
					t.Errorf("%s: %+v, %v", u.Phase, got, err)
				}
			}
		}
	}
}

func TestResumeWaitsForDaemon(t *testing.T) {
	path, id := bundleFile(t)
	var out bytes.Buffer
	r := quickRollout(t, path, &out)
	trial, good := api.Update{Phase: api.UpdateTrial, NextID: id}, api.Update{Phase: api.UpdateIdle, Runs: id}
	host := &booting{course{name: "a", states: []api.Update{trial, trial, trial, good}}, 2}
	if err := r.run(t.Context(), host); err != nil || !strings.Contains(out.String(), "host a: runs Duet 2.0") {
		t.Errorf("%v\n%s", err, &out)
	}
	// Outside an update, a daemon that is down is an error at once.
	host.failures = 1
	if err := r.run(t.Context(), host); err == nil {
		t.Error("no error from an idle host without its daemon")
	}
}

func TestRolloutFromFirstRelease(t *testing.T) {
	path, _ := bundleFile(t)
	r, u := quickRollout(t, path, io.Discard), api.Update{Version: "0.1.0", Number: 1, Phase: api.UpdateIdle}
	if s, err := r.next(u, false); s != send || err != nil {
		t.Errorf("to release 2: step %d, %v", s, err)
	}
	r.number++
	if _, err := r.next(u, false); err == nil || !strings.Contains(err.Error(), "update it to 0.2.0 first") {
		t.Errorf("to release 3: %v", err)
	}
}
