package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/bundle"
	"github.com/duet-ft/duet/appliance/esp"
	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/proxy/proxytest"
)

const guid = "60c24cc1-f3f9-427a-8199-5eed12340001"

var rootKey = ed25519.NewKeyFromSeed(make([]byte, 32))

// memory is a partition. It keeps its writes, in pieces as a disk makes them.
type memory struct {
	b      []byte
	writes *[]write
	broken bool // what is written doesn't stay
}

type write struct {
	m    *memory
	at   int64
	data []byte
}

func (m *memory) ReadAt(p []byte, at int64) (int, error) { return bytes.NewReader(m.b).ReadAt(p, at) }

func (m *memory) WriteAt(p []byte, at int64) (int, error) {
	for done := 0; done < len(p); done += 4096 {
		piece := p[done:min(done+4096, len(p))]
		*m.writes = append(*m.writes, write{m, at + int64(done), bytes.Clone(m.b[at+int64(done):][:len(piece)])})
		if !m.broken {
			copy(m.b[at+int64(done):], piece)
		}
	}
	return len(p), nil
}

func (m *memory) Sync() error { return nil }

// parts are what a release puts onto a disk: a root of that text, and a boot partition with a kernel of it.
func parts(t testing.TB, text string) []bundle.Content {
	t.Helper()
	boot, _, err := esp.Format([]byte("loader"), esp.Release{
		Kernel: []byte(strings.Repeat(text, 3000)), Options: "root=PARTUUID=60c24cc1-f3f9-427a-8199-000000000001/PARTNROFF=1 ro",
	})
	if err != nil {
		t.Fatal(err)
	}
	// Byte by byte, the race detector would take seconds for the empty part of the partition.
	for zeros := make([]byte, 64<<10); bytes.HasSuffix(boot, zeros); {
		boot = boot[:len(boot)-len(zeros)]
	}
	return []bundle.Content{{Name: bundle.Boot, Data: bytes.TrimRight(boot, "\x00")}, {Name: bundle.Root, Data: []byte(strings.Repeat(text, 5000))}}
}

func makeBundle(t testing.TB, m bundle.Manifest, text string) []byte {
	t.Helper()
	m.Version, m.Number, m.Protocol = text, max(m.Number, 1), 3
	m.Floor, m.MinProtocol, m.Guests = 1, max(m.MinProtocol, 1), cmp.Or(m.Guests, "1.5")
	if m.Machine == "" {
		m.Machine = release.Machine
	}
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32))
	public, _ := key.Public().(ed25519.PublicKey)
	var b bytes.Buffer
	if err := bundle.Write(&b, m, parts(t, text), key, bundle.Certify(rootKey, public, release.KeyFloor)); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// fake is the host that the program finds: its daemon, its loader, and what it was asked for.
type fake struct {
	host   api.Host
	vms    []api.VM
	down   bool
	told   string // the loader
	drains int
	mute   bool // the list of VMs doesn't come
	boots  int

	status api.Status
	stays  error // the answer to LeaveMirror
	left   int

	policy map[string]api.Admission // by action; what isn't in it is allowed
	asked  func(action string)      // is called before the answer

	unheard bool // the daemon does what it is told, but its answer is lost
}

func (f *fake) Host(context.Context) (api.Host, error) {
	if f.down {
		return api.Host{}, errors.New("no answer")
	}
	return f.host, nil
}

func (f *fake) VMs(context.Context) ([]api.VM, error) {
	if f.mute {
		return nil, context.DeadlineExceeded
	}
	return f.vms, nil
}

func (f *fake) Drain(context.Context) (api.Host, error) {
	f.drains++
	f.host.Drained, f.vms = true, nil
	if f.unheard {
		return api.Host{}, context.DeadlineExceeded
	}
	return f.host, nil
}

func (f *fake) Undrain(context.Context) (api.Host, error) {
	f.host.Drained = false
	return f.host, nil
}
func (f *fake) once(entry string) error { f.told = entry; return nil }
func (f *fake) forgot() bool            { return false }
func (f *fake) clear() error            { return nil }

