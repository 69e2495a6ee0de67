package daemon

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage/continuity"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/disks"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/daemon/survey"
	"github.com/duet-ft/duet/hvd/internal/fitness"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
	"github.com/duet-ft/duet/hvd/volume"
)

// collectEvery is how often the VMs' processes are asked for events.
const collectEvery = 2 * time.Second

// briefEvery is how often they are told what is new to them, unless Options.Poll is shorter.
const briefEvery = time.Second

// core is what the parts of the daemon share. A part gets anything else as an argument.
type core struct {
	opt Options
	ops ops.Table // each part registers its own
	identity
	*settings
	report *journal.Reporter
	*lasting
	kvm         *kvm
	fleet       *fleet.Fleet
	volume      *storage.Session
	ledger      *continuity.Ledger
	*disks.Jobs // on the VMs' disks
	jobs        *pairJobs
	surveyor    survey.Surveyor
	link        *link.Link
	*vms.Definitions
	*vms.Actions

	listed            atomic.Pointer[listing]    // the latest
	update            atomic.Pointer[api.Update] // the update service's last answer
	drainedToShutDown atomic.Bool
	bar               atomic.Pointer[bar]
	spared            atomic.Pointer[sync.Map] // see readVolume
	forcedAt          atomic.Pointer[time.Time]
}

// instance is the daemon with one host.json. It makes and runs the parts, and sums up their state.
type instance struct {
	*core
	pairer      *pairer
	configurer  *configurer
	health      health
	sharing     *sharing
	writeErrors *writeErrors
	mover       *mover
	power       *power
	backups     *backups.Service
	components  *components
	alerter     *alerter
	meter       *meter
	beside      atomic.Pointer[[]api.Finding] // by the programs beside the daemon
}

// lasting is what outlives an instance, so that a change of the settings logs nobody out.
type lasting struct {
	users    *login.Users
	sessions *login.Door
	audit    *audit.Log

	mirrorProcess mirrorProcess
	mirrorView    mirrorView

	storeMu sync.Mutex // guards store
	store   *hostset.Store
	// These are copies of the store's state: see publish.
	trial, passwordChosen atomic.Bool
	unfinished            atomic.Pointer[[]string]
}

func newInstance(o Options, events *journal.Journal, kept *lasting) (*instance, error) {
	d := &instance{core: &core{opt: o, ops: ops.Table{}, lasting: kept}}
	d.configurer = &configurer{core: d.core, facts: d.facts, restart: make(chan struct{}, 1)}
	log := func(line string) { o.Log(api.OneLine(line)) }
	d.loadKey(o, log)
	undone := d.configurer.applyStaged(log)
	d.settings = readSettings(o.Config)
	if err := d.identify(o, d.config(), log); err != nil {
		return nil, err
	}
	d.report = journal.NewReporter(d.name, events, o.Log)
	d.configurer.reportUndone(undone)
	if kept.users == nil {
		kept.users = loadUsers(o.Key, d.report.Log)
		kept.sessions = login.New(func() string { return readPassword(o.Password) })
		kept.sessions.Users = kept.users
		kept.audit = openAudit(o)
	}
	d.kvm = newKVM(o.Hardware, d.report)
	d.fleet = fleet.New(fleet.Config{
		RunDir: o.RunDir, Log: o.Log, Report: d.report, Ended: func() { d.volume.Wake() },
		Barred:   func(vm string) *api.Error { return cmp.Or(d.barred(), d.sharing.bars(vm), d.outdatedFor(vm)) },
		Proof:    func(def volume.Definition) stamp.Proof { return d.ledger.Proof(def) },
		WentBack: func(def volume.Definition, lacks stamp.Proof) { d.ledger.Report(def, lacks) },
		Event: func(e api.Event) {
			d.writeErrors.hear(e)
			if e.Reason == pair.ReasonOff { // so that its last stamp is remembered at once
				d.volume.Wake()
			}
		},
		Command: func(name, dir string) (string, []string) {
			return o.Command(Child{Name: name, Config: o.Config, Key: d.keyPath, RunDir: dir})
		},
	})
	d.link = link.New(link.Config{
		Self: session.Identity{Name: d.name, Key: d.key}, Settings: d.config, Dial: o.Link, Report: d.report, Host: d,
	})
	d.ledger = d.newLedger()
	var tender disks.Tender
	d.volume = storage.New(storage.Config{
		Settings: d.config, Open: o.Open, Report: d.report, Poll: o.Poll, Retry: o.Retry, Barred: d.unbarred, Read: d.readVolume,
		Unnamed: func() { d.pairer.takeOffer() }, GiveUp: func(final bool) { d.Cancel(final) }, Extents: d.extentsAllowed,
		Defined: func(ctx context.Context, v *volume.Volume, c volume.Contents) {
			hardware, kvm := d.kvm.state()
			if d.onTrial() || d.configurer.restarting() { // so that the change can be undone at any time
				kvm = fleet.Unconfirmed
			}
			d.mirrorView.setContents(c, v.Blocks())
			d.fleet.Follow(c, kvm, hardware.MemoryMiB)
			if d.ledger.Refusal() == nil {
				tender.Tend(ctx, d.Jobs, v, c)
			}
		},
	})
	d.jobs = newPairJobs(d.core)
	d.jobs.Barred = d.unbarred
	d.Jobs = disks.New(disks.Config{
		Jobs: d.jobs.Table, Extents: d.extentsAllowed, Publish: d.publishDisks, StopPartnerReading: d.stopPartnerReading,
		Volume: d.volume, Partner: d.link, Report: d.report, Keeper: define.Keeper(nexus.Initiator(d.name)), StaleAfter: o.StaleAfter,
		Halted: func(ctx context.Context, vm string) bool { // a VM without a process has no session with the volume, either
			v := d.fleet.Find(vm)
			return (v == nil || v.State(ctx).Here() == api.HereNothing) && d.link.Halted(vm)
		},
	})
	d.Definitions, d.Actions = vms.New(vms.Config{
		Host: d.name, Certificate: &d.cert, Settings: d.config, Drained: d.drained, Status: d.Status, EndTrial: d.configurer.confirmForStart,
		Refresh:   d.refresh,
		Memory:    d.memoryForVMs,
		CPUs:      d.kvm.cpus,
		LacksOfV3: func() string { hardware, _ := d.kvm.state(); return hardware.LacksOfV3 },
		Partner:   d.partnerAbilities,
		Report:    d.report, Fleet: d.fleet, Volume: d.volume, Disks: d.Jobs, Link: d.link,
	})
	d.pairer = &pairer{identity: &d.identity, settings: d.settings, report: d.report, fleet: d.fleet, volume: d.volume, link: d.link, nics: o.NICs}
	d.addParts()
	return d, d.pairer.search()
}

