// Command clock keeps a host's clock right. It is never set while VMs run, but made faster or slower by at most a thousandth.
//
// # Place
//
// Supervised by gokrazy's init, in place of gokrazy's ntp, which sets the clock each hour. It imports
// appliance/clock/discipline (what to do) and sntp (the protocol), hvd/api, api/service, hostcfg and printed.
//
//	"ntp" of host.json, or DHCP's option 42, the router, pool.ntp.org --+
//	the partner over the direct link, when none of them answers --------+--> discipline --> the kernel --> the hardware's clock
//
// At the boot, before there are guests, the clock is set if it is far off; also before any server answers, when it says
// less than the last boot knew: a battery that is empty after ten years costs no more than the time that the host was off.
//
// GET /v1/clock says how it is kept (api.Clock).
//
// # Files
//
//	/perm/duet/clock.json   {"rate_ppm": 12.5, "time": "2026-01-02T03:04:05Z"}: what the clock needs to run right, and how late it was
//	/run/duet-ntp           time servers that DHCP names, one a line; by appliance/netcfg
//	/run/duet-clock-set     is there once the clock was right after this boot
package main

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/appliance/clock/discipline"
	"github.com/duet-ft/duet/appliance/clock/sntp"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/printed"
)

const (
	offered = "/run/duet-ntp"
	wasSet  = "/run/duet-clock-set"
	// saveEvery is how often the state is saved: each time wears the disk.
	saveEvery = 6 * time.Hour
	// usualDirect is the direct link's NIC where nothing says which.
	usualDirect = "eth1"
	// firstTries is how many rounds without an answer are repeated soon: at the boot, the network comes later.
	firstTries, tryAgain = 30, 2 * time.Second
	// aloneTries is after how many of them the clock of a partner counts that has no time server either.
	aloneTries = 8
)

func main() {
	printed.Keep("clock")
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, unix.SIGTERM)
	defer stop()
	id, _ := os.ReadFile("/perm/machine-id") // every host has one
	sum := sha256.Sum256(id)                 // of two hosts without a time server, the greater one follows
	k := &keeper{
		path: filepath.Join(filepath.Dir(hostcfg.DefaultPath), "clock.json"), asker: asker{known: map[string]string{}},
		partner: partner{id: binary.BigEndian.Uint32(sum[:])},
	}
	k.partner.tell(sntp.Clock{Stratum: alone})
	k.restore()
	var all sync.WaitGroup
	all.Go(func() { k.partner.serve(ctx) })
	all.Go(func() {
		service.Serve(ctx, service.Dir, "clock", k.handler(), func(err error) { log.Printf("duet host clock doesn't work: %v", err) })
	})
	k.run(ctx)
	k.save()
	all.Wait()
}

// keeper keeps the clock.
type keeper struct {
	path    string // of the state
	asker   asker
	partner partner
	rate    float64
	saved   time.Duration // uptime when the state was saved

	mu    sync.Mutex
	state api.Clock // Line is empty until something is known
}

// saved is the content of the state's file.
type saved struct {
	RatePPM float64   `json:"rate_ppm"`
	Time    time.Time `json:"time"`
}

// restore begins where the last boot ended.
func (k *keeper) restore() {
	b, err := os.ReadFile(k.path)
	var s saved
	if err != nil || json.Unmarshal(b, &s) != nil {
		return // the first boot, or a damaged file: the clock is learned anew
	}
	k.rate = min(max(s.RatePPM/1e6, -discipline.MaxRate), discipline.MaxRate)
	if err := setRate(k.rate); err != nil {
		log.Printf("the kernel doesn't let its clock be corrected: %v", err)
	}
	if late := time.Until(s.Time); late > 0 && s.Time.Year() < 2200 && !guests() {
		log.Printf("the hardware's clock is wrong, as it is earlier than the last time that this host knew: set to %s; its battery may be empty", s.Time.UTC().Format(time.DateTime))
		if err := step(late); err != nil {
			log.Printf("the clock can't be set: %v", err)
		}
	}
}

// save notes what the next boot begins with.
func (k *keeper) save() {
	b, err := json.Marshal(saved{RatePPM: k.rate * 1e6, Time: time.Now().UTC().Truncate(time.Second)})
	if err == nil {
		err = renameio.WriteFile(k.path, append(b, '\n'), 0o600)
	}
	if err != nil {
		log.Printf("the next boot has to learn the clock anew: %v", err)
	}
	k.saved = uptime()
}

// guests reports whether there is a guest on this host, which would mind if the clock were set.
func guests() bool {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	c := service.Dial(service.Dir)
	defer c.Close()
	list, err := c.VMs(ctx)
	if err != nil {
		return ctx.Err() != nil // hvd isn't up, and runs no guests, unless it is only slow
	}
	return slices.ContainsFunc(list, mayHaveGuest)
}