// newProgram is a host that runs the release "old" from slot a.
func newProgram(t testing.TB) (*program, *fake, *[]write) {
	t.Helper()
	var writes []write
	b := parts(t, "old")
	boot := &memory{b: append(b[0].Data, make([]byte, esp.Size-len(b[0].Data))...), writes: &writes}
	public, _ := rootKey.Public().(ed25519.PublicKey)
	f := &fake{host: api.Host{Guests: "1.5", KVM: "ok", Volume: "ok", Name: "b", Peer: "a", Session: "ok", PeerProtocol: 3}}
	now := time.Duration(0)
	p := &program{
		dir: t.TempDir(), daemon: f, loader: f, root: public, say: func(line string) { t.Log(line) },
		slots: &slots{
			boot: boot, disk: guid, rootSize: 1 << 20, root: &memory{b: make([]byte, 1<<20), writes: &writes},
		},
		restart: func() error { f.boots++; return nil },
		uptime:  func() time.Duration { now += trial.Grace; return now },
	}
	f.policy, f.asked = map[string]api.Admission{}, func(action string) {
		if !p.mu.TryLock() {
			t.Fatalf("the updater is locked while the daemon decides on %s", action)
		}
		p.mu.Unlock()
	}
	if err := p.begin(); err != nil {
		t.Fatal(err)
	}
	p.tick(t.Context())
	return p, f, &writes
}

func ask(t testing.TB, p *program, method, path string, body []byte) (string, int) {
	t.Helper()
	w := httptest.NewRecorder()
	p.handler().ServeHTTP(w, httptest.NewRequest(method, path, bytes.NewReader(body)))
	return w.Body.String(), w.Code
}

// TestRefused offers what a host must not take, and wants to hear why in one line.
func TestRefused(t *testing.T) {
	p, f, _ := newProgram(t)
	good := makeBundle(t, bundle.Manifest{}, "new")
	changed := bytes.Clone(good)
	changed[len(changed)-1000] ^= 1
	for _, c := range []struct {
		name, want string
		body       []byte
	}{
		{"another machine", `wrong machine type: it is for \"toaster\"`, makeBundle(t, bundle.Manifest{Machine: "toaster"}, "new")},
		{"a changed byte", "changed: ", changed},
		{"half of it", "truncated: ", good[:len(good)/2]},
		{"a protocol that the partner lacks", "it speaks to peers from version 4 of the link's protocol on, and the peer has 2", func() []byte {
			f.host.PeerProtocol = 2
			p.tick(t.Context())
			b := makeBundle(t, bundle.Manifest{MinProtocol: 3}, "new")
			return b
		}()},
	} {
		got, code := ask(t, p, http.MethodPut, "/v1/update", c.body)
		if c.name == "a protocol that the partner lacks" {
			c.want = strings.Replace(c.want, "4", "3", 1)
		}
		if code != http.StatusConflict || !strings.Contains(got, c.want) || !strings.Contains(got, `"reason":"update-refused"`) || strings.Count(got, "\n") != 1 {
			t.Errorf("%s: %d %s", c.name, code, got)
		}
		if text, err := boots(p.slots, ""); text != "old" || err != nil {
			t.Errorf("%s: then %q boots, %v", c.name, text, err)
		}
	}
	p.slots.rootSize = 1000
	if got, _ := ask(t, p, http.MethodPut, "/v1/update", good); !strings.Contains(got, "too big: its root has 15000 bytes, and this disk has room for 1000") {
		t.Error(got)
	}
	p.slots.rootSize = 1 << 20
	p.slots.root.(*memory).broken = true
	f.host.PeerProtocol = 3
	p.tick(t.Context())
	if got, _ := ask(t, p, http.MethodPut, "/v1/update", good); !strings.Contains(got, "the host's disk is failing") {
		t.Error(got)
	}
	if got, _ := ask(t, p, http.MethodPost, "/v1/update/try", nil); !strings.Contains(got, "there is no bundle to try") || !strings.Contains(got, `"reason":"nothing-to-try"`) {
		t.Error(got)
	}
	p.trouble = "it has no root key"
	if got, _ := ask(t, p, http.MethodPut, "/v1/update", good); !strings.Contains(got, "this host takes no updates: it has no root key") || !strings.Contains(got, `"reason":"no-updates"`) {
		t.Error(got)
	}
}