func (d *instance) addParts() {
	d.components, d.alerter, d.meter = newComponents(d.core, d.Host, d.facts), newAlerter(d.core, d.Host), newMeter(d.core, d.Status)
	d.power, d.backups = newPower(d.core, d.flush), newBackups(d.core, newSnapshots(d.core))
	d.sharing, d.writeErrors = newSharing(d.core), newWriteErrors(d.core)
	d.configurer.sharing, d.configurer.pairer = d.sharing, d.pairer
	d.configurer.reloads = map[string]func(){hostset.Alerts: d.alerter.Reload, hostset.Backup: d.backups.Reload}
	d.configurer.register()
	d.mover = newMover(d.configurer)
	d.power.warn = func(ctx context.Context) {
		d.alerter.Flush(ctx, func(ctx context.Context) { d.alerter.observe(d.Status(ctx)) })
	}
	d.components.alerts = d.alerter.Components
	d.Jobs.Register(d.ops)
	d.Actions.Register(d.ops)
	d.registerReboot(d.Status)
	d.registerHost()
	d.serveAuditCalls()
	d.registerEvents()
	d.serveUserCalls()
	d.serve020()
	d.forwardOperations(d.operations020())
	d.qualifyProtection()
}

// flush saves what the host would lose with the power.
func (d *instance) flush() {
	d.meter.close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*refreshLimit)
	defer cancel()
	d.refresh(ctx)
	d.ledger.Flush(ctx)
}

