package daemon

import (
	"context"
	"path/filepath"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/mirrorctl"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
	"github.com/duet-ft/duet/hvd/daemon/internal/power"
	"github.com/duet-ft/duet/hvd/daemon/internal/power/nut"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/system"
	"github.com/duet-ft/duet/hvd/daemon/internal/users"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/disks"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/internal/mirror"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/usage"
	"github.com/duet-ft/duet/hvd/volume"
)

// lasting is what outlives an instance.
type lasting struct {
	events   *journal.Journal
	settings *settings.Store
	mirror   *mirrorctl.Process
	users    *users.Store // nil until the first instance has an identity
}

func newLasting(o Options, events *journal.Journal) *lasting {
	files := hostset.Files{
		Config: o.Config, Password: o.Password, Booted: o.Certificates,
		Certificates: filepath.Join(filepath.Dir(o.Password), "ssl"),
	}
	return &lasting{
		events:   events,
		settings: &settings.Store{Files: files, Services: o.Services, ConfirmWithin: o.ConfirmWithin},
	}
}

func (k *lasting) close() {
	if k.users != nil {
		k.mirror.Close()
		k.users.Audit.Close()
	}
}

// instance is the daemon's parts for one host.json. No part refers to it: each gets what it needs
// in its Config. Where two parts need each other, the earlier one gets a closure, which must not be
// called before run.
type instance struct {
	opt  Options
	kept *lasting
	ops  ops.Table // each part registers its own operations

	identity *system.Identity
	loaded   *settings.Loaded
	report   *journal.Reporter
	gate     *admit.Gate
	kvm      *system.KVM
	programs *system.Programs
	link     *link.Link
	fleet    *fleet.Fleet
	volume   *storage.Session

	partner  *partner.Service
	jobs     *jobs.Table
	disks    *disks.Jobs
	vms      *vms.Actions
	backups  *backups.Service
	storage  *storage.Service
	settings *settings.Service
	mirror   *mirrorctl.Service
	power    *power.Service
	users    *users.Service
	monitor  *monitor.Monitor
}

func newInstance(o Options, kept *lasting) (*instance, error) {
	d := &instance{opt: o, kept: kept, ops: ops.Table{}}
	if err := d.identify(); err != nil {
		return nil, err
	}
	// The link sends the monitor's view of this host, and passes the partner's to package partner.
	var reported struct {
		*monitor.Monitor
		*partner.Service
	}
	d.link = link.New(link.Config{
		Self:     session.Identity{Name: d.identity.Name, Key: d.identity.Key},
		Settings: d.loaded.Config, Dial: o.Link, Report: d.report, Host: &reported,
	})
	d.gate = admit.NewGate(func() admit.Hosts { return admit.Hosts{Self: d.identity.Name, Partner: d.link.Partner()} })
	d.kvm = system.NewKVM(o.Hardware, d.gate, d.report)
	inMemory := func() bool { return platform.InMemory(filepath.Dir(o.Config)) }
	d.programs = system.NewPrograms(system.Sockets(o.Services), inMemory, d.gate, d.ops)
	d.addFleet()
	if err := d.addPartner(); err != nil {
		return nil, err
	}
	d.addVolume()
	d.addVMs()
	d.addStorage()
	d.addSettings()
	d.addMirror()
	d.addPower()
	d.addMonitor()
	d.users = users.New(d.identity.Name, kept.users, d.link, d.report)
	reported.Monitor, reported.Service = d.monitor, d.partner

	v020.Serve(d.link, v020.Host{
		Configure: d.settings.Configure, History: d.monitor.ShareHistory, Events: d.report.Events,
		Audit: kept.users.Audit.Numbered, Users: kept.users.Users.File,
	})
	// The order matters: an operation is admitted by the host that it is forwarded to.
	d.ops.Admit(d.gate)
	partner.Forwarder{Name: d.identity.Name, Link: d.link, Older: v020.Operations(d.link, d.vms.PartnerAPI)}.Wrap(d.ops)
	d.monitor.QualifyProtection(d.ops)
	return d, nil
}

// identify applies the staged settings, and loads the key, host.json and the users.
func (d *instance) identify() error {
	o, kept := d.opt, d.kept
	log := func(line string) { o.Log(api.OneLine(line)) }
	d.identity = system.LoadKey(system.Files{
		Key: o.Key, Token: o.Token, Password: o.Password, RunDir: o.RunDir,
		Certificates: [2]string{kept.settings.Files.Certificates, o.Certificates},
	}, log)
	if err := kept.settings.Apply(hostkey.Name(d.identity.PublicKey())); err != nil {
		log("settings: " + err.Error())
	}
	d.loaded = settings.Load(o.Config)
	if err := d.identity.Identify(d.loaded.Config()); err != nil {
		return err
	}
	d.report = journal.NewReporter(d.identity.Name, kept.events, o.Log)
	if kept.users != nil {
		return nil
	}
	// The audit log has a directory of its own, which the host backups of all releases leave out.
	kept.users = users.Open(filepath.Dir(o.Key), filepath.Join(filepath.Dir(o.Events), "audit"), d.identity.Password, log)
	kept.mirror = &mirrorctl.Process{Log: o.Log, Command: o.MirrorCommand}
	if key := d.identity.KeyPath; o.MirrorCommand == nil {
		kept.mirror.Command = func() (string, []string) {
			return self(), []string{"mirror", "--config", o.Config, "--key", key, "--run", o.RunDir}
		}
	}
	return nil
}

