package nativetest

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/apitest"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// sickness is one disk that delays each request, beside a healthy one.
type sickness struct {
	side  string
	delay time.Duration
}

var sicknesses = []sickness{
	{"follower", 500 * time.Millisecond},
	{"follower", 1500 * time.Millisecond},
	{"leader", 500 * time.Millisecond},
	{"leader", 1500 * time.Millisecond},
}

func (s sickness) String() string { return fmt.Sprint(s.side, "-", s.delay) }

const sickClients = 8

// start returns a healthy pair with clients that commit, and the host whose disk is to fall sick.
func (s sickness) start(t testing.TB) (ctx context.Context, pair *pairlab.Pair, clients *load.Load, host string) {
	ctx, pair = startPair(t, pairlab.Config{Target: pairlab.Mirror, HostConfig: patient})
	host, err := pair.WaitMirrored(ctx)
	check(t, err)
	if s.side == "follower" {
		host = pair.Peer(host)
	}
	clients, err = load.Start(ctx, load.Config{Dial: pair.Dial, Clients: sickClients, Pause: time.Millisecond})
	check(t, err)
	t.Cleanup(clients.Close)
	return ctx, pair, clients, host
}

func TestSickDiskIsReportedAndDroppedUntilItHeals(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	for _, c := range sicknesses {
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			ctx, pair, clients, sick := c.start(t)
			r, disk, well := powerRig{pair, t, ctx}, pair.Disks(sick)[0], pair.Peer(sick)
			partner := newTour(ctx, t, pair, apitest.Load(t, "../../../appliance/manual/openapi.json")).on[well]
			disk.Set(drive.Faults{Delay: c.delay})
			warnsOfSlowDisk(r, partner, sick, c.delay)
			staysOut(r, clients, sick)
			disk.Set(drive.Faults{})
			check(t, pair.CompareDisks(ctx))
			r.statusIs(well, "no warning", func(s api.Status) bool { return s.Grade == api.Fine && !s.Mirror.Disks[1].Slow })
			result, err := clients.Check(ctx)
			check(t, err, result.Err())
		})
	}
}

// warnsOfSlowDisk wants the warning at the other host, while the disk is still in use.
func warnsOfSlowDisk(r powerRig, partner apitest.Client, sick string, delay time.Duration) {
	s := r.statusIs(r.Peer(sick), "a warning", func(s api.Status) bool {
		return s.Mirror.Disks[1].Slow || s.Mirror.State != api.MirrorMirrored
	})
	warned := slices.ContainsFunc(s.Components, func(c api.Component) bool { return c.Reason == api.ReasonMirrorDiskSlow && c.Host == sick })
	if !warned || s.State == api.StateOK || s.Grade == api.Fine || s.Mirror.State != api.MirrorMirrored || s.Mirror.Disks[0].Slow {
		r.t.Errorf("want a warning of the disk of host %s first: %s %+v", sick, s.Text(s.At), s.Mirror)
	}
	r.await("the metrics to show the latency", func() (bool, any) { // They follow the status later.
		seconds := map[string]float64{}
		for _, m := range latencyMetric.FindAllStringSubmatch(string(partner.Want(200, "GET /metrics", "")), -1) {
			seconds[m[1]], _ = strconv.ParseFloat(m[2], 64) // What is no number counts as 0.
		}
		return seconds[sick] > max(delay.Seconds()/2, seconds[r.Peer(sick)]), seconds
	})
}

var latencyMetric = regexp.MustCompile(`duet_mirror_disk_latency_seconds{host="(.)"} (\S+)`)

// staysOut waits until the disk is dropped, and watches it through several tries to take it back.
// It ends only when there were far more commits than that disk's flushes could have covered.
func staysOut(r powerRig, clients *load.Load, sick string) {
	const watched, commits = 20 * time.Second, 1000
	well, disk := r.Peer(sick), r.Disks(sick)[0]
	r.statusIs(well, "the disk is dropped", func(s api.Status) bool { return s.Mirror.Disks[0].State == api.DiskSole })
	clients.Window()
	dropped, flushes, answered := time.Now(), disk.Counts().Flushes, 0
	r.statusIs(well, "commits without the disk", func(s api.Status) bool {
		if s.Grade == api.Fine || s.Mirror.Disks[0].State != api.DiskSole {
			r.t.Fatalf("the sick disk is back after %v: %s %+v", time.Since(dropped), s.Text(s.At), s.Mirror)
		}
		answered += clients.Window().Requests
		return time.Since(dropped) > watched && answered > commits+10*sickClients*int(disk.Counts().Flushes-flushes)
	})
}
