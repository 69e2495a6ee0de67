package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

// realMirror is hvd mirror for the host in dir, with a link over loopback.
func realMirror(dir, own, peer string) int {
	fmt.Println("pid", os.Getpid())
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	err := RunMirror(ctx, MirrorOptions{
		Config: filepath.Join(dir, "host.json"), Key: filepath.Join(dir, "host.key"), RunDir: filepath.Join(dir, "run"),
		Disks:  DiskFiles{Dir: filepath.Join(dir, "disks")},
		Direct: session.PathConfig{Local: netip.MustParseAddr(own), Peer: netip.AddrPortFrom(netip.MustParseAddr(peer), 0)},
	})
	if err != nil {
		fmt.Println(err)
		return 1
	}
	return 0
}

// mirrorHost has three disks: blank, used and boot.
type mirrorHost struct {
	*host
	*api.Client
	name string
	end  func()
}

const diskBytes = 96 << 20

func (h *mirrorHost) disk(name string) string { return filepath.Join(h.dir, "disks", name) }

func (h *mirrorHost) choice(name string, erase bool) api.MirrorChoice {
	return api.MirrorChoice{Host: h.name, Device: h.disk(name), Erase: erase}
}

func (h *mirrorHost) boot(t *testing.T) {
	t.Helper()
	h.end = h.start(t)
	h.Client = h.client(t, "s3cret")
}

// await returns the first status for which ok holds.
func (h *mirrorHost) await(t *testing.T, what string, ok func(api.Status) bool) (s api.Status) {
	t.Helper()
	h.eventually(t, "host "+h.name+": "+what, func() bool {
		var err error
		s, err = h.Status(t.Context())
		return err == nil && ok(s)
	})
	return s
}

func (h *mirrorHost) awaitState(t *testing.T, state api.MirrorState) api.Status {
	t.Helper()
	return h.await(t, string(state), func(s api.Status) bool {
		return s.Mirror != nil && s.Mirror.State == state && s.Mirror.Disks[0].State != api.DiskUnknown &&
			(state != api.MirrorMirrored || s.Host.Volume == "ok" && s.Host.Session == "ok")
	})
}

// mirrorPID is that of its latest process.
func (h *mirrorHost) mirrorPID() (pid int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, line := range h.lines {
		if text, ok := strings.CutPrefix(line, "mirror: pid "); ok {
			pid, _ = strconv.Atoi(text)
		}
	}
	return pid
}

// withDisks is a pair in session that has no volume, or an external one.
func withDisks(t *testing.T, external bool) (a, b *mirrorHost) {
	t.Helper()
	x, y := both(t)
	if a, b = (&mirrorHost{host: x, name: "a"}), (&mirrorHost{host: y, name: "b"}); external {
		x.mem = volume.NewMemory(1<<14, 4096)
		y.mem = x.mem
		x.format(t)
	}
	for h, other := range map[*mirrorHost]*mirrorHost{a: b, b: a} {
		var cfg map[string]any
		must(t, json.Unmarshal(h.config(t), &cfg), os.Mkdir(h.disk(""), 0o700))
		if cfg["stall_limit_ms"] = 2000; !external {
			delete(cfg, "volume")
		}
		text, _ := json.Marshal(cfg)
		h.write(t, string(text))
		for name, data := range map[string]string{"blank": "", "used": "somebody's data", "boot": ""} {
			must(t, os.WriteFile(h.disk(name), []byte(data), 0o600), os.Truncate(h.disk(name), diskBytes))
		}
		canPowerOff(t, h.host)
		fake := h.opt.Open
		h.opt.Open = func(ctx context.Context, l storage.Login) (storage.Store, error) {
			if l.Volume.IsMirror() {
				return storage.Open(ctx, l)
			}
			return fake(ctx, l)
		}
		h.opt.Disks = DiskFiles{Dir: h.disk("")}
		h.opt.Command = func(c Child) (string, []string) { return os.Args[0], []string{"fake-vm", c.Name, c.RunDir, "scripted"} }
		h.opt.MirrorCommand = func() (string, []string) { return os.Args[0], []string{"real-mirror", h.dir, h.at, other.at} }
		h.boot(t)
	}
	for _, h := range []*mirrorHost{a, b} {
		h.await(t, "in session", func(s api.Status) bool {
			return s.Partner != nil && s.Partner.Mirrors && (!external || s.Host.Volume == "ok")
		})
	}
	return a, b
}

