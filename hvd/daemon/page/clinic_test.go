package page_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/volume"
)

// clinic is a host of a pair with three VMs. Its words are made as a real host's are.
type clinic struct {
	users *login.Users

	services string // where other programs of the host listen, or empty
	console  string // socket of the console of its VMs
	screen   string // the same for their screen
	slow     bool   // images don't end before their senders go away
	refusal  string // of images, before they are read; empty: they are taken

	mu    sync.Mutex
	facts status.Facts
	asked []string
	data  api.Disk // of VM training
	cds   []api.Disk

	begun time.Time   // of the test
	later []api.Event // that happen in it
}

func newClinic() *clinic {
	since := time.Now().Add(-50 * time.Hour)
	berts := status.Facts{Host: api.Host{Name: "bert", Peer: "anna", Volume: "ok"}, Probes: probes("bert")}.Own()
	users, _ := login.NewUsers(nil, func([]byte) error { return nil }) // nothing is read
	return &clinic{users: users, begun: time.Now(), data: api.Disk{VM: "training", Name: "data", SizeBytes: 8 << 30, State: "ready"}, facts: status.Facts{
		Probes: probes("anna"), Reported: berts, Current: true,
		Host: api.Host{Name: "anna", Version: "1.4", KVM: "ok", Volume: "ok", Peer: "bert", Session: "ok", SessionSince: &since},
		Partner: &api.Partner{Name: "bert", Version: "1.4", Addresses: []string{"192.0.2.11"}, VMs: []api.Copy{
			{Name: "x-ray", Role: "primary", Live: true, Protected: true, LagMS: 2},
		}},
		VMs: []api.VM{
			{
				Name: "patients", Role: "primary", Live: true, Protected: true, Owner: api.OwnerThis, LagMS: 3.2, Counters: api.Counters{DelayMedianMS: 0.8},
				MemoryMiB: 8192, MAC: "52:54:00:12:34:56", Address: "192.0.2.20", ClockNS: uint64(50 * time.Hour), Disks: &[]api.Disk{{Name: "root", SizeBytes: 64 << 30}},
			},
			{Name: "x-ray", Role: "secondary", Owner: api.OwnerOther, MemoryMiB: 4096, MAC: "52:54:00:12:34:57", ClockNS: uint64(9 * time.Minute), Disks: &[]api.Disk{{Name: "root", SizeBytes: 64 << 30}, {Name: "images", SizeBytes: 400 << 30}}},
			{Name: "training", Role: "standby", Owner: api.OwnerNobody, MemoryMiB: 2048, MAC: "52:54:00:12:34:58", Cmdline: "root=/dev/vda2", Disks: &[]api.Disk{{Name: "data", SizeBytes: 8 << 30}}},
		},
	}}
}

// probes are those of a host that is well.
func probes(host string) status.Probes {
	return status.Probes{
		Portals: []status.Portal{{Address: "192.0.2.5:3260"}}, VolumeBytes: 1 << 40, FreeBytes: 300 << 30,
		Checked: []api.Component{
			{Kind: api.ComponentNetwork, Host: host, State: api.StateOK, Text: "Host " + host + " reaches its gateway"},
			{Kind: api.ComponentPath, Host: host, Name: "eth3", State: api.StateOK, Text: "Storage NIC eth3: link up"},
			{Kind: api.ComponentClock, Host: host, State: api.StateOK, Text: "The clock of host " + host + " is synchronised"},
		},
	}
}

// change changes the facts.
func (c *clinic) change(f func(f *status.Facts)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.facts)
}

func (c *clinic) note(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked = append(c.asked, fmt.Sprintf(format, args...))
}

// happen adds an event.
func (c *clinic) happen(e api.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.At = time.Now()
	c.later = append(c.later, e)
}

// told returns what the host was told since the last time.
func (c *clinic) told() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { c.asked = nil }()
	return strings.Join(c.asked, ", ")
}

func (c *clinic) Status(context.Context) api.Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.facts.Now = time.Now()
	c.facts.VMs = append([]api.VM{}, c.facts.VMs...)
	return status.Of(c.facts)
}