func (d *instance) host(ctx context.Context) api.Host { return d.monitor.Host(ctx) }

func (d *instance) addFleet() {
	d.fleet = fleet.New(fleet.Config{
		RunDir: d.opt.RunDir, Log: d.opt.Log, Report: d.report, Gate: d.gate,
		Ends:     filepath.Join(filepath.Dir(d.opt.Key), ".ends.json"), // backups skip dot files
		Ended:    func() { d.volume.Wake() },
		Proof:    func(def volume.Definition) stamp.Proof { return d.storage.Ledger.Proof(def) },
		WentBack: func(def volume.Definition, lacks stamp.Proof) { d.storage.Ledger.Report(def, lacks) },
		Event:    func(e api.Event) { d.storage.Observe(e) },
		Command: func(name, dir string) (string, []string) {
			return d.opt.Command(Child{Name: name, Config: d.opt.Config, Key: d.identity.KeyPath, RunDir: dir})
		},
	})
}

func (d *instance) addPartner() (err error) {
	d.partner, err = partner.NewService(partner.ServiceConfig{
		HostJSON: d.opt.Config, Identity: d.identity, Settings: d.loaded.Config, Reload: d.loaded.Reload,
		MarkNew: d.kept.settings.MarkNew, ReleaseStays: d.programs.ReleaseStays, Host: d.host, NICs: d.opt.NICs,
		WakeVolume: func() { d.volume.Wake() },
		Fleet:      d.fleet, Gate: d.gate, Link: d.link, Report: d.report,
	}, d.ops)
	return err
}

func (d *instance) addVolume() {
	var tender disks.Tender
	d.volume = storage.New(storage.Config{
		Settings: d.loaded.Config, Open: d.opt.Open, Poll: d.opt.Poll, Retry: d.opt.Retry, Gate: d.gate, Report: d.report,
		Unnamed: d.partner.TakeDHCPOffer, Extents: d.partner.Extents,
		MakeRoom: func(ctx context.Context, draft volume.Draft) { d.disks.MakeRoom(ctx, draft) },
		GiveUp:   func(final bool) { d.disks.Cancel(final) },
		Read:     func(ctx context.Context, v *volume.Volume) (volume.Contents, error) { return d.storage.Read(ctx, v) },
		Defined: func(ctx context.Context, v *volume.Volume, c volume.Contents) {
			d.mirror.SetContents(c, v.Blocks())
			d.fleet.Follow(c, d.kvm.Hardware().MemoryMiB)
			if d.gate.Check(ctx, admit.ChangeVolume) == nil {
				tender.Tend(ctx, d.disks, v, c)
			}
		},
	})
}

func (d *instance) addVMs() {
	name := d.identity.Name
	d.jobs = vms.NewJobs(name, d.gate, d.report)
	d.jobs.Gap = 2 * d.opt.Poll
	d.disks = disks.New(disks.Config{
		Jobs: d.jobs, Volume: d.volume, Partner: d.link, Report: d.report, Extents: d.partner.Extents,
		Keeper: define.Keeper(nexus.Initiator(name)), StaleAfter: d.opt.StaleAfter,
		Publish:            func(ctx context.Context, vm string) { d.vms.PublishDisks(ctx, vm) },
		StopPartnerReading: func(ctx context.Context, vm string) { d.vms.StopPartnerReading(ctx, vm) },
		EndPartnerScratch:  func(ctx context.Context, id string) { d.vms.EndPartnerScratch(ctx, id) },
		OnMirror:           func() bool { return d.loaded.Config().Volume.IsMirror() },
		Drives:             func() disks.Drives { return d.vms },
		Halted:             func(ctx context.Context, vm string) bool { return d.vms.Halted(ctx, vm) },
	})
	_, d.vms = vms.New(vms.Config{
		Host: name, Certificate: &d.identity.Certificate, Settings: d.loaded.Config, CPUs: d.kvm.CPUs, Partner: d.partner.Abilities,
		Drained:   func() bool { return d.power.Drained() },
		Status:    func(ctx context.Context) api.Status { return d.monitor.Status(ctx) },
		EndTrial:  func(ctx context.Context) error { return d.settings.ConfirmByStart(ctx) },
		Renaming:  func(ctx context.Context, rename func() error) error { return d.settings.Renaming(ctx, rename) },
		Refresh:   func(ctx context.Context) { d.storage.Refresh(ctx) },
		Memory:    func() int { return max(0, d.kvm.Hardware().MemoryMiB-d.mirror.ReservedMiB()) },
		LacksOfV3: func() string { return d.kvm.Hardware().LacksOfV3 },
		Gate:      d.gate, Report: d.report, Fleet: d.fleet, Volume: d.volume, Disks: d.disks, Link: d.link,
	})
	d.jobs.WatchMemory(func() admit.Memory {
		free, _ := usage.OfHost()
		return admit.Memory{Free: int(free >> 20), Unpromised: d.vms.UnpromisedMiB()}
	})
	d.disks.Register(d.ops)
	d.vms.Register(d.ops)
	d.backups = d.vms.RegisterJobs(d.ops, d.jobs).NewBackups(d.ops, d.opt.Config, d.opt.Poll)
}

