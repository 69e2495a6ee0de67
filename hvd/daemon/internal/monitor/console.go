package monitor

import (
	"context"
	"net/netip"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostconsole"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/platform"
)

const (
	// screenEvery is how often the consoles' text may change.
	screenEvery = 2 * time.Second
	// screenPatience is for how many polls the first text waits for an address.
	screenPatience = 5
	// reopenEvery is the pause after a console has failed.
	reopenEvery = 10 * time.Second
)

// RunConsoles shows how to reach and pair this host whenever that changes, and serves the dialog
// for its address, until ctx ends. The first text waits a while for an address, so that a host that
// is still booting doesn't show a fault.
func (m *Monitor) RunConsoles(ctx context.Context, servicesDir string, show func(text string)) {
	host := m.ConsoleHost(servicesDir)
	for _, path := range platform.Keyboards() {
		go keepDialog(ctx, host, path) // It outlives this call, to confirm after a restart.
	}
	last, patience := "", time.Now().Add(screenPatience*m.cfg.Poll)
	for {
		f := m.facts()
		settled := len(f.Addresses) > 0 || last != "" || time.Now().After(patience)
		if text := checkup.Screen(f) + hostconsole.Hint; settled && text != last {
			last = text
			show(text)
		}
		if !supervise.Sleep(ctx, screenEvery) {
			return
		}
	}
}

// ConsoleHost returns what the dialog needs of this host.
func (m *Monitor) ConsoleHost(servicesDir string) hostconsole.Host {
	door := login.New(m.cfg.Identity.Password) // Only the host's own password counts here.
	return hostconsole.Host{
		Settings: service.Dial(servicesDir),
		Screen: func() (string, bool) {
			f := m.facts()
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
			_ = host.Serve(ctx, line) // A line that was hung up is opened again.
		}
		if !supervise.Sleep(ctx, reopenEvery) {
			return
		}
	}
}
