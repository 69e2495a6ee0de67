package monitor

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// facts gathers the input of the host's health check.
func (m *Monitor) facts() checkup.Facts {
	now := time.Now()
	p := m.cfg.Pairing()
	link, cfg, credentials := m.cfg.Link.State(), m.cfg.Loaded.Config(), m.cfg.Identity.Credentials()
	h, kvm := m.cfg.KVM.State()
	f := checkup.Facts{
		Name: m.name, Version: m.cfg.Version, Port: api.Port, Local: credentials.Token == "", Fingerprint: api.Fingerprint(m.cfg.Identity.PublicKey()),
		Certificate: credentials.SHA256,
		CPU:         h.CPU, Virtual: h.Virtual, Nested: h.Nested, Microcode: h.Microcode, KVM: kvm, Locator: h.Locator, Why: h.LocatorWhy,
		MemoryMiB: h.MemoryMiB, Volume: m.cfg.Storage.Line(), Perm: m.cfg.Identity.KeyProblem, Now: now, Session: link.Session,
		Undriven: h.Undriven,
		Detour:   link.Path == session.Management,
		Code:     p.Code.String(), CodeUntil: p.Until, CodeWhy: p.Why,
	}
	if given := credentials.Browsers.Leaf; given != nil { // The host's own certificate has no leaf.
		f.CertificateEnds = given.NotAfter
	}
	if !m.cfg.Store.PasswordChosen() {
		f.Password = m.cfg.Identity.Password()
	}
	if u := m.cfg.Programs.Update(); u.Failed {
		f.Update = u.Last
	}
	f.Beside = append(m.cfg.Power.Findings(), m.cfg.Programs.Findings()...)
	if cfg.Token == "" {
		f.Token = credentials.Token
	}
	fit, counters := m.cfg.Power.Fitness()
	f.Unfit, f.Errors = fit.Why, counters
	f.Settings, f.Pending = cfg.Warnings, m.cfg.Store.Warnings()
	f.OnTrial, f.Waiting = m.cfg.Store.OnTrial(), m.cfg.Store.Waiting()
	f.Addresses = m.cfg.Addresses()
	if cfg.Peer != nil {
		f.Peer = cfg.Peer.Name
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(filepath.Dir(m.cfg.HostJSON), &fs); err == nil {
		f.PermFree, f.PermSize = int64(fs.Bavail)*fs.Bsize, int64(fs.Blocks)*fs.Bsize
		f.PermInMemory = platform.InMemory(filepath.Dir(m.cfg.HostJSON))
		if f.Perm == "" && m.cfg.HostJSON == hostcfg.DefaultPath {
			f.Perm = platform.Damaged(fs)
		}
	}
	var tx unix.Timex
	if _, err := unix.Adjtimex(&tx); err == nil {
		f.Synced = tx.Status&unix.STA_UNSYNC == 0
	}
	f.NICs, f.Absent = m.nics()
	f.Direct = cfg.Direct
	return f
}

// NICs returns the host's network interfaces, each with its use.
func (m *Monitor) NICs() []checkup.NIC {
	nics, _ := m.nics()
	return nics
}

// nics also returns those that the settings name and the host lacks.
func (m *Monitor) nics() (nics []checkup.NIC, absent []string) {
	cfg, heard := m.cfg.Loaded.Config(), m.cfg.Pairing().Heard
	direct := cfg.Direct
	if len(heard) > 0 {
		direct = cmp.Or(direct, heard[0].NIC)
	}
	nics, absent = platform.UsedNICs(cfg, m.cfg.NICs())
	for i := range nics {
		n := &nics[i]
		if n.Name == cmp.Or(direct, hostcfg.UsualDirect) && n.Use == "" {
			n.Use = platform.Direct
		}
		for _, other := range heard {
			if other.NIC == n.Name {
				n.Heard = append(n.Heard, other.Name)
			}
		}
	}
	return nics, absent
}

// Check implements ops.CheckHost.
func (m *Monitor) Check(ctx context.Context) []api.Finding {
	f := m.facts()
	if server.ByViewer(ctx) {
		f.Code = ""
	}
	return checkup.Findings(f)
}
