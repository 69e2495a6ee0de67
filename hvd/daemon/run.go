package daemon

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/internal/system"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/internal/fitness"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

const (
	// collectEvery is how often the VMs' processes are asked for events.
	collectEvery = 2 * time.Second
	// briefEvery is how often they get the state of the other VMs, unless Options.Poll is shorter.
	briefEvery = time.Second
)

// run runs all parts until ctx ends or the settings need another instance. When it returns, all VM
// processes have ended.
func (d *instance) run(ctx context.Context) {
	ctx, end := context.WithCancel(ctx)
	defer end()
	d.logStart()
	d.mirror.Follow()
	var all sync.WaitGroup
	for _, run := range []func(context.Context){
		d.serveUsers, d.servePrograms, d.link.Run, d.partner.Search.Run, d.programs.Run, d.storage.Run, d.mirror.Run,
		d.power.Run, d.users.Run, d.backups.Run, d.fleet.AdmitTransfers,
	} {
		all.Go(func() { run(ctx) })
	}
	all.Go(func() { d.settings.Run(ctx, end) })
	all.Go(func() { d.monitor.Run(ctx, func(s api.Status) { d.backups.Observe(s, d.fleet.UUID) }) })
	all.Go(func() { d.monitor.RunConsoles(ctx, d.opt.Services, d.opt.Screen) })
	all.Go(func() { system.FeedWatchdog(ctx, d.opt.Alive, d.report, d.probeLocks) })
	all.Go(func() {
		<-ctx.Done()
		d.jobs.Close()
	})
	every := func(period time.Duration, do func(context.Context)) {
		all.Go(func() {
			for supervise.Sleep(ctx, period) {
				do(ctx)
			}
		})
	}
	every(collectEvery, d.fleet.Collect)
	every(d.opt.Poll, d.fleet.IntroduceLate)
	every(min(briefEvery, d.opt.Poll), d.brief)
	// KVM's modules may be loaded after the daemon has started.
	for _, line := d.kvm.State(); line != "ok" && supervise.Sleep(ctx, d.opt.Retry); _, line = d.kvm.State() {
		if d.kvm.Probe() {
			d.volume.Wake()
		}
	}
	all.Wait()
	d.disks.Cancel(true)
	d.fleet.Close()
}

func (d *instance) logStart() {
	id := d.identity
	d.report.Log(fmt.Sprintf("host %s, version %s, key %s", id.Name, d.opt.Version, hex.EncodeToString(id.PublicKey())))
	d.report.Log("API key fingerprint " + api.Fingerprint(id.PublicKey()))
	hostJSON, pairing := d.loaded.Problems()
	for _, problem := range []string{hostJSON, id.KeyProblem, pairing} {
		if problem != "" {
			d.report.Log(problem)
		}
	}
	for _, warning := range d.loaded.Config().Warnings {
		d.report.Log("host.json: " + warning)
	}
	d.report.Emit(api.EventProcess, api.ReasonHostStarted, "", "version", d.opt.Version)
	d.kvm.Probe()
}

// probeLocks takes the locks that all work depends on, so that a deadlock trips the watchdog.
func (d *instance) probeLocks() {
	d.partner.Search.State()
	d.fleet.List()
	d.volume.State()
	d.link.State()
	d.loaded.Config()
}

// brief sends the hosts' fitness to the processes that race for the volume after a failure.
func (d *instance) brief(ctx context.Context) {
	own, other := d.link.OwnFitness(), d.link.State().Fitness
	b := upkeep.Brief{Rank: fitness.RankOf(own), Gateway: other.Answered > 0 && other.Gateway == own.Gateway}
	d.mirror.Brief(b)
	d.fleet.Brief(ctx, b, func(vm string) *api.Copy { c, _ := d.link.Copy(vm); return c })
}

// servePrograms serves the API to the programs beside the daemon, which need no token.
func (d *instance) servePrograms(ctx context.Context) {
	d.serve(ctx, "API for this host's other programs", "", func() (net.Listener, error) {
		return service.Listen(d.opt.Services, service.Host)
	})
}

// serveUsers serves the API on the network, or only to this host if it has no token.
func (d *instance) serveUsers(ctx context.Context) {
	token := d.identity.Credentials().Token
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

// serve serves the API on a listener until ctx ends, and retries after a failure. name is for the
// log.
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
		Current:     func() (string, *tls.Certificate) { c := d.identity.Credentials(); return c.Token, &c.Browsers },
		Certificate: d.identity.Certificate, Token: token, Password: d.identity.Password,
		Sessions: d.kept.users.Sessions, Users: d.kept.users.Users, Audit: d.kept.users.Audit,
		Operations: d.ops, PairAudit: d.users.AuditOfPair, Services: d.opt.Services, Log: d.report.Log,
		UserAdded: func(name, role string) {
			d.report.Emit(api.EventUser, api.ReasonUserAdded, "", "user", name, "role", role)
		},
		Partner: func() ed25519.PublicKey {
			if peer := d.loaded.Config().Peer; peer != nil {
				return link.Key(peer)
			}
			return nil
		},
	}
}