// mayHaveGuest is true for a primary and a secondary, in lockstep or with checkpoints.
func mayHaveGuest(v api.VM) bool { return v.Position > 0 || v.Checkpoints != nil || v.Silent }

// run corrects the clock until ctx ends.
func (k *keeper) run(ctx context.Context) {
	d := discipline.New(k.rate)
	tries := 0
	for ctx.Err() == nil {
		answers, samples := k.ask(ctx, tries < aloneTries)
		pause := tryAgain
		if len(samples) > 0 || tries >= firstTries {
			_, err := os.Stat(wasSet)
			out := d.Round(uptime(), samples, err != nil && !guests())
			k.apply(out, answers)
			pause = out.Pause
		}
		tries++
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
		if uptime()-k.saved > saveEvery {
			k.save()
		}
	}
}

// ask asks the servers, and the partner if none answers. early says that the network may only not be there yet: the partner's clock
// counts then if it has it from a server.
func (k *keeper) ask(ctx context.Context, early bool) (answers []answer, samples []discipline.Sample) {
	var configured []string
	if cfg, err := hostcfg.Load(hostcfg.DefaultPath); err == nil { // hvd and netcfg say what is wrong with it
		configured = cfg.NTP
	}
	answers = k.asker.all(ctx, sources(configured))
	use := func(a answer) {
		if a.err == nil {
			samples = append(samples, discipline.Sample{Server: a.name, Offset: a.Offset, Distance: a.Distance, Alone: a.lone()})
		}
	}
	for _, a := range answers {
		use(a)
	}
	if nic := direct(); len(samples) == 0 && nic != "" && ctx.Err() == nil {
		got, err := k.partner.ask(nic)
		a := answer{partnerName, got, err}
		if early && a.lone() {
			a.err = errors.New("it has no time server either, yet")
		}
		answers = append(answers, a)
		use(a)
	}
	return answers, samples
}

// apply carries out a decision, and notes how things are.
func (k *keeper) apply(d discipline.Decision, answers []answer) {
	k.rate = d.Rate
	if err := obey(d); err != nil {
		log.Print(err)
	}
	lone := slices.ContainsFunc(answers, func(a answer) bool { return a.lone() })
	if _, err := os.Stat(wasSet); err != nil && d.Known && !d.Left && !lone {
		_ = os.WriteFile(wasSet, nil, 0o600) // /run is in memory
		k.save()                             // a host may lose power before it is up for long
	}
	byPartner := len(d.Servers) == 1 && d.Servers[0] == partnerName
	c := sntp.Clock{Stratum: alone}
	if d.Known && !d.Left && !byPartner {
		c = sntp.Clock{Stratum: served, Distance: d.Distance + d.Offset.Abs()}
	}
	k.partner.tell(c)
	s := api.Clock{
		Known: d.Known, OffsetMS: ms(d.Offset - d.Step), DistanceMS: ms(d.Distance), RatePPM: d.Rate * 1e6, Servers: describe(answers, d.Servers),
	}
	s.Line, s.Good = sentence(d, answers, byPartner)
	if d.Step != 0 {
		log.Printf("the clock was set by %v, as %d of %d time servers have it", d.Step.Round(time.Millisecond), len(d.Servers), len(answers))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if s.Good != k.state.Good || k.state.Line == "" {
		log.Print(s.Line)
	}
	k.state = s
}

// sentence says how the clock is, and whether that is good.
func sentence(d discipline.Decision, answers []answer, byPartner bool) (line string, good bool) {
	heard := 0
	for _, a := range answers {
		if a.err == nil {
			heard++
		}
	}
	off := (d.Offset - d.Step).Abs()
	way := "behind"
	if d.Offset < 0 {
		way = "ahead"
	}
	rate := fmt.Sprintf("it is made to run %.1f ppm faster than by itself", d.Rate*1e6)
	switch {
	case heard == 0:
		return "no time server answers; the clock runs on, " + rate, true
	case !d.Known:
		return fmt.Sprintf("the %d time servers that answer don't agree, and the clock follows none of them: duet host clock shows them; name better ones in host.json, \"ntp\"", heard), false
	case d.Left:
		return fmt.Sprintf("%v %s, which is too much to be corrected while VMs run: drain this host and restart it, then it is set", off.Round(time.Second), way), false
	case off > time.Second:
		return fmt.Sprintf("%v %s; corrected slowly, as VMs run, within %v", off.Round(time.Second), way, (off*2000).Round(time.Hour)+time.Hour), false
	case byPartner:
		return fmt.Sprintf("%.1f ms off the partner's, as no time server answers; %s", ms(off), rate), true
	}
	return fmt.Sprintf("%.1f ms off, by %d of %d time servers; %s", ms(off), len(d.Servers), heard, rate), true
}
