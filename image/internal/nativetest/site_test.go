package nativetest

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/upstest"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/judge"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target/proxy"
)

// The pauses between two requests for a host's status, and between two of a client.
const statusEvery, writeEvery = time.Second, 200 * time.Millisecond

// Each busy counter has a client. One more client shares its writes among the others, so that a
// copy of the disk has blocks that were written seconds ago, and others that haven't been for long.
const (
	busyCounters, slowCounters, rareCounters = 3, 7, 8
	counters                                 = busyCounters + slowCounters + rareCounters
)

// databaseMiB is the part of the VM's disk that its load writes over and over.
const databaseMiB = 2

func rareCounter(turn int) int {
	if turn%16 == 0 {
		return busyCounters + slowCounters + turn/16%rareCounters
	}
	return busyCounters + turn%slowCounters
}

// site is a pair with its UPSes, its backup server, its owner's computer, clients and a judge.
type site struct {
	*pairlab.Pair
	t       *testing.T
	ctx     context.Context // ends with the first violation
	fail    context.CancelCauseFunc
	running sync.WaitGroup
	ups     *upstest.Server
	cli     *computer
	units   [2]hostcfg.Volume
	backups hostcfg.Backup

	seed     uint64
	random   *rand.Rand
	episodes []*episode
	// The newest copies of the VM, for the episode that uses the VM.
	snapshot, backup vmCopy
	backupsRead      map[string]bool
	// Old images, for the same episode.
	lun      image
	disks    [2]image
	replaced atomic.Int32 // hosts
	// Of a mirror.
	bays        [2]atomic.Int32 // which of a host's drives is its disk
	olderCopies atomic.Int32    // how often the owner has been advised to use one

	changing sync.Mutex
	world    world

	mu    sync.Mutex
	judge *judge.Judge
}

// world is what the draws have done to a site.
type world struct {
	judge.Facts         // NoVolume stands only for the cable
	carrier     [2]bool // the host's dead ports keep it
	paths       [2]proxy.Mode
	nas         proxy.Mode
	// Of a mirror. A blank disk is a new one that the host hasn't been told to use.
	disks         [2]drive.Faults
	pulled, blank [2]bool
	swapping      [2]bool // another disk is taking the place of this one
}

// newSite starts the reference VM, with so little data and work that jobs take seconds and several
// pairs share a core. program is the hosts', or empty for the usual one.
func newSite(t *testing.T, seed uint64, target, program string) *site {
	profile := modelguest.Reference
	profile.Clients, profile.Load.Pages, profile.Load.Blocks, profile.Load.DataMiB = busyCounters, 1, 1, databaseMiB
	if seed%2 == 1 {
		profile.CPUs = 0
	}
	s := &site{t: t, seed: seed, ups: upstest.Start(t, pairlab.Names[:]...), random: rand.New(rand.NewPCG(seed, 0)), backupsRead: map[string]bool{}}
	_, s.Pair = startPair(t, pairlab.Config{
		Native: program, Profile: &profile, DirectAPI: true, Processors: 1, Target: target,
		FreeMiB: map[string]int{pairlab.Mirror: 64}[target], // Else a history's snapshots may fill it.
		Define: func(d *volume.Definition) {
			if target == pairlab.Mirror {
				d.Disks[0].SizeBytes = archive.DiskBytes()
			}
		},
		HostConfig: func(c *hostcfg.Config) {
			patient(c)
			s.units[slices.Index(pairlab.Names[:], c.Name)] = *c.Volume
			c.UPS = &hostcfg.UPS{Server: fmt.Sprint(lab.TargetIP, ":", s.ups.Port), Name: c.Name}
		},
	})
	s.ctx, s.fail = context.WithCancelCause(t.Context())
	s.backups = startS3(t)
	// Backups are slow, so that faults meet them, and a host that has lost its clients can finish one.
	s.backups.RateMiB, s.backups.URL = 4, strings.Replace(s.backups.URL, lab.TargetIP, lab.StorageIP1, 1)
	setBackup(s.ctx, t, s.Pair, s.backups)
	patch := fmt.Appendf(nil, `{"alerts": {"after_minutes": %d}}`, judge.AlertAfter/time.Minute)
	check(t, errorOf(s.api(0).ChangeSettings(s.ctx, patch, api.SettingsChange{})))
	s.cli = newComputer(s.ctx, t, s.Pair)
	t.Cleanup(s.running.Wait)
	s.judge = judge.New(time.Now(), counters)
	if s.Mirrored() {
		s.judge.OnMirror()
		check(t, dial(s.ctx, t, s.Dial).expect(archive.Write(), "+OK"))
		for host := range pairlab.Names {
			s.every(statusEvery, func() { s.useOlderCopy(host) })
		}
	}
	s.every(statusEvery, func() { s.tell(func(j *judge.Judge) { j.Tick(time.Now()) }) })
	for n := range busyCounters {
		s.every(writeEvery, func() { s.write(n == 0, func() int { return n }) })
	}
	turn := 0
	s.every(writeEvery, func() { s.write(false, func() int { turn++; return rareCounter(turn) }) })
	for host := range pairlab.Names {
		s.watch(host)
	}
	s.await(func() bool { return ask(s, (*judge.Judge).Protected) })
	return s
}