func (d *instance) addStorage() {
	d.storage = storage.NewService(storage.ServiceConfig{
		Name: d.identity.Name, Dir: filepath.Dir(d.opt.Config), Poll: d.opt.Poll, Settings: d.loaded.Config,
		Open: d.opt.Open, Extents: d.partner.Extents, VMs: d.vms.VMs, Act: d.vms.Act,
		LastVMs: func() []api.VM { return d.vms.Last().VMs },
		Session: d.volume, Fleet: d.fleet, Gate: d.gate, Link: d.link, Report: d.report,
	}, d.ops)
}

// rebootHost implements ops.RebootHost. The updater asks the policy, and moves the VMs away.
func (d *instance) rebootHost(ctx context.Context, _ string, force bool) (api.Update, error) {
	updater := service.Dial(d.opt.Services)
	defer updater.Close()
	return updater.Restart(ctx, force)
}

func (d *instance) addSettings() {
	ops.RebootHost.Register(d.ops, d.rebootHost)
	d.settings = settings.New(settings.Config{
		Name: d.identity.Name, Poll: d.opt.Poll, Loaded: d.loaded, Store: d.kept.settings,
		AnnounceName: d.partner.AnnounceName, Addresses: d.opt.Addresses, Definitions: d.fleet.Definitions,
		Drained: func() bool { return d.power.Drained() },
		NICs:    func() []checkup.NIC { return d.monitor.NICs() },
		Restart: func(ctx context.Context) error {
			_, err := d.rebootHost(ctx, "", false)
			return err
		},
		Changed: func(diff hostset.Values) {
			if err := d.identity.LoadCredentials(d.loaded.Config()); err != nil {
				d.report.Log(err.Error())
			}
			if diff.Has(hostset.Alerts) {
				d.monitor.ReloadAlerts()
			}
			if diff.Has(hostset.Backup) {
				d.backups.Reload()
			}
		},
		Volume: d.volume, Storage: d.storage, Gate: d.gate, Link: d.link, Report: d.report,
	}, d.ops)
}

func (d *instance) addMirror() {
	o := d.opt
	d.mirror = mirrorctl.New(mirrorctl.Config{
		Name: d.identity.Name, HostJSON: o.Config, RunDir: o.RunDir, Poll: o.Poll, Retry: o.Retry, Settings: d.loaded.Config,
		Damaged: func() bool { problem, _ := d.loaded.Problems(); return problem != "" },
		Open:    o.Open, VMs: d.vms.VMs, ExportDisk: d.disks.ExportDisk, PartnerAPI: d.vms.PartnerAPI,
		Process: d.kept.mirror, Client: mirror.Client{Dir: nexus.MirrorDir(o.RunDir)}, Disks: o.Disks, Change: d.settings,
		Volume: d.volume, Storage: d.storage, Jobs: d.jobs, Gate: d.gate, Link: d.link, Report: d.report,
	}, d.ops)
}

func (d *instance) addPower() {
	o := d.opt
	d.power = power.New(power.Config{
		Name: d.identity.Name, HostJSON: o.Config, RunDir: o.RunDir, Poll: o.Poll, Retry: o.Retry, Settings: d.loaded.Config,
		Off: o.PowerOff, Host: d.host, VMs: d.vms.VMs, NICs: o.NICs,
		Warn: func(ctx context.Context) { d.monitor.SendAlerts(ctx) },
		Flush: func() {
			d.monitor.SaveHistory()
			d.storage.Flush()
			d.report.Close()
			d.kept.users.Audit.Close()
		},
		Fleet: d.fleet, Mirror: d.mirror, UPS: new(nut.Client), Sensors: o.Sensors, Gate: d.gate, Link: d.link, Report: d.report,
	}, d.ops)
}

func (d *instance) addMonitor() {
	o := d.opt
	d.monitor = monitor.New(monitor.Config{
		Version: o.Version, ReleaseDate: o.ReleaseDate, Build: o.Build, Guests: o.Guests, HostJSON: o.Config, Poll: o.Poll,
		HistoryDir: filepath.Join(filepath.Dir(o.Events), "history"), NICs: o.NICs, Addresses: o.Addresses,
		Mirror: d.mirror.Status, Backups: d.backups.Facts, Differences: d.settings.Differences, Pairing: d.partner.Search.State,
		Spool: d.disks.Spool, Identity: d.identity, KVM: d.kvm, Programs: d.programs, Loaded: d.loaded, Store: d.kept.settings, Power: d.power,
		Fleet: d.fleet, VMs: d.vms, Volume: d.volume, Storage: d.storage, Link: d.link, Report: d.report,
	}, d.ops)
}