// run serves until ctx ends; then all VM processes are gone.
func (d *instance) run(ctx context.Context) {
	d.report.Log(fmt.Sprintf("host %s, version %s, key %s", d.name, d.opt.Version, hex.EncodeToString(d.publicKey())))
	d.report.Log("API key fingerprint " + api.Fingerprint(d.publicKey()))
	host, pairing := d.problems()
	for _, p := range []string{host, d.keyProblem, pairing} {
		if p != "" {
			d.report.Log(p)
		}
	}
	for _, w := range d.config().Warnings {
		d.report.Log("host.json: " + w)
	}
	d.report.Emit(api.EventProcess, api.ReasonHostStarted, "", "version", d.opt.Version)
	d.mirrorProcess.follow(d.core)
	var all sync.WaitGroup
	all.Go(func() { d.configurer.watchMirror(ctx) })
	all.Go(func() { d.serveUsers(ctx) })
	all.Go(func() {
		d.serve(ctx, "API for this host's other programs", "", func() (net.Listener, error) { return service.Listen(d.opt.Services, service.Host) })
	})
	if !d.kvm.look() {
		all.Go(func() { // until VMs can run: KVM's modules may be late
			for supervise.Sleep(ctx, d.opt.Retry) && !d.kvm.look() {
			}
			d.volume.Wake()
		})
	}
	all.Go(func() { d.pairer.host.Run(ctx) })
	all.Go(func() { d.link.Run(ctx) })
	all.Go(func() { d.keepAlive(ctx) })
	all.Go(func() { d.sharing.run(ctx) })
	all.Go(func() { d.writeErrors.run(ctx) })
	all.Go(func() { d.ledger.Run(ctx) })
	all.Go(func() { d.mover.run(ctx) })
	all.Go(func() { d.keepFit(ctx) })
	all.Go(func() { d.power.run(ctx) })
	all.Go(func() { d.syncUsers(ctx) })
	all.Go(func() { d.configurer.keepShared(ctx) })
	all.Go(func() { d.keepBeside(ctx) })
	all.Go(func() { d.keepScreen(ctx) })
	all.Go(func() { d.components.run(ctx) })
	all.Go(func() { d.alerter.Run(ctx) })
	all.Go(func() { d.meter.run(ctx) })
	all.Go(func() { d.backups.Run(ctx) })
	all.Go(func() { d.monitor(ctx, d.alerter.observe, d.meter.observe, d.observeBackups) })
	all.Go(func() { d.volume.Run(ctx) })
	all.Go(func() {
		<-ctx.Done()
		d.jobs.Close()
	})
	all.Go(func() { d.fleet.AdmitTransfers(ctx) })
	all.Go(func() {
		for supervise.Sleep(ctx, collectEvery) {
			d.fleet.Collect(ctx)
		}
	})
	all.Go(func() {
		for supervise.Sleep(ctx, d.opt.Poll) {
			d.fleet.IntroduceLate(ctx)
		}
	})
	all.Go(func() {
		for supervise.Sleep(ctx, min(briefEvery, d.opt.Poll)) {
			own, other := d.link.OwnFitness(), d.link.State().Fitness
			host := upkeep.Brief{Rank: fitness.RankOf(own), Gateway: other.Answered > 0 && other.Gateway == own.Gateway}
			d.briefMirror(host)
			d.fleet.Brief(ctx, host, func(vm string) *api.Copy { c, _ := d.link.Copy(vm); return c })
		}
	})
	all.Wait()
	d.Cancel(true)
	d.fleet.Close()
}

// serveUsers serves the API on the network, or only to this host if it has no token.
func (d *instance) serveUsers(ctx context.Context) {
	token := d.credentials().token
	local := token == ""
	d.serve(ctx, "API", token, func() (net.Listener, error) {
		l, err := d.opt.Listen(local)
		if err == nil {
			line := "API on " + l.Addr().String()
			if local {
				line += " only, because host.json names no token and there is none of its own"
			}
			d.report.LogChange("API", line)
		}
		return l, err
	})
}

// serve serves the API on what listen returns until ctx ends, and tries again when it can't. name is what people know it by.
func (d *instance) serve(ctx context.Context, name, token string, listen func() (net.Listener, error)) {
	for {
		l, err := listen()
		if err == nil {
			err = server.Serve(ctx, l, d.serverConfig(token))
		}
		if ctx.Err() != nil {
			return
		}
		d.report.LogChange(name, fmt.Sprintf("no %s: %v", name, err))
		if !supervise.Sleep(ctx, d.opt.Retry) {
			return
		}
	}
}

func (d *instance) serverConfig(token string) server.Config {
	return server.Config{
		Current:     func() (string, *tls.Certificate) { c := d.credentials(); return c.token, &c.browsers },
		Certificate: d.cert, Token: token, Password: d.password, Sessions: d.sessions, Users: d.users, Audit: d.audit,
		Operations: d.ops, PairAudit: d.auditOfPair, Services: d.opt.Services, Log: d.report.Log,
		UserAdded: func(name, role string) {
			d.report.Emit(api.EventUser, api.ReasonUserAdded, "", "user", name, "role", role)
		},
		Partner: func() ed25519.PublicKey {
			if peer := d.config().Peer; peer != nil {
				return link.Key(peer)
			}
			return nil
		},
	}
}
