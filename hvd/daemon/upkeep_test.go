package daemon

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/renameio/v2"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/tier"
)

// scriptedVM is a VM's process whose state a test writes into a file beside the VM's directory, and that writes there what it was briefed last.
// Without such a file it is a standby of a VM that is the other host's. It obeys start and stop.
func scriptedVM(dir string) error {
	l, err := net.Listen("unix", filepath.Join(dir, vmsock.APIName))
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	state := func(w http.ResponseWriter, _ *http.Request) {
		b, err := os.ReadFile(dir + ".state")
		if err != nil {
			b = []byte(`{"role": "standby", "owner": "other"}`)
		}
		w.Write(b)
	}
	mux.HandleFunc("GET /v1/vm", state)
	mux.HandleFunc("GET /v1/vm/stream", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, dir+".stream") })
	for action, then := range map[string]string{
		"volume-cut": `{"role": "standby", "epoch": 9}`,
		"hand-over":  `{"role": "secondary"}`,
		"start":      `{"role": "solo", "live": true, "owner": "this"}`, "stop": `{"role": "standby", "owner": "nobody"}`,
	} {
		mux.HandleFunc("POST /v1/vm/"+action, func(w http.ResponseWriter, r *http.Request) {
			renameio.WriteFile(dir+".state", []byte(then), 0o600)
			state(w, r)
		})
	}
	mux.HandleFunc("POST /v1/vm/brief", func(_ http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		renameio.WriteFile(dir+".brief", b, 0o600)
	})
	return http.Serve(l, mux)
}

// scripted are two hosts in session, with the scripted VMs db and web.
func scripted(t *testing.T, prepare ...func(*testing.T, *host)) (a, b *host, ca, cb *api.Client) {
	t.Helper()
	a, b = pairOf(t)
	b.mem = a.mem
	b.write(t, strings.Replace(string(b.config(t)), "}, ", `}, "volume": {"portal": "192.0.2.1", "target": "iqn.2026-01.example:duet", "lun": 0}, `, 1))
	v := a.format(t)
	for _, name := range []string{"db", "web"} {
		if _, err := define.Create(deadline(t), v, definition(name, 64)); err != nil {
			t.Fatal(err)
		}
	}
	for _, h := range []*host{a, b} {
		h.opt.Command = func(c Child) (string, []string) { return os.Args[0], []string{"fake-vm", c.Name, c.RunDir, "scripted"} }
		for _, do := range prepare {
			do(t, h)
		}
		h.start(t)
	}
	ca, cb = a.client(t, "s3cret"), b.client(t, "s3cret")
	for _, c := range []*api.Client{ca, cb} {
		a.eventually(t, "the VMs' processes are up on both hosts", func() bool {
			s, err := c.Status(t.Context())
			return err == nil && s.Partner != nil && len(s.Partner.VMs) == 2 && !slices.ContainsFunc(s.Partner.VMs, func(c api.Copy) bool { return c.Role != "standby" })
		})
	}
	return a, b, ca, cb
}

// script says how a VM's process is from now on.
func (h *host) script(t *testing.T, vm string, state api.VM) {
	t.Helper()
	b, err := json.Marshal(state)
	if err := errors.Join(err, renameio.WriteFile(filepath.Join(h.opt.RunDir, vm+".state"), b, 0o600)); err != nil {
		t.Fatal(err)
	}
}

// briefed waits until a VM's process is told that.
func (h *host) briefed(t *testing.T, vm string, want upkeep.Brief) {
	t.Helper()
	want.Gateway = true // both hosts' fakeSensors reach it
	h.eventually(t, fmt.Sprintf("VM %s is told %+v", vm, want), func() bool {
		var got upkeep.Brief
		b, _ := os.ReadFile(filepath.Join(h.opt.RunDir, vm+".brief"))
		return json.Unmarshal(b, &got) == nil && reflect.DeepEqual(got, want)
	})
}