// mirroredPair is a pair whose volume is a mirror without a witness.
func mirroredPair(t *testing.T) (a, b *mirrorHost) {
	t.Helper()
	a, b = withDisks(t, false)
	_, err := a.CreateMirror(t.Context(), api.MirrorSetup{Disks: []api.MirrorChoice{b.choice("blank", false), a.choice("blank", false)}})
	must(t, err)
	a.awaitState(t, api.MirrorMirrored)
	b.awaitState(t, api.MirrorMirrored)
	return a, b
}

// runDB has the VM db in that state on a host.
func (h *mirrorHost) runDB(t *testing.T, state string) {
	t.Helper()
	must(t, durable.WriteFile(filepath.Join(h.opt.RunDir, "db.state"), []byte(state)))
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func refusedWith(t *testing.T, reason api.Reason, text string) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		wantRefusedShutdown(t, err, reason, text)
	}
}

func TestMirrorNames(t *testing.T) {
	id := mirror.NewID()
	cfg, err := hostcfg.Parse(fmt.Appendf(nil, `{"mirror": {"id": %q}, "volume": {"portal": "mirror"}}`, id))
	must(t, err)
	if cfg.Volume.Target != mirror.TargetName(id) {
		t.Errorf("the target is %s", cfg.Volume.Target)
	}
}

func TestMirrorSetupRefused(t *testing.T) {
	tier.In(t, "slow")
	a, b := withDisks(t, true)
	ctx := t.Context()
	list, err := b.LocalDisks(ctx)
	if must(t, err); len(list) != 6 || list[0].Host != "a" || list[5].Host != "b" || list[5].Holds == "" {
		t.Errorf("%+v", list)
	}
	create := func(x, y api.MirrorChoice, w *api.WitnessChoice) (api.Mirror, error) {
		return a.CreateMirror(ctx, api.MirrorSetup{Disks: []api.MirrorChoice{x, y}, Witness: w})
	}
	own, theirs := a.choice("used", true), b.choice("used", true)
	refusedWith(t, api.ReasonHoldsData, b.disk("used")+" of host b holds")(create(own, b.choice("used", false), nil))
	refusedWith(t, api.ReasonHoldsData, "of host a holds")(create(a.choice("used", false), theirs, nil))
	refusedWith(t, api.ReasonBootDisk, "host a runs from")(create(a.choice("boot", true), theirs, nil))
	refusedWith(t, api.ReasonNotFound, "host b has no disk")(create(own, b.choice("none", true), nil))
	refusedWith(t, api.ReasonInvalid, "one disk of host a and one of host b")(create(own, a.choice("blank", true), nil))
	refusedWith(t, api.ReasonInvalid, "witness is empty")(create(own, theirs, &api.WitnessChoice{}))
	refusedWith(t, api.ReasonInvalid, "not an IP address")(create(own, theirs, &api.WitnessChoice{Address: "nas", Code: "x"}))
	refusedWith(t, api.ReasonWitnessDown, "can't be used")(create(own, theirs, &api.WitnessChoice{Address: a.at, Code: api.NewWitnessCode()}))
	refusedWith(t, api.ReasonInvalid, "at least 64 MiB")(a.CreateMirror(ctx, api.MirrorSetup{Disks: []api.MirrorChoice{own, theirs}, Bytes: 32 << 20}))
	refusedWith(t, api.ReasonDiskRefused, "the mirror needs")(a.CreateMirror(ctx, api.MirrorSetup{Disks: []api.MirrorChoice{own, theirs}, Bytes: diskBytes}))
	refusedWith(t, api.ReasonNotFound, "no disk holds a mirror")(a.AdoptMirror(ctx, api.MirrorAdoption{}))
	refusedWith(t, api.ReasonNoMirror, "no mirror")(a.GrowMirror(ctx, 0))
	refusedWith(t, api.ReasonNoMirror, "no mirror")(a.KeepCopy(ctx, "a"))
	refusedWith(t, api.ReasonNoMirror, "no mirror")(a.ScrubMirror(ctx))
	refusedWith(t, api.ReasonNoMirror, "no mirror")(a.SetWitness(ctx, api.MirrorWitnessChange{}))

	l, err := service.Listen(b.opt.Services, "update")
	must(t, err)
	defer l.Close()
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { api.WriteJSON(w, api.Update{Phase: api.UpdateTrial}) }))
	a.await(t, "b's update is on trial", func(s api.Status) bool { return s.Partner != nil && !s.Partner.Mirrors })
	refusedWith(t, api.ReasonOlderPartner, "no update on trial")(create(own, theirs, nil))
	b.end()
	a.await(t, "b is gone", func(s api.Status) bool { return s.Host.Session != "ok" })
	refusedWith(t, api.ReasonPartnerDown, "host b doesn't answer")(create(own, theirs, nil))
	for _, h := range []*mirrorHost{a, b} {
		if !bytes.HasPrefix(content(h.disk("used")), []byte("somebody's data")) || h.count("mirror: pid") > 0 {
			t.Errorf("a refused setup has changed host %s", h.name)
		}
	}
}