func (c *clinic) Host(context.Context) api.Host {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.facts.Host
}

func (c *clinic) Check(context.Context) []api.Finding {
	return []api.Finding{
		{What: "CPU", Grade: api.Fine, Line: "AMD EPYC 9354 with SVM and nested page tables"},
		{What: "NIC eth0", Grade: api.Fine, Line: "52:54:00:00:00:01, cable in, management network, 192.0.2.10"},
		{What: "clock", Grade: api.Missing, Line: "never set; VMs keep their own time, events get wrong dates: set the clock in the firmware set-up"},
	}
}

func (c *clinic) Events(_ context.Context, since time.Time, vm string, _ bool) []api.Event {
	return slices.DeleteFunc(c.allEvents(), func(e api.Event) bool { return e.At.Before(since) || vm != "" && e.VM != vm })
}

func (c *clinic) allEvents() []api.Event {
	at := func(hours, minutes int) time.Time {
		return c.begun.Add(-time.Duration(hours)*time.Hour - time.Duration(minutes)*time.Minute)
	}
	list := []api.Event{
		{At: at(52, 0), Kind: api.EventProcess, What: "hvd started, version 1.4"},
		{At: at(51, 59), Kind: api.EventPartner, What: "in session with host bert, key fingerprint 5e6f7a8b9c0d1e2f"},
		{At: at(51, 58), VM: "patients", Kind: api.EventSeed, From: "pairing", Role: "primary", What: "protected: PAIR(18, a, b, seed c2620cb2.1)"},
		{At: at(26, 9), VM: "patients", Kind: api.EventSuspicion, From: "primary", Role: "resolving", Cause: "the secondary is silent", What: "the secondary is silent; effects wait until the block is won"},
		{At: at(26, 9), VM: "patients", Kind: api.EventArbiter, From: "resolving", Role: "solo", What: "unprotected: won SOLO(19, a)"},
		{At: at(26, 9), Kind: api.EventPartner, What: "no longer in session with host bert: the stream to the peer is lost"},
		{At: at(26, 3), Kind: api.EventPartner, What: "in session with host bert, key fingerprint 5e6f7a8b9c0d1e2f"},
		{At: at(26, 3), VM: "patients", Kind: api.EventSeed, From: "solo", Role: "seeding", What: "seeds host b (c2620cb2.2)"},
		{At: at(26, 2), VM: "patients", Kind: api.EventSeed, From: "pairing", Role: "primary", What: "protected: PAIR(20, a, b, seed c2620cb2.2)"},
		{At: at(0, 20), VM: "training", Kind: api.EventCommand, What: "told of <b>the</b> VM by a later release"},
		{At: at(0, 20), VM: "training", Kind: api.EventArbiter, From: "stopping", Role: "standby", What: "the VM is off: FREE(4)"},
	}
	c.mu.Lock()
	list = append(list, c.later...)
	c.mu.Unlock()
	for i, e := range list {
		e.Host = "anna"
		list[i] = eventtext.Explain(e, "bert")
	}
	return list
}

func (c *clinic) Outages(ctx context.Context) []api.Outage {
	return eventtext.Join(eventtext.Outages(c.allEvents(), "bert"))
}

func (c *clinic) Act(_ context.Context, name, action string) (api.Outcome, error) {
	c.note("POST %s/%s", name, action)
	if name == "training" {
		return api.Outcome{}, api.Errorf(http.StatusConflict, "disk root of VM training isn't ready: it is being filled with zeros")
	}
	return api.Outcome{}, nil
}

func (c *clinic) ConsoleText(context.Context, string) ([]byte, error) { return nil, nil }

func (c *clinic) Order(_ context.Context, name, action string) error {
	c.note("have bert %s %s", action, name)
	return nil
}

func (c *clinic) Create(_ context.Context, definition []byte) (api.VM, error) {
	c.note("create %s", definition)
	return api.VM{Name: "lab"}, nil
}