// boots is what the loader makes of the host's disk: the release whose kernel and root it starts.
func boots(s *slots, once string) (string, error) {
	part, err := esp.Open(s.boot)
	if err != nil {
		return "", err
	}
	slot, err := part.Default()
	if err != nil {
		return "", err
	}
	if once == slot.Other().Entry() {
		if _, err := part.Release(slot.Other()); err == nil {
			slot = slot.Other()
		}
	}
	r, err := part.Release(slot)
	if err != nil {
		return "", err
	}
	text := string(r.Kernel[:3])
	root := []byte(strings.Repeat("old", 5000)) // of slot a, which nothing here writes to
	if slot == esp.B {
		if _, err := s.root.ReadAt(root, 0); err != nil {
			return "", err
		}
	}
	if string(r.Kernel) != strings.Repeat(text, 3000) || string(root) != strings.Repeat(text, 5000) {
		return "", errors.New("kernel and root of " + slot.String() + " are damaged, or of two releases")
	}
	return text, nil
}

// TestPowerCut records what an update writes, from the first byte to the release being the default, and then has the power fail
// before each write, with some of the last ones that weren't synced yet lost: the old release must boot, or the new one, whole.
func TestPowerCut(t *testing.T) {
	p, f, writes := newProgram(t)
	*writes = nil
	if got, code := ask(t, p, http.MethodPut, "/v1/update", makeBundle(t, bundle.Manifest{}, "new")); code != http.StatusOK {
		t.Fatal(got)
	}
	if got, code := ask(t, p, http.MethodPost, "/v1/update/try", nil); code != http.StatusOK {
		t.Fatal(got)
	}
	p.tick(t.Context())
	if f.told != "duet-b.conf" || f.boots != 1 {
		t.Fatalf("the loader was told %q, %d restarts", f.told, f.boots)
	}
	p.slots.running = esp.B
	if err := p.begin(); err != nil {
		t.Fatal(err)
	}
	for range 70 {
		p.tick(t.Context())
	}
	if p.m.Phase != trial.Idle || p.m.Runs.Version != "new" {
		t.Fatalf("%+v, waits for %s", p.m.State, p.m.Waits())
	}
	if text, err := boots(p.slots, ""); text != "new" || err != nil {
		t.Fatalf("%q, %v", text, err)
	}
	// Back in time, write by write.
	news := 0
	for i := len(*writes) - 1; i >= 0; i-- {
		w := (*writes)[i]
		whole := bytes.Clone(w.m.b[w.at:][:len(w.data)])
		sector := min(len(w.data), 512*(1+rand.IntN(8)))
		copy(w.m.b[w.at+int64(sector):], w.data[sector:]) // a part of it had arrived
		for _, once := range []string{"", f.told} {
			text, err := boots(p.slots, once)
			if err != nil || text != "old" && text != "new" {
				t.Fatalf("cut in write %d of %d, told %q: %q, %v", i, len(*writes), once, text, err)
			}
			if text == "new" {
				news++
			}
		}
		copy(w.m.b[w.at:], whole)
		copy(w.m.b[w.at:], w.data)
	}
	t.Logf("%d writes, the new release booted in %d of %d cuts", len(*writes), news, 2*len(*writes))
	if text, err := boots(p.slots, f.told); text != "old" || err != nil {
		t.Errorf("before all: %q, %v", text, err)
	}
}

// TestGuestsLeave has guests on the host.
func TestGuestsLeave(t *testing.T) {
	p, f, _ := newProgram(t)
	f.vms = []api.VM{{Name: "db", Role: "primary", Live: true, Protected: true}, {Name: "web", Role: "secondary"}, {Name: "off", Role: "standby", Owner: api.OwnerNobody}}
	p.tick(t.Context())
	if got, code := ask(t, p, http.MethodPut, "/v1/update", makeBundle(t, bundle.Manifest{}, "new")); code != http.StatusOK {
		t.Fatal(got)
	}
	if got, code := ask(t, p, http.MethodPost, "/v1/update/try", nil); code != http.StatusOK {
		t.Fatal(got)
	}
	if got := strings.Join(p.m.Before, ", "); got != "KVM, VM db, VM web, the daemon, the link to host a, the list of VMs, the volume" {
		t.Errorf("well before: %s", got)
	}
	p.tick(t.Context())
	if f.drains != 1 || f.boots != 0 {
		t.Errorf("%d drains, %d restarts", f.drains, f.boots)
	}
	p.tick(t.Context())
	if f.boots != 1 || !p.m.Drained {
		t.Errorf("%d restarts, %+v", f.boots, p.m.State)
	}
}