// TestMirrorBesideATarget makes the mirror for a later move, and gives it up again.
func TestMirrorBesideATarget(t *testing.T) {
	tier.In(t, "slow")
	a, b := withDisks(t, true)
	setup := api.MirrorSetup{Disks: []api.MirrorChoice{a.choice("used", true), b.choice("blank", false)}}
	_, err := b.CreateMirror(t.Context(), setup)
	must(t, err)
	if s := a.awaitState(t, api.MirrorMirrored); s.Host.OnMirror || s.Mirror.BlockSize != 4096 {
		t.Errorf("%+v", s)
	}
	refusedWith(t, api.ReasonExists, "has a mirror already")(a.CreateMirror(t.Context(), setup))
	refusedWith(t, api.ReasonNoMemory, "this host has (768 MiB")(a.Create(t.Context(), definition("db", 800)))

	// Only the partner refuses, as it still has the mirror.
	_, err = a.ChangeSettings(t.Context(), []byte(`{"mirror": null}`), api.SettingsChange{Alone: true})
	must(t, err)
	setup.Disks[1] = b.choice("used", true)
	refusedWith(t, api.ReasonExists, "host b has a mirror already")(a.CreateMirror(t.Context(), setup))
	if !bytes.HasPrefix(content(b.disk("used")), []byte("somebody's data")) {
		t.Error("a refused setup has erased a disk")
	}
	_, err = b.ChangeSettings(t.Context(), []byte(`{"mirror": null}`), api.SettingsChange{})
	must(t, err)
	for _, h := range []*mirrorHost{a, b} {
		h.eventually(t, "the mirror ends", func() bool { return h.count("mirror: its process has ended: exit status 0") == 1 })
	}
	refusedWith(t, api.ReasonHoldsData, "duet volume use mirror adopts it")(a.CreateMirror(t.Context(), api.MirrorSetup{
		Disks: []api.MirrorChoice{a.choice("used", false), b.choice("blank", true)},
	}))
}