func (c *clinic) ChangeDefinition(_ context.Context, name string, patch []byte) (json.RawMessage, error) {
	c.note("change %s by %s", name, patch)
	if strings.Contains(string(patch), "999999") {
		return nil, api.Errorf(http.StatusBadRequest, "memory_mib 999999 is more than this host has (16384 MiB)")
	}
	return json.RawMessage("{}"), nil
}

func (c *clinic) Drain(ctx context.Context, on, _ bool) (api.Host, error) {
	c.note("drain %t", on)
	c.change(func(f *status.Facts) { f.Host.Drained = on })
	return c.Host(ctx), nil
}

func (c *clinic) Pair(ctx context.Context, code string) (api.Host, error) {
	c.note("pair %q", code)
	if code != "4711-0815" {
		return api.Host{}, api.Errorf(http.StatusConflict, "no host shows the code %s", code)
	}
	c.change(func(f *status.Facts) { f.Host.Peer, f.Host.Session = "bert", "ok" })
	return c.Host(ctx), nil
}

func (c *clinic) Disks(context.Context) ([]api.Disk, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]api.Disk{{VM: "patients", Name: "root", SizeBytes: 64 << 30, State: "ready"}, c.data}, c.cds...), nil
}

// fill sets what disk data holds, and what is done to it.
func (c *clinic) fill(state, doing string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.data.State, c.data.Doing = state, doing
}

// CheckImage judges as a host does.
func (c *clinic) CheckImage(_ context.Context, vm, disk string, s diskimage.Sample) (api.ImageCheck, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	def := volume.Definition{Name: vm, Disks: []volume.DiskDef{{Name: disk, SizeBytes: c.data.SizeBytes}}}
	what, note, err := def.TakesImage(disk, s)
	if err != nil {
		return api.ImageCheck{}, api.Errorf(http.StatusBadRequest, "%v", err)
	}
	return api.ImageCheck{What: what, Note: note}, nil
}

// Volume has room for more.
func (c *clinic) Volume(context.Context) (api.Report, error) {
	rows := []api.ReportRow{{Name: "persistent reservations", Value: "supported"}, {Name: "second portal", Value: "down", Trouble: "no route"}}
	return api.Report{OK: true, Verdict: "a pair can work with it", Rows: rows, SizeBytes: 1 << 40, FreeBytes: 300 << 30, LargestBytes: 120 << 30}, nil
}

func (c *clinic) AddDisk(_ context.Context, vm, disk string, size api.DiskSize) (api.Disk, error) {
	n := size.SizeBytes
	c.note("add disk %s of %d bytes to %s", disk, n, vm)
	return api.Disk{VM: vm, Name: disk, SizeBytes: n}, nil
}

func (c *clinic) GrowDisk(_ context.Context, vm, disk string, size api.DiskSize) (api.Disk, error) {
	n := size.SizeBytes
	c.note("disk %s of %s gets %d bytes", disk, vm, n)
	return api.Disk{VM: vm, Name: disk, SizeBytes: n}, nil
}

func (c *clinic) ImportDisk(ctx context.Context, vm, disk string, image io.Reader, _ int64, _ int) (api.Disk, error) {
	if c.refusal != "" {
		return api.Disk{}, api.Errorf(http.StatusBadRequest, "%s", c.refusal)
	}
	n, err := io.Copy(io.Discard, image)
	if c.slow {
		c.fill("partial", "importing")
		<-ctx.Done()
		c.note("the image was broken off")
		c.fill("partial", "")
		return api.Disk{}, ctx.Err()
	}
	c.note("image of %d bytes for disk %s of %s, %v", n, disk, vm, err)
	return api.Disk{
		VM: vm, Name: disk, Note: fmt.Sprintf("VM %s will start with /boot/vmlinuz", vm),
		Findings: []api.DiskFinding{{
			Reason: "network-name", Effect: "no-network", Text: "The guest starts without its network", Cure: "Call its card eth0",
			Mend: map[string]string{"cmdline": "net.ifnames=0"},
		}},
	}, nil
}