// TestOtherGuests has a release that can't go on with running guests, which is told before anything stops.
func TestOtherGuests(t *testing.T) {
	p, f, _ := newProgram(t)
	if got, code := ask(t, p, http.MethodPut, "/v1/update", makeBundle(t, bundle.Manifest{Guests: "2.5"}, "new")); code != http.StatusOK {
		t.Fatal(got)
	}
	f.vms = []api.VM{{Name: "db", Role: "secondary"}}
	p.tick(t.Context())
	if got, code := ask(t, p, http.MethodPost, "/v1/update/try", nil); code == http.StatusOK || !strings.Contains(got, "running guests can't move to Duet new") || !strings.Contains(got, `"reason":"other-guests"`) {
		t.Errorf("with a guest: %d %s", code, got)
	}
	f.vms = []api.VM{{Name: "db", Role: "standby", Owner: api.OwnerNobody}}
	p.tick(t.Context())
	if got, code := ask(t, p, http.MethodPost, "/v1/update/try", nil); code != http.StatusOK {
		t.Errorf("with none: %s", got)
	}
}

// TestNoPerm has a /perm that can't be written: without a count of bad tries there is none.
func TestNoPerm(t *testing.T) {
	p, f, _ := newProgram(t)
	if got, code := ask(t, p, http.MethodPut, "/v1/update", makeBundle(t, bundle.Manifest{}, "new")); code != http.StatusOK {
		t.Fatal(got)
	}
	p.dir = filepath.Join(p.dir, "gone")
	got, code := ask(t, p, http.MethodPost, "/v1/update/try", nil)
	p.tick(t.Context())
	if code == http.StatusOK || f.boots != 0 || f.told != "" {
		t.Errorf("%d restarts, the loader was told %q: %s", f.boots, f.told, got)
	}
}

// TestFullPerm has no room on /perm when a bundle comes. Once there is, the next one must be taken.
func TestFullPerm(t *testing.T) {
	p, _, _ := newProgram(t)
	dir := p.dir
	p.dir = filepath.Join(p.dir, "gone")
	b := makeBundle(t, bundle.Manifest{}, "new")
	if got, code := ask(t, p, http.MethodPut, "/v1/update", b); code == http.StatusOK || !strings.Contains(got, "the state of the update can't be kept") {
		t.Errorf("%d %s", code, got)
	}
	p.dir = dir
	if got, code := ask(t, p, http.MethodPut, "/v1/update", b); code != http.StatusOK {
		t.Error(got)
	}
}

// TestTrialWithoutPerm has a new release that can't write to /perm. The trial must come to an end all the same.
func TestTrialWithoutPerm(t *testing.T) {
	for _, volume := range []string{"ok", "no answer"} {
		p, f, _ := newProgram(t)
		if got, code := ask(t, p, http.MethodPut, "/v1/update", makeBundle(t, bundle.Manifest{}, "new")); code != http.StatusOK {
			t.Fatal(got)
		}
		if got, code := ask(t, p, http.MethodPost, "/v1/update/try", nil); code != http.StatusOK {
			t.Fatal(got)
		}
		p.tick(t.Context())
		p.slots.running, f.host.Volume, f.boots = esp.B, volume, 0
		if err := p.begin(); err != nil || p.m.Phase != trial.Trial {
			t.Fatalf("%+v, %v", p.m, err)
		}
		p.dir = filepath.Join(p.dir, "gone")
		for range int(trial.Patience/trial.Grace) + 30 {
			p.tick(t.Context())
		}
		def, err := p.slots.usual()
		if kept := def == esp.B; err != nil || kept != (volume == "ok") || (f.boots == 0) != kept {
			t.Errorf("with the volume %q: default %s, %d restarts, %v", volume, def, f.boots, err)
		}
	}
}

// TestTryWithoutPerm has /perm be full when a bundle is to be tried. Who asked is told that it isn't, so nothing may happen.
func TestTryWithoutPerm(t *testing.T) {
	p, f, _ := newProgram(t)
	f.vms = []api.VM{{Name: "db", Role: "primary", Live: true, Protected: true}}
	if got, code := ask(t, p, http.MethodPut, "/v1/update", makeBundle(t, bundle.Manifest{}, "new")); code != http.StatusOK {
		t.Fatal(got)
	}
	dir := p.dir
	p.dir = filepath.Join(dir, "gone")
	if got, code := ask(t, p, http.MethodPost, "/v1/update/try", nil); code != http.StatusConflict || !strings.Contains(got, "can't be kept") {
		t.Errorf("%d %s", code, got)
	}
	look := func(when string) {
		t.Helper()
		for range 5 {
			p.tick(t.Context())
		}
		if u := p.state(); f.drains != 0 || f.boots != 0 || p.m.Phase != trial.Staged {
			t.Errorf("%s: %d drains, %d restarts, %+v", when, f.drains, f.boots, u)
		}
	}
	look("when it is asked for")
	p.dir = dir
	if got, code := ask(t, p, http.MethodPost, "/v1/update/try", nil); code != http.StatusOK {
		t.Fatal(got)
	}
	p.dir = filepath.Join(dir, "gone")
	look("before the guests leave")
}

