package vm

import (
	"testing"
	"time"
)

// toldProgress is what a seedRun was told, and when.
type toldProgress struct {
	SeedProgress
	at time.Duration
}

// Progress keeps a report a second.
func (r *seedRun) Progress(p SeedProgress) {
	if at := time.Since(r.begun); at >= time.Duration(len(r.told))*time.Second {
		r.told = append(r.told, toldProgress{p, at})
	}
}

func TestSeedTellsProgress(t *testing.T) {
	for _, c := range []seedModel{
		{gib: 16, busy: 0.02, writes: 1e3, link: 200},
		{gib: 16, busy: 8, writes: 20e3, link: 200},
		{gib: 16, busy: 8, writes: 250e3, link: 200},
		{gib: 16, busy: 8, writes: 50e3, link: 30},
	} {
		t.Run(c.name(), func(t *testing.T) {
			r := c.run(t)
			firstRound := time.Duration(c.gib * (1 << 30) * 1e3 / c.link)
			for i, p := range r.told[2:] {
				if before := r.told[i+1]; p.Percent <= before.Percent || p.Percent > 99 {
					t.Fatalf("%+v after %+v", p, before)
				}
				left, slack := r.took-p.at, (r.took-p.at)/2+3*time.Second
				if p.at < firstRound {
					left, slack = firstRound-p.at, time.Second
				}
				if (p.Left - left).Abs() > slack {
					t.Fatalf("%+v, but %v are left", p, left)
				}
			}
			if last := r.told[len(r.told)-1]; last.Percent < 88 {
				t.Errorf("it ends with %+v", last)
			}
		})
	}
}

func TestTimeLeftFollowsTheRate(t *testing.T) {
	m, p := meter{goal: firstRoundPercent, ahead: 600*1000 + 200*500}, SeedProgress{}
	for s := range 700 { // another transfer takes half of the link for the last 100 s
		p = m.sent(1000-s/600*500, time.Duration(s+1)*time.Second)
	}
	if p.Left.Round(5*time.Second) != 100*time.Second {
		t.Errorf("%v are left, want 100 s", p.Left)
	}
}
