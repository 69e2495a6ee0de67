package daemon

import (
	"cmp"
	"context"
	"net/netip"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/alive"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostconsole"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	// screenEvery is how often the consoles' text may change.
	screenEvery = 2 * time.Second
	// screenPatience is for how many polls the first text waits for an address.
	screenPatience = 5
	// reopenEvery is the pause after a console has failed.
	reopenEvery = 10 * time.Second
	// besideEvery is how often the programs beside the daemon are asked what they found, and besideLimit how long that may take.
	besideEvery = 5 * time.Second
	besideLimit = 3 * time.Second
)

// facts gathers what a check of the host looks at.
func (d *instance) facts() checkup.Facts {
	now := time.Now()
	p := d.pairer.host.State()
	link, cfg, credentials := d.link.State(), d.config(), d.credentials()
	h, kvm := d.kvm.state()
	f := checkup.Facts{
		Name: d.name, Version: d.opt.Version, Port: api.Port, Local: credentials.token == "", Fingerprint: api.Fingerprint(d.publicKey()),
		Certificate: credentials.shown, Password: d.shownPassword(),
		CPU: h.CPU, Virtual: h.Virtual, Nested: h.Nested, Microcode: h.Microcode, KVM: kvm, Locator: h.Locator, Why: h.LocatorWhy,
		MemoryMiB: h.MemoryMiB, Volume: d.volumeLine(), Perm: d.keyProblem, Now: now, Session: link.Session,
		Undriven: h.Undriven,
		Detour:   link.Path == session.Management,
		Code:     p.Code.String(), CodeUntil: p.Until, CodeWhy: p.Why,
	}
	if given := credentials.browsers.Leaf; given != nil { // the host's own has none
		f.CertificateEnds = given.NotAfter
	}
	if beside := d.beside.Load(); beside != nil {
		f.Beside = *beside
	}
	if u := d.update.Load(); u != nil && u.Failed {
		f.Update = u.Last
	}
	f.Beside = append(d.power.findings(), f.Beside...)
	if cfg.Token == "" {
		f.Token = credentials.token
	}
	fit, counters := d.health.state()
	f.Unfit, f.Errors = fit.Why, counters
	f.Settings, f.Pending, f.OnTrial = cfg.Warnings, d.settingsWarnings(), d.onTrial()
	f.Addresses = d.opt.Addresses()
	if cfg.Peer != nil {
		f.Peer = cfg.Peer.Name
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(filepath.Dir(d.opt.Config), &fs); err == nil {
		f.PermFree, f.PermSize = int64(fs.Bavail)*fs.Bsize, int64(fs.Blocks)*fs.Bsize
		f.PermInMemory = platform.InMemory(filepath.Dir(d.opt.Config))
		if f.Perm == "" && d.opt.Config == hostcfg.DefaultPath {
			f.Perm = platform.Damaged(fs)
		}
	}
	var tx unix.Timex
	if _, err := unix.Adjtimex(&tx); err == nil {
		f.Synced = tx.Status&unix.STA_UNSYNC == 0
	}
	direct := cfg.Direct
	for _, n := range p.Heard {
		if direct == "" {
			direct = n.NIC
		}
	}
	direct = cmp.Or(direct, hostcfg.UsualDirect)
	var nics []checkup.NIC
	nics, f.Absent = platform.UsedNICs(cfg, d.opt.NICs())
	for _, n := range nics {
		if n.Name == direct && n.Use == "" {
			n.Use = platform.Direct
		}
		for _, o := range p.Heard {
			if o.NIC == n.Name {
				n.Heard = append(n.Heard, o.Name)
			}
		}
		f.NICs = append(f.NICs, n)
	}
	return f
}

// Check implements ops.CheckHost.
func (d *instance) Check(ctx context.Context) []api.Finding {
	f := d.facts()
	if server.ByViewer(ctx) {
		f.Code = ""
	}
	return checkup.Findings(f)
}

// keepScreen shows on the consoles how this host is reached and paired, whenever that changes. What isn't there yet is no
// trouble until a host has had the time to get an address.
func (d *instance) keepScreen(ctx context.Context) {
	host := d.consoleHost()
	for _, path := range platform.Keyboards() {
		go keepDialog(ctx, host, path) // not waited for: it confirms its change to the next instance
	}
	last, patience := "", time.Now().Add(screenPatience*d.opt.Poll)
	for {
		f := d.facts()
		settled := len(f.Addresses) > 0 || last != "" || time.Now().After(patience)
		if text := checkup.Screen(f) + hostconsole.Hint; settled && text != last {
			last = text
			d.opt.Screen(text)
		}
		if !supervise.Sleep(ctx, screenEvery) {
			return
		}
	}
}

// consoleHost is this host for the dialog that sets its address.
func (d *instance) consoleHost() hostconsole.Host {
	door := login.New(d.password) // without users: only the host's own password counts
	return hostconsole.Host{
		Settings: service.Dial(d.opt.Services),
		Screen: func() (string, bool) {
			f := d.facts()
			text := checkup.Screen(f)
			return text + hostconsole.Hint, f.Password != "" && strings.Contains(text, "\n  password     "+f.Password+"\n")
		},
		Authenticate: func(password string) error {
			session, err := door.Enter(time.Now(), netip.IPv6Loopback(), password)
			door.Leave(session)
			return err
		},
	}
}

// keepDialog serves one console. Many servers lack a serial port, so a failure isn't reported.
func keepDialog(ctx context.Context, host hostconsole.Host, path string) {
	for {
		if line, err := platform.OpenKeyboard(path); err == nil {
			_ = host.Serve(ctx, line) // a line that was hung up is opened again
		}
		if !supervise.Sleep(ctx, reopenEvery) {
			return
		}
	}
}

// keepBeside asks the programs beside the daemon what they add to the check of the host.
func (d *instance) keepBeside(ctx context.Context) {
	for {
		ask, cancel := context.WithTimeout(ctx, besideLimit)
		list := service.Check(ask, d.opt.Services)
		if u, err := service.Update(ask, d.opt.Services); err == nil { // else the last answer holds
			d.update.Store(&u)
		}
		cancel()
		d.beside.Store(&list)
		if !supervise.Sleep(ctx, besideEvery) {
			return
		}
	}
}

// keepAlive promises, for as long as this daemon's state can be had, that it is at work: a host whose daemon hangs is
// restarted. That its volume, its partner or its own disk doesn't answer is no reason: guests may run on without. So
// nothing here waits for any of them.
func (d *instance) keepAlive(ctx context.Context) {
	const name = "hvd"
	defer func() {
		if err := alive.End(d.opt.Alive, name); err != nil {
			d.report.Log("the watchdog: " + err.Error())
		}
	}()
	for {
		d.pairer.host.State()
		d.fleet.List()
		d.volume.State()
		d.link.State()
		d.config()
		if err := alive.Beat(d.opt.Alive, name); err != nil {
			d.report.LogChange("alive", "the watchdog can't be told that this daemon works: "+err.Error())
		}
		if !supervise.Sleep(ctx, alive.BeatEvery) {
			return
		}
	}
}

// volumeLine is "ok", or why VMs can't start on the volume.
func (d *core) volumeLine() string {
	line, outdated := d.volume.State().Line, d.ledger.Refusal()
	if line == "ok" && outdated != nil {
		return outdated.Line
	}
	return line
}