// TestDamagedState begins with files that somebody or something has damaged.
func TestDamagedState(t *testing.T) {
	p, _, _ := newProgram(t)
	for _, name := range []string{stateFile, scheduleFile} {
		if err := os.WriteFile(filepath.Join(p.dir, name), []byte("{damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.begin(); err != nil || p.m.Phase != trial.Idle {
		t.Errorf("%+v, %v", p.m, err)
	}
}

// TestSchedule serves bundles at an address of the network.
func TestSchedule(t *testing.T) {
	p, f, _ := newProgram(t)
	served := makeBundle(t, bundle.Manifest{Number: release.Number}, "new")
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(served) }))
	defer s.Close()
	if got, code := ask(t, p, http.MethodPut, "/v1/update/schedule", []byte(`{"url": "`+s.URL+`", "at": "03:00"}`)); code != http.StatusOK || !strings.Contains(got, s.URL+", 03:00") {
		t.Fatalf("%d %s", code, got)
	}
	if err := p.begin(); err != nil || p.schedule == nil {
		t.Fatalf("the schedule isn't kept: %v", err)
	}
	p.tick(t.Context())
	at := time.Date(2026, 12, 17, 4, 59, 59, 0, time.Local) // host b comes after host a
	if from := p.due(at, at.Add(time.Second)); from != s.URL {
		t.Errorf("at 5 o'clock: %q", from)
	}
	if from := p.due(at.Add(time.Second), at.Add(2*time.Second)); from != "" {
		t.Errorf("a second later: %q", from)
	}
	if from := p.due(at.AddDate(-20, 0, 0), at.Add(time.Second)); from != "" {
		t.Errorf("when the clock was set: %q", from)
	}
	proxytest.Expect(t, func(host string) error { return p.fetch(t.Context(), "https://"+host+"/duet.gaf") })
	var logged string
	p.say = func(line string) { logged = line }
	p.fetchScheduled(t.Context(), s.URL)
	if !strings.Contains(logged, "nothing new: ") || !strings.Contains(logged, "this host runs release") || p.m.Phase != trial.Idle {
		t.Errorf("the release that runs: logged %q, phase %s", logged, p.m.Phase)
	}
	served = makeBundle(t, bundle.Manifest{Number: release.Number + 1}, "new")
	if err := p.fetch(t.Context(), s.URL); err != nil {
		t.Fatal(err)
	}
	p.tick(t.Context())
	if f.boots != 1 {
		t.Errorf("%d restarts, %+v", f.boots, p.m.State)
	}
	if _, code := ask(t, p, http.MethodPut, "/v1/update/schedule", nil); code != http.StatusOK || p.schedule != nil {
		t.Errorf("the end of the schedule: %d", code)
	}
}

var _ io.ReaderAt = (*memory)(nil)

// TestTrialBesideTooOldPartner: a host that was updated straight from 0.1.0 goes back for good,
// but not at the cost of a guest.
func TestTrialBesideTooOldPartner(t *testing.T) {
	_, f, _ := newProgram(t)
	f.host.Trouble, f.host.TroubleReason = "update it to 0.2.0 first", api.ReasonOlderPartner
	f.vms = []api.VM{{Name: "db", Role: "solo", Live: true}}
	m := trial.New(trial.State{Phase: trial.Restarting, Slot: 1, Tries: 1}, trial.Boot{Running: 1})
	for _, want := range []trial.Do{trial.Nothing, trial.Drain, trial.Restart} {
		health, _ := look(t.Context(), f)
		if got := m.Tick(health, time.Second); got != want {
			t.Fatalf("step %d, want %d", got, want)
		} else if got == trial.Drain {
			f.vms = nil
		}
	}
	if back := trial.New(m.State, trial.Boot{}); back.Phase != trial.Idle || !strings.Contains(back.Last, f.host.Trouble) {
		t.Errorf("after the restart: %+v", back.State)
	}
}
