package backup

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	// maxSkew is how far a date may lie before the last one, as between two hosts' clocks.
	maxSkew = time.Hour
	// maxGapYears is the longest pause between backups that isn't taken for a step of the clock.
	maxGapYears = 3
)

// Retention says which backups of a VM to keep. Each rule counts only periods that have a backup,
// and keeps the newest of each; a backup stays if any rule keeps it. All 0: all stay.
type Retention struct {
	Last, Daily, Weekly, Monthly int
	// After, unless it is zero, keeps all that are later. No number of forged backups displaces those.
	After time.Time
	// Location is where days begin; nil: UTC. Weeks begin on Monday.
	Location *time.Location
}

// KeepsAll reports whether it has no rule.
func (r Retention) KeepsAll() bool {
	return max(r.Last, r.Daily, r.Weekly, r.Monthly) <= 0 && r.After.IsZero()
}

// Keep says which backups the rules keep. times are in the order in which the backups were made,
// whatever the clock said. The last one always stays.
//
// Where the dates contradict that order, nobody knows which clock was right. So each clock's
// periods are counted apart, and a rule ends only where one of them alone has filled it.
func (r Retention) Keep(times []time.Time) []bool {
	keep, clock := make([]bool, len(times)), clocks(times)
	recent := false // whatever follows a recent backup is recent too
	for i, t := range times {
		after := !r.After.IsZero() && t.After(r.After)
		recent = recent || after && sameClock(r.After, t)
		keep[i] = r.KeepsAll() || after || recent || len(times)-i <= max(1, r.Last)
	}
	for _, rule := range []struct {
		count  int
		period func(time.Time) int
	}{{r.Daily, day}, {r.Weekly, week}, {r.Monthly, month}} {
		seen, counts := map[[2]int]bool{}, map[int]int{}
		for i, t := range slices.Backward(times) {
			period := [2]int{clock[i], rule.period(t.In(cmp.Or(r.Location, time.UTC)))}
			if seen[period] {
				continue
			}
			if counts[clock[i]] >= rule.count {
				break
			}
			counts[clock[i]]++
			seen[period], keep[i] = true, true
		}
	}
	return keep
}

// sameClock reports whether one clock may have shown these two dates, in this order.
func sameClock(first, second time.Time) bool {
	return !second.Before(first.Add(-maxSkew)) && second.Before(first.AddDate(maxGapYears, 0, 0))
}

// clocks numbers dates by the clock that they came from. A date continues the clock that is
// nearest to it, so that a clock which was wrong for a while is recognized when it is right again.
func clocks(times []time.Time) (clock []int) {
	var last []time.Time // by clock
	for _, t := range times {
		best := -1
		for k, shown := range last {
			if sameClock(shown, t) && (best < 0 || shown.After(last[best])) {
				best = k
			}
		}
		if best < 0 {
			best, last = len(last), append(last, t)
		}
		last[best], clock = t, append(clock, best)
	}
	return clock
}

// disagreement explains the last step of a clock among one VM's backups, or returns "".
func disagreement(list []*stored) string {
	for i := len(list) - 1; i > 0; i-- {
		if earlier, later := list[i-1].m, list[i].m; !sameClock(earlier.Time, later.Time) {
			return fmt.Sprintf("more backups are kept, because a clock was wrong: backup %s was made next after %s", later.ID, earlier.ID)
		}
	}
	return ""
}

func day(t time.Time) int   { return t.Year()*1000 + t.YearDay() }
func month(t time.Time) int { return t.Year()*100 + int(t.Month()) }

func week(t time.Time) int {
	year, week := t.ISOWeek()
	return year*100 + week
}