func (s *site) log(format string, args ...any) {
	// Pairs run side by side, so each line names its own.
	s.t.Logf("%s [%d] %s", time.Now().UTC().Format("15:04:05.000"), s.seed, fmt.Sprintf(format, args...))
}

// must is for the lab's own errors.
func (s *site) must(err error) {
	if err != nil {
		s.fail(err)
	}
}

func (s *site) sleep(d time.Duration) bool { return pairlab.Sleep(s.ctx, d) == nil }

func (s *site) await(holds func() bool) {
	for !holds() && s.sleep(100*time.Millisecond) {
	}
}

func (s *site) every(pause time.Duration, do func()) {
	s.running.Go(func() {
		for do(); s.sleep(pause); do() {
		}
	})
}

func (s *site) api(host int) *api.Client { return s.API(pairlab.Names[host]) }

func (s *site) machine(host int) *lab.Host { return s.Host(pairlab.Names[host]) }

func (s *site) tell(f func(*judge.Judge)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.judge)
	s.must(s.judge.Err())
}

func ask[T any](s *site, f func(*judge.Judge) T) (answer T) {
	s.tell(func(j *judge.Judge) { answer = f(j) })
	return answer
}

func (s *site) facts() judge.Facts { return ask(s, (*judge.Judge).Facts) }

func (s *site) counts() judge.Counts {
	return ask(s, func(j *judge.Judge) judge.Counts { return j.Counts })
}

func (s *site) harm(edit func(*world)) { s.change((*judge.Judge).Harm, edit) }

func (s *site) repair(edit func(*world)) { s.change((*judge.Judge).Repair, edit) }

// change edits the world, tells the judge, and makes the lab so.
func (s *site) change(report func(*judge.Judge, time.Time, judge.Facts), edit func(*world)) {
	s.changing.Lock()
	defer s.changing.Unlock()
	if s.ctx.Err() != nil { // the pair stays as the judge found it
		return
	}
	was, w := s.world, &s.world
	edit(w)
	facts, modes := w.Facts, w.paths
	for n := range modes {
		modes[n] = cmp.Or(w.nas, modes[n])
		facts.Hosts[n].NoVolume = w.Hosts[n].NoVolume || modes[n] != proxy.Mode{Delay: modes[n].Delay}
	}
	if s.Mirrored() {
		facts = w.mirrorFacts(facts)
	}
	s.tell(func(j *judge.Judge) { report(j, time.Now(), facts) })
	if s.Mirrored() {
		s.setDisks(w)
	}
	for n, h := range w.Hosts {
		s.Proxy(pairlab.Names[n]).Set(modes[n])
		switch m := s.machine(n); {
		case h.Off:
			s.must(m.Kill())
		case was.Hosts[n].Off && m.Off() != nil:
			s.must(m.Boot())
		case h.Hangs != was.Hosts[n].Hangs:
			s.must(s.SetFrozen(pairlab.Names[n], h.Hangs))
		}
	}
	for n, h := range w.Hosts {
		partner := w.Hosts[1-n]
		for _, d := range ether.Both {
			s.machine(n).Port.Cut(d, h.NoClients)
			s.Cable.A.Cut(d, h.NoCable || partner.NoCable)
		}
		direct := h.NoCable && !w.carrier[n] || partner.NoCable && !w.carrier[1-n] || partner.Off
		for nic, pulled := range []bool{h.NoClients && !w.carrier[n], direct, h.NoVolume} {
			if err := s.machine(n).Plug(s.ctx, nic, !pulled); !h.Off && !h.Leaving {
				s.must(err)
			}
		}
	}
	s.tell(func(j *judge.Judge) { j.Repair(time.Now(), facts) }) // answers count from now on
}

