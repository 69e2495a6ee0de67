package session

import (
	"slices"
	"testing"
	"time"
)

// TestRoute plays paths that fall silent and come back, and hosts that stand still.
func TestRoute(t *testing.T) {
	type fault struct {
		what     string // direct or management: the path is silent; peer or host: it stands still; slow: echoes take 2 s on the direct path
		from, to int    // ms
	}
	const never = 1 << 30
	for name, x := range map[string]struct {
		faults []fault
		want   []int // ms of each change, the first to the management network
	}{
		"healthy":                       {nil, nil},
		"the cable is out":              {[]fault{{"direct", 1000, never}}, []int{1200}},
		"out for a moment":              {[]fault{{"direct", 1000, 1150}}, nil},
		"and back":                      {[]fault{{"direct", 1000, 5000}}, []int{1200, 7950}},
		"the management network":        {[]fault{{"management", 1000, 9000}}, nil},
		"the peer stands still":         {[]fault{{"peer", 1000, 4000}}, nil},
		"this host stands still":        {[]fault{{"host", 1000, 4000}}, nil},
		"the cable is full":             {[]fault{{"slow", 1000, 9000}}, nil},
		"one after the other":           {[]fault{{"direct", 1000, 3000}, {"management", 3500, 9000}}, []int{1200, 3700}},
		"a loose contact":               {[]fault{{"direct", 1000, 2000}, {"direct", 6000, 7000}}, []int{1200, 4950, 6200, 25700}},
		"both, and only one comes back": {[]fault{{"peer", 1000, 4000}, {"direct", 4000, never}}, []int{4200}},
		"the peer stalls meanwhile":     {[]fault{{"direct", 1000, never}, {"peer", 1150, 1550}}, []int{1600}},
		"this host stalls meanwhile":    {[]fault{{"direct", 1000, never}, {"host", 1150, 1550}}, []int{1600}},
	} {
		t.Run(name, func(t *testing.T) {
			begun := time.Unix(1000, 0)
			r := newRoute(DefaultSilence, Direct, begun)
			answered := map[Path]time.Time{}
			var got []int
			for ms := 0; ms < 60_000; ms += 50 {
				now := begun.Add(time.Duration(ms) * time.Millisecond)
				is := func(what string) bool {
					return slices.ContainsFunc(x.faults, func(f fault) bool { return f.what == what && ms >= f.from && ms < f.to })
				}
				if is("host") {
					continue
				}
				for _, p := range []Path{Direct, Management} {
					if ms%100 == 0 && !is(p.String()) && !is("peer") {
						answered[p] = now // slow answers come as often as others
					}
				}
				via := r.via
				if r.choose(now, answered[Direct], answered[Management]) != via {
					got = append(got, ms)
				}
			}
			if !slices.Equal(got, x.want) {
				t.Errorf("changes at %v, want %v", got, x.want)
			}
		})
	}
}

// TestPace: pages take no more than their share of the management network.
func TestPace(t *testing.T) {
	var p pace
	begun := time.Unix(1000, 0)
	now, sent := begun, uint64(0)
	for now.Sub(begun) < 10*time.Second {
		const frame = 200_000
		now = now.Add(p.take(now, frame))
		sent += frame
	}
	if most := uint64(10*sharedRate + 2*sharedBurst); sent > most || sent < most*9/10 {
		t.Errorf("%d bytes in 10 s, want about %d", sent, 10*sharedRate)
	}
}