// says waits until a host says of a VM that it is so.
func (h *host) says(t *testing.T, c *api.Client, vm string, is api.Condition, line string) {
	t.Helper()
	h.eventually(t, vm+" "+line, func() bool {
		s, _ := c.Status(t.Context())
		return slices.ContainsFunc(s.VMs, func(v api.VMStatus) bool { return v.Name == vm && v.Is == is && v.Line == line })
	})
}

func runsAs(s api.VMState) api.VM {
	return api.VM{Role: "solo", Live: true, Owner: api.OwnerThis, VMState: s}
}

// TestStartOrder has web wait on host a for db, which comes up on host b, and on a itself.
func TestStartOrder(t *testing.T) {
	tier.In(t, "slow")
	a, b, ca, cb := scripted(t)
	ctx := deadline(t)
	for vm, patch := range map[string]string{"web": `{"start": {"after": ["db"], "delay": "30 s"}}`, "db": `{"up_port": 5432}`} {
		if _, err := cb.Redefine(ctx, vm, []byte(patch)); err != nil {
			t.Fatal(err)
		}
	}
	var refused *api.Error
	if _, err := ca.Redefine(ctx, "db", []byte(`{"start": {"after": ["web"]}}`)); !errors.As(err, &refused) || refused.Status != 400 || !strings.HasSuffix(refused.Line, "db after web after db") {
		t.Errorf("a circle: %v", err)
	}
	rules := upkeep.Rules{After: []string{"db"}, Delay: 30 * time.Second, Timeout: volume.DefaultTimeout}
	a.briefed(t, "web", upkeep.Brief{Rules: rules})
	if v, err := ca.VM(ctx, "web"); err != nil || v.Start == nil || v.Start.Delay != "30s" {
		t.Errorf("%+v, %v", v.Start, err)
	}
	db := func(o upkeep.Other) upkeep.Brief {
		return upkeep.Brief{Rules: rules, Others: map[string]upkeep.Other{"db": o}}
	}
	waiting := runsAs(api.VMState{Booting: true, Waits: &api.Wait{For: "db", Reason: api.ReasonPortSilent, Port: 5432, Seconds: 200}})
	const line = "waits for its turn to start: port 5432 of db doesn't answer; it goes ahead within 4 minutes, or at once by duet vm start web"
	a.script(t, "web", waiting)
	b.script(t, "db", runsAs(api.VMState{NotUpReason: api.ReasonPortSilent}))
	a.briefed(t, "web", db(upkeep.Other{NotUp: api.ReasonPortSilent, Port: 5432}))
	a.says(t, ca, "web", api.IsWaiting, line)
	b.says(t, cb, "web", api.IsWaiting, line)
	b.script(t, "db", runsAs(api.VMState{Up: true, UpSeconds: 7}))
	a.briefed(t, "web", db(upkeep.Other{UpFor: 7 * time.Second, Port: 5432}))
	a.script(t, "db", runsAs(api.VMState{Up: true, UpSeconds: 9}))
	a.briefed(t, "web", db(upkeep.Other{UpFor: 9 * time.Second, Port: 5432}))
	for _, h := range []*host{a, b} {
		h.script(t, "db", api.VM{Role: "standby", Owner: api.OwnerNobody})
	}
	a.briefed(t, "web", db(upkeep.Other{NotUp: api.ReasonSwitchedOff, Port: 5432}))
	if err := ca.Delete(ctx, "db"); err != nil {
		t.Fatal(err)
	}
	a.briefed(t, "web", db(upkeep.Other{NotUp: api.ReasonNotFound}))

	for action, want := range map[string]string{"start": "runs on host a now", "shutdown": "is switched off"} { // said to the other host
		a.script(t, "web", waiting)
		asked := time.Now()
		b.eventually(t, "host b hears that web waits", func() bool {
			s, err := cb.Status(ctx)
			return err == nil && s.Partner.At.After(asked) && s.VMs[len(s.VMs)-1].Is == api.IsWaiting
		})
		if o, err := cb.Act(ctx, "web", action); err != nil || o.Line != want {
			t.Errorf("%s: %q, %v", action, o.Line, err)
		}
	}
}

