// Package daemon is a host: it keeps the shared volume open, runs one process for each VM that is
// defined there, and serves the host's API.
//
// This package only creates the parts and connects them (wiring.go). Each feature is a package under
// internal, and hvd/README.md lists them. What a host may do is decided by internal/admit, and what
// happens to a VM by its two processes, one on each host (hvd/vmproc).
//
// Some settings apply only when all parts are created anew. Run then starts another instance in the
// same process; what must outlive that is in lasting.
//
// Nothing that is missing ends the daemon. Without /perm it uses a key in memory and serves only this
// host, without a valid host.json it takes a name from its key, and without KVM or a volume it runs no
// VM. It logs each of these once, reports it in the API, and keeps trying.
//
// # Files
//
//	/perm/duet/host.json      see hvd/hostcfg
//	/perm/duet/pair.json      the same: the partner
//	/perm/duet/settings.json  see internal/settings
//	/perm/duet/host.key       see hvd/hostkey
//	/perm/duet/token          the same: the API's, if host.json names none
//	/perm/duet/users.json     see login; accounts.json has the passwords and second factors
//	/perm/duet/events.log     see internal/journal
//	/perm/duet/alerts.json    see hvd/hostcfg; .alerts-ledger.json: see internal/monitor/notify
//	/perm/duet/proxy.json     see hvd/proxy
//	/perm/duet/continuity.json  see internal/storage/continuity
//	/perm/duet/.ends.json     why VMs stay off, see internal/fleet
//	/perm/duet/audit/         see internal/users/audit
//	/perm/duet/history/       see internal/monitor/historyfile
//	/perm/duet-secrets/       backup.json, see hvd/hostcfg, and move.json: VMs' processes can't read it
//	/perm/duet-secrets/.backups.json  the state of the schedule, see internal/vms/backups
//	/perm/gokr-pw.txt         the password of the host's page, and of gokrazy's
//	/perm/duet/mirror.json    the mirror's last scrub, replaced disks, generation and vote
//	/run/duet/mirror.d/       the sockets of "hvd mirror", see internal/mirrorctl
//	/run/duet/<vm>/           the VM's sockets, see vmsock
//	/run/duet/shutdown.*      a shutdown in progress, see internal/power and vmsock.Hold
//	/run/duet-services/       sockets of the programs beside the daemon, see hvd/api/service
//	/run/duet/host.key        a key that is kept in memory
//	/run/duet/token           the same: a token, where /perm is full
package daemon

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/alive"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/power"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/sensors"
	"github.com/duet-ft/duet/hvd/proxy"
)

const (
	// DefaultEvents is where a host keeps its events.
	DefaultEvents = "/perm/duet/events.log"
	// DefaultPassword has the web UI's password, which appliance/init creates at the first boot.
	DefaultPassword = "/perm/gokr-pw.txt"
	// DefaultCertificates is where appliance/init puts a certificate for the web UI, if there is one.
	DefaultCertificates = "/etc/ssl"
)

// Options are where a daemon finds things. What is zero gets the default that is named.
type Options struct {
	Config string // host.json; hostcfg.DefaultPath
	Key    string // host.key; hostkey.DefaultPath
	Token  string // the token that the host makes; hostkey.DefaultToken
	Events string // DefaultEvents
	// Password is the file with the page's password; DefaultPassword.
	Password string
	// Certificates is the directory with the page's certificate, if somebody gave the host one; DefaultCertificates.
	Certificates string
	RunDir       string // /run/duet, or duet in the directory for temporary files where that isn't writable
	Version      string // of the image, for Host.Version
	ReleaseDate  string // as api.ReleaseDate, for Status.OldRelease; without it the release never ages
	Build        string // for Host.Build
	Guests       string // for Host.Guests
	// Services is where the programs beside the daemon listen, and the daemon for them; service.Dir.
	Services string
	// Alive is where the host's watchdog looks; alive.Dir.
	Alive string

	// Log is told what to tell people, line by line; standard error.
	Log func(line string)
	// Command is the program that runs a VM; this program with "vm NAME".
	Command func(c Child) (path string, args []string)
	// MirrorCommand is the program that calls RunMirror; this program with "mirror".
	MirrorCommand func() (path string, args []string)
	// Disks are the host's own, for a mirror; those of this machine.
	Disks Disks
	// Listen opens the API's listener, on this host only if local; TCP port api.Port.
	Listen func(local bool) (net.Listener, error)
	// Hardware looks at the host; it opens /dev/kvm.
	Hardware func() (platform.Hardware, error)
	// NICs are the host's network interfaces, looked at each second; physical ones.
	NICs func() []checkup.NIC
	// Sensors measure how fit the host is; those of this machine.
	Sensors power.Sensors
	// Addresses are those at which the host's API can be reached; the management network's.
	Addresses func() []string
	// Link runs the hosts' own session until ctx ends; by ftlink/session.
	Link func(ctx context.Context, cfg session.Config) error
	// Screen shows a text to whoever stands before the host; on its consoles.
	Screen func(text string)
	// Open logs in to the volume; by iSCSI.
	Open func(ctx context.Context, l storage.Login) (storage.Store, error)
	// PowerOff switches the host off; by ACPI on a Duet host, and not at all on another computer.
	PowerOff func() error

	// ConfirmWithin is how long a change of network or storage is on trial; api.ConfirmWithin.
	ConfirmWithin time.Duration
	// StaleAfter is how long a VM that is held must not have changed to be a dead host's; define.StaleAfter.
	StaleAfter time.Duration
	// Poll is how often definitions and host.json are looked at; 3 s. Retry is the pause after a failure; 5 s.
	Poll, Retry time.Duration
}