// TestMirrorLife has a mirror without a witness, whose vote is host a's.
func TestMirrorLife(t *testing.T) {
	tier.In(t, "slow")
	a, b := mirroredPair(t)
	ctx := t.Context()
	_, err := b.Create(ctx, definition("db", 64))
	must(t, err)
	a.runDB(t, `{"role": "secondary"}`)
	b.runDB(t, `{"role": "primary", "live": true, "protected": true}`)
	a.await(t, "db isn't protected", func(s api.Status) bool { return strings.Contains(s.Sentence, "no witness, so the death of host a") })
	b.await(t, "db runs", func(s api.Status) bool { return len(s.VMs) == 1 && s.VMs[0].Replicated })
	one, err := b.VM(ctx, "db")
	all, err2 := b.VMs(ctx)
	if must(t, err, err2); one.Protected || all[0].Protected || !one.Replicated || !all[0].Replicated {
		t.Errorf("%+v, %+v", one, all)
	}
	for patch, want := range map[string]string{
		`{"mirror": {"id": "` + mirror.NewID().String() + `"}}`: "is set by duet volume",
		`{"mirror": null, "volume": null}`:                      "the mirror is the volume",
	} {
		refusedWith(t, api.ReasonInvalid, want)(a.ChangeSettings(ctx, []byte(patch), api.SettingsChange{}))
	}

	_, err = b.ScrubMirror(ctx)
	must(t, err)
	b.eventually(t, "the scrub's event", func() bool { return b.count("found both disks equal") > 0 })

	pid := a.mirrorPID()
	must(t, syscall.Kill(pid, syscall.SIGKILL))
	a.eventually(t, "its process is back", func() bool { return a.mirrorPID() != pid })
	a.awaitState(t, api.MirrorMirrored)
	b.awaitState(t, api.MirrorMirrored)

	// Host a leaves, as for a reboot. No VM is on it, so it may then apply any setting.
	a.runDB(t, `{"role": "standby", "owner": "other"}`)
	must(t, a.LeaveMirror(ctx))
	if s := b.awaitState(t, api.MirrorDegraded); s.Mirror.Leader != "b" || s.OnlyCopy == "" {
		t.Errorf("%+v, %q", s.Mirror, s.OnlyCopy)
	}
	const only = "host b has the only current copy of the volume, which is in use by db"
	refusedWith(t, api.ReasonOnlyCopy, only)(nil, b.LeaveMirror(ctx))
	refusedWith(t, api.ReasonOnlyCopy, only)(a.ShutdownHost(ctx, "b", false))
	refusedWith(t, api.ReasonDiskRefused, "")(a.ReplaceMirrorDisk(ctx, b.choice("used", true)))
	pid, starts := a.mirrorPID(), a.count("API key fingerprint")
	_, err = a.ChangeSettings(ctx, []byte(`{"mtu": 1400}`), api.SettingsChange{})
	must(t, err)
	a.eventually(t, "another instance", func() bool { return a.count("API key fingerprint") > starts })
	if a.awaitState(t, api.MirrorDegraded); a.mirrorPID() != pid {
		t.Error("a change of the MTU has restarted the mirror")
	}
}

func TestMirrorDiskReplaced(t *testing.T) {
	tier.In(t, "slow")
	a, b := mirroredPair(t)
	ctx := t.Context()
	refusedWith(t, api.ReasonHoldsData, "of host b holds")(a.ReplaceMirrorDisk(ctx, b.choice("used", false)))
	refusedWith(t, api.ReasonBootDisk, "host b runs from")(a.ReplaceMirrorDisk(ctx, b.choice("boot", true)))
	_, err := a.ReplaceMirrorDisk(ctx, b.choice("used", true))
	must(t, err)
	a.await(t, "the new disk is paired", func(s api.Status) bool {
		return s.Mirror.State == api.MirrorMirrored && s.Mirror.Disks[1].Device == b.disk("used")
	})
	head := func(path string) []byte { return content(path)[MirrorDataOffset:][:1<<20] }
	if gpt := head(b.disk("used")); !bytes.Equal(gpt, head(a.disk("blank"))) || !bytes.Contains(gpt, []byte("EFI PART")) {
		t.Error("the new disk lacks the volume")
	}
}

// TestMirrorPairShutdown also starts the host without the vote alone.
func TestMirrorPairShutdown(t *testing.T) {
	tier.In(t, "slow")
	a, b := mirroredPair(t)
	ctx := t.Context()
	refusedWith(t, api.ReasonConflict, "is up")(b.ForceMirror(ctx, "a"))
	_, err := b.ShutdownPair(ctx, false)
	must(t, err)
	for _, h := range []*mirrorHost{a, b} {
		h.eventually(t, "off", func() bool { return h.count(poweredOff) > 0 })
	}
	for _, h := range []*mirrorHost{b, a} { // a has the vote, and would continue alone
		h.end()
		must(t, os.RemoveAll(h.opt.RunDir))
	}
	b.boot(t)
	s := b.await(t, "it has found its disk", func(s api.Status) bool { return s.Mirror.Disks[0].Device != "" })
	if s.Mirror.Disks[0].State != api.DiskPaired {
		t.Errorf("after a pair's shutdown: %+v", s.Mirror)
	}
	b.await(t, "it says why", func(s api.Status) bool {
		return s.Sentence == "The volume waits for host a, which holds the vote" && strings.Contains(s.Host.Volume, "waits for host a")
	})
	refusedWith(t, api.ReasonInvalid, "name the other host, a")(b.ForceMirror(ctx, "b"))
	_, err = b.ForceMirror(ctx, "a")
	must(t, err)
	b.await(t, "it has the volume", func(s api.Status) bool { return s.Host.Volume == "ok" && s.Mirror.Leader == "b" })
	events, err := b.Events(ctx)
	if must(t, err); !slices.ContainsFunc(events, func(e api.Event) bool { return e.Reason == api.ReasonMirrorForced }) {
		t.Error("no event tells of the forced start")
	}
}