// TestRecordReachesPartner: the host that may have to boot a guest next knows of its failed boots, also while the process that counted them is gone.
func TestRecordReachesPartner(t *testing.T) {
	a, b, ca, cb := scripted(t)
	rules, record := upkeep.RulesOf(volume.Definition{}), api.GuestRecord{UUID: "u", Epoch: 9, Serial: 4, FailedBoots: 4}
	dir := filepath.Join(a.opt.RunDir, "db")
	if err := errors.Join(vmsock.SaveRecord(dir, record), os.Remove(filepath.Join(dir, vmsock.APIName))); err != nil {
		t.Fatal(err)
	}
	b.script(t, "web", api.VM{Role: "standby", Owner: api.OwnerNobody, Error: "it failed at boot 5 times in a row", ErrorReason: api.ReasonBootLoop})
	b.briefed(t, "db", upkeep.Brief{Rules: rules, Record: &record})
	a.says(t, ca, "web", api.IsBootLoop, "stays off: it failed at boot 5 times in a row; fix its system or its settings, then try again: duet vm start web")
	a.script(t, "web", runsAs(api.VMState{Hung: &api.Hang{Since: time.Now(), RestartSeconds: 30}}))
	b.says(t, cb, "web", api.IsHung, "hangs: it is restarted within 1 minute, as it has shown no sign of life")
}

// TestOrderNeedsNewPartner: a partner of the release before couldn't read a definition with any of these fields.
func TestOrderNeedsNewPartner(t *testing.T) {
	h := newHost(t, goodConfig)
	if _, err := define.Create(deadline(t), h.format(t), definition("db", 64)); err != nil {
		t.Fatal(err)
	}
	d := h.startInstance(t)
	h.eventually(t, "the volume is there", func() bool { return d.monitor.Host(t.Context()).Volume == "ok" })
	h.hear(t, link.Message{State: &api.Partner{Renews: true, Machine: 2}})
	for _, patch := range []string{`{"start": {"delay": "30s"}}`, `{"up_port": 22}`, `{"restart_hung": "2m"}`} {
		var e *api.Error
		if _, err := d.vms.Redefine(t.Context(), "db", []byte(patch)); !errors.As(err, &e) || e.Reason != api.ReasonOlderPartner {
			t.Errorf("%s: %v", patch, err)
		}
	}
	if _, err := d.vms.Redefine(t.Context(), "db", []byte(`{"start": {"after": null, "delay": null}}`)); err != nil {
		t.Errorf("a start that says nothing: %v", err)
	}
}

// TestAbilitiesAreKeptLater: what the partner's release can do couldn't be written when the partner first told. The host writes it at a later
// time, though the partner tells the same, and then leaves the file alone.
func TestAbilitiesAreKeptLater(t *testing.T) {
	h := newHost(t, goodConfig)
	path := filepath.Join(h.dir, "partner.json")
	if err := os.Mkdir(path, 0o700); err != nil { // no file can take a directory's place
		t.Fatal(err)
	}
	d := h.startInstance(t)
	told := link.Message{State: &api.Partner{Machine: 2, Jails: true, Addresses: []string{"192.0.2.2"}}}
	h.hear(t, told)
	h.hear(t, told)
	if n := h.count("can do isn't kept"); n != 1 {
		t.Errorf("the failure was logged %d times, want once", n)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	h.hear(t, told)
	first, err := os.Stat(path)
	if can := hostcfg.PartnerAbilities(h.opt.Config, d.loaded.Config().Peer, hostcfg.Abilities{}); err != nil || can != partner.AbilitiesOf(*told.State) {
		t.Fatalf("%+v, %v", can, err)
	}
	h.hear(t, told)
	if now, err := os.Stat(path); err != nil || !os.SameFile(first, now) {
		t.Errorf("the file was written again (%v)", err)
	}
}