// write is a client for the life of one connection. An eager one doesn't back off, so it shows
// when an outage ends.
func (s *site) write(eager bool, counter func() int) {
	dial := s.Dial
	if eager {
		dial = func(ctx context.Context) (net.Conn, error) {
			return s.Lab.Net.DialModelPaced(ctx, pairlab.GuestNumber, func(time.Duration) time.Duration { return writeEvery })
		}
	}
	conn, err := dial(s.ctx)
	if err != nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(s.ctx, func() { conn.Close() })()
	for in := bufio.NewScanner(conn); s.sleep(writeEvery); {
		n := counter()
		s.tell(func(j *judge.Judge) { j.Ask(time.Now(), n) })
		fmt.Fprintf(conn, "%s\nINCR %d\nINFO\n", s.Profile().Load.Command(), n)
		var reply, boot string
		for i := 0; i < 3 && in.Scan(); i++ {
			reply += in.Text() + " "
		}
		if reply == "" {
			s.tell(func(j *judge.Judge) { j.Reset(n) })
			return
		}
		var value int
		if _, err := fmt.Sscanf(reply, "+OK :%d +%s", &value, &boot); err != nil {
			s.tell(func(j *judge.Judge) { j.Damaged(n, reply) })
			continue
		}
		s.tell(func(j *judge.Judge) { j.Answer(time.Now(), n, value, boot) })
	}
}

// watch reports to the judge what a host says, and whether the guest answers there.
func (s *site) watch(host int) {
	s.every(statusEvery, func() { s.status(host) })
	s.every(2*statusEvery, func() { s.compare(host) })
	s.every(3*statusEvery, func() {
		jobs, _ := s.api(host).Jobs(s.ctx) // a host that is off has none
		for _, job := range jobs {
			s.tell(func(j *judge.Judge) { j.Job("host "+pairlab.Names[host], job) })
		}
	})
	probe := s.machine(host).ModelProbe(pairlab.GuestNumber)
	s.every(writeEvery, func() {
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		defer cancel()
		if sent := time.Now(); probe(ctx) {
			s.tell(func(j *judge.Judge) { j.Probe(sent, time.Now(), host) })
		}
	})
}

// status returns how a host sees the VM, or the zero value.
func (s *site) status(host int) api.VMStatus {
	ctx, cancel := context.WithTimeout(s.ctx, judge.NoticedWithin)
	defer cancel()
	asked := time.Now()
	status, err := s.api(host).Status(ctx)
	if err == nil {
		s.tell(func(j *judge.Judge) { j.Status(asked, host, status) })
	}
	return append(status.VMs, api.VMStatus{})[0]
}

// compare passes all of a host's reports to the judge, unless a request fails.
func (s *site) compare(host int) {
	ctx, cancel := context.WithTimeout(s.ctx, 2*judge.NoticedWithin) // the alerts wait for a silent partner
	defer cancel()
	var r judge.Reports
	var errs [5]error
	c, asked := s.api(host), time.Now()
	r.Status, errs[0] = c.Status(ctx)
	r.Outages, errs[1] = c.Outages(ctx)
	r.Events, errs[2] = c.EventsSince(ctx, time.Time{}, "")
	r.Alerts, errs[3] = c.Alerts(ctx)
	r.Metrics, errs[4] = scrape(ctx, c)
	if errors.Join(errs[:]...) == nil {
		s.tell(func(j *judge.Judge) { j.Compare(asked, host, r) })
	}
}

func scrape(ctx context.Context, c *api.Client) (string, error) {
	answer, err := c.Send(ctx, http.MethodGet, "/metrics")
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	return string(text), err
}

func (s *site) describe() string {
	text := fmt.Sprintf("%+v", s.facts())
	for _, name := range pairlab.Names {
		ctx, cancel := context.WithTimeout(s.t.Context(), judge.NoticedWithin)
		text += fmt.Sprintf("\nhost %s: %s", name, statusOf(ctx, s.Pair, name))
		cancel()
	}
	return text
}