// TestReplacementGetsTheMirror pairs a new host with one whose volume is a mirror.
func TestReplacementGetsTheMirror(t *testing.T) {
	old, err := hostcfg.Parse(fmt.Appendf(nil,
		`{"volume": {"portal": "mirror"}, "mirror": {"id": %q, "witness": {"address": "192.0.2.7", "code": "x"}}}`, mirror.NewID()))
	must(t, err)
	h := newHost(t, "")
	h.opt.MirrorCommand = func() (string, []string) { return os.Args[0], []string{"fake-vm", "broken", h.dir} }
	h.opt.Hardware = func() (platform.Hardware, error) { return platform.Hardware{MemoryMiB: 1024, CPUs: 4}, nil }
	h.format(t)
	d := h.startInstance(t)
	offer, err := json.Marshal(map[string]any{"volume": old.Volume, "mirror": old.Mirror})
	must(t, err)
	must(t, d.partner.Pin(side("b"), "eth1", offer))
	if cfg := d.loaded.Config(); *cfg.Volume != *old.Volume || !reflect.DeepEqual(cfg.Mirror, old.Mirror) {
		t.Fatalf("%+v, %+v", cfg.Volume, cfg.Mirror)
	}
	h.eventually(t, "its process is started again", func() bool { return h.count("mirror: its process has ended") > 1 })
	if s := d.monitor.Status(t.Context()); !strings.HasSuffix(s.Sentence, "the mirror's process doesn't answer") {
		t.Errorf("%+v", s)
	}

	h.eventually(t, "its link", func() bool { return h.linked().Name == "b" })
	h.hear(t, link.Message{State: &api.Partner{Machine: machine.Version, Jails: true, CPUs: 8}})
	big := definition("db", 64)
	big.CPUs = 4
	refusedWith(t, api.ReasonTooFewCPUs, "the mirror needs one of a host's 4: set cpus=3")(nil, d.vms.Admit(big))
}

// TestMirrorAfterBothDisksDied follows the manual to a new, empty volume for the backups.
func TestMirrorAfterBothDisksDied(t *testing.T) {
	tier.In(t, "slow")
	a, b := mirroredPair(t)
	ctx, both := t.Context(), []*mirrorHost{a, b}
	lost := a.await(t, "b has the volume", func(s api.Status) bool { return s.Partner != nil && s.Partner.Volume != "" }).Partner.Volume
	for _, h := range both {
		h.end()
		must(t, os.Remove(h.disk("blank")))
	}
	for _, h := range both {
		h.opt.Poll = time.Second // so the old mirror's process still runs when the new one is made
		h.boot(t)
	}
	a.await(t, "it says why", func(s api.Status) bool { return strings.Contains(s.Sentence, "waits for the disk of host a or b") })
	_, err := a.ChangeSettings(ctx, []byte(`{"volume": null}`), api.SettingsChange{})
	must(t, err)
	a.eventually(t, "the confirmation", func() bool { _, err := a.ConfirmSettings(ctx, ""); return err == nil })
	for _, h := range both {
		h.await(t, "no volume", func(s api.Status) bool { return !s.Host.OnMirror && s.Host.Session == "ok" })
		h.eventually(t, "the trial's end", func() bool { s, err := h.Settings(ctx, ""); return err == nil && s.Unconfirmed == nil })
	}
	if s, err := a.ChangeSettings(ctx, []byte(`{"mirror": null}`), api.SettingsChange{}); err != nil || s.Note != "" {
		t.Fatal(s.Note, err)
	}
	_, err = a.CreateMirror(ctx, api.MirrorSetup{Disks: []api.MirrorChoice{a.choice("used", true), b.choice("used", true)}})
	must(t, err)
	for _, h := range both {
		h.awaitState(t, api.MirrorMirrored)
		h.await(t, "a new volume", func(s api.Status) bool { return s.Partner != nil && s.Partner.Volume != "" && s.Partner.Volume != lost })
	}
}