// Child says which VM a process is for, and where it finds its things.
type Child struct {
	Name   string // of the VM
	Config string // path of host.json
	Key    string // path of the host's key
	RunDir string // the VM's own directory, where it serves its sockets
}

func (o *Options) defaults() {
	o.Config = cmp.Or(o.Config, hostcfg.DefaultPath)
	o.Key = cmp.Or(o.Key, hostkey.DefaultPath)
	o.Token = cmp.Or(o.Token, hostkey.DefaultToken)
	o.Events = cmp.Or(o.Events, DefaultEvents)
	o.Password = cmp.Or(o.Password, DefaultPassword)
	o.Certificates = cmp.Or(o.Certificates, DefaultCertificates)
	o.Version = cmp.Or(o.Version, "unknown")
	o.Services = cmp.Or(o.Services, service.Dir)
	o.Alive = cmp.Or(o.Alive, alive.Dir)
	if o.Log == nil {
		o.Log = func(line string) { fmt.Fprintln(os.Stderr, line) }
	}
	if o.Command == nil {
		o.Command = ownCommand
	}
	if o.Disks == nil {
		o.Disks = localdisk.Host{}
	}
	if o.Listen == nil {
		o.Listen = listen
	}
	if o.Hardware == nil {
		o.Hardware = platform.Measure
	}
	if o.NICs == nil {
		o.NICs = platform.NICs
	}
	if o.Sensors == nil {
		o.Sensors = sensors.Host{Root: os.DirFS("/"), Bridge: hostcfg.Bridge}
	}
	if o.Addresses == nil {
		o.Addresses = platform.Addresses
	}
	if o.Link == nil {
		o.Link = link.Dial
	}
	if o.Screen == nil {
		o.Screen = platform.Show
	}
	if o.Open == nil {
		o.Open = storage.Open
	}
	if o.PowerOff == nil {
		o.PowerOff = power.ACPI()
	}
	o.ConfirmWithin = cmp.Or(o.ConfirmWithin, api.ConfirmWithin)
	o.StaleAfter = cmp.Or(o.StaleAfter, define.StaleAfter)
	o.Poll, o.Retry = cmp.Or(o.Poll, 3*time.Second), cmp.Or(o.Retry, 5*time.Second)
}

// ownCommand runs a VM by this very program.
func ownCommand(c Child) (string, []string) {
	return self(), []string{"vm", "--config", c.Config, "--key", c.Key, "--run", c.RunDir, c.Name}
}

// self is the path of this program.
func self() string {
	if path, err := os.Executable(); err == nil {
		return path
	}
	return os.Args[0]
}

func listen(local bool) (net.Listener, error) {
	host := ""
	if local {
		host = "127.0.0.1"
	}
	return net.Listen("tcp", net.JoinHostPort(host, fmt.Sprint(api.Port)))
}

// Run is the daemon, until ctx ends. It fails only where nothing at all can work.
func Run(ctx context.Context, o Options) error {
	o.defaults()
	run, err := makeRunDir(o.RunDir)
	if err != nil {
		return fmt.Errorf("no directory for sockets: %w", err)
	}
	o.RunDir = run
	open := o.Open
	o.Open = func(ctx context.Context, l storage.Login) (storage.Store, error) {
		l.RunDir = run
		return open(ctx, l)
	}
	proxy.Use(o.Config)
	_ = os.Mkdir(filepath.Dir(o.Events), 0o700) // Open says what is wrong; a machine without /perm gets none
	events := journal.Open(o.Events, func(err error) {
		if err == nil {
			o.Log("events are kept in " + o.Events + " again")
			return
		}
		o.Log(fmt.Sprintf("events are kept in memory only, until %s can be written: %s", o.Events, api.OneLine(err.Error())))
	})
	defer events.Close()
	kept := newLasting(o, events)
	defer kept.close()
	for ctx.Err() == nil {
		d, err := newInstance(o, kept)
		if err != nil {
			return err
		}
		d.run(ctx)
	}
	return nil
}

// makeRunDir makes the directory for VMs' sockets.
func makeRunDir(dir string) (string, error) {
	if dir != "" {
		return dir, service.MakeDir(dir)
	}
	if err := service.MakeDir("/run/duet"); err == nil {
		return "/run/duet", nil
	}
	dir = filepath.Join(os.TempDir(), "duet")
	return dir, service.MakeDir(dir)
}
