package hostcfg

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/internal/timezone"
)

const maxTimes = 48

// Times are a weekly timetable in a time zone. The zero value has no times.
type Times struct {
	Zone  *time.Location
	rules []timeRule
}

// timeRule is a time of day on the days from first to last, which may span the week's end.
type timeRule struct {
	first, last  time.Weekday
	hour, minute int
}

// Times returns the schedule. ParseBackup has checked it.
func (b *Backup) Times() Times {
	t := Times{Zone: time.UTC}
	if zone, err := time.LoadLocation(b.TimeZone); err == nil {
		t.Zone = zone
	}
	for _, text := range b.At {
		if r, ok := parseTimeRule(text); ok {
			t.rules = append(t.rules, r)
		}
	}
	return t
}

// Around returns the latest time that isn't after now, and the first one that is. Both are zero if
// there are no times. When daylight saving time skips or repeats a time of day, that comes once.
func (t Times) Around(now time.Time) (last, next time.Time) {
	for _, r := range t.rules {
		year, month, today := now.In(t.Zone).Date()
		for day := today - 8; day <= today+8; day++ {
			if !r.on(time.Date(year, month, day, 0, 0, 0, 0, time.UTC).Weekday()) {
				continue
			}
			switch at := time.Date(year, month, day, r.hour, r.minute, 0, 0, t.Zone); {
			case at.After(now) && (next.IsZero() || at.Before(next)):
				next = at
			case !at.After(now) && at.After(last):
				last = at
			}
		}
	}
	return last, next
}

func (r timeRule) on(day time.Weekday) bool { return (day-r.first+7)%7 <= (r.last-r.first+7)%7 }

func (r timeRule) String() string {
	clock := fmt.Sprintf("%02d:%02d", r.hour, r.minute)
	switch {
	case r.first == (r.last+1)%7:
		return clock
	case r.first == r.last:
		return fmt.Sprintf("%.3s %s", r.first, clock)
	}
	return fmt.Sprintf("%.3s-%.3s %s", r.first, r.last, clock)
}

var timeText = regexp.MustCompile(`^(?:daily|([a-z]+)(?:\s*(?:-|–|\.\.)\s*([a-z]+))?)?\s*(\d[\d:.]*)\s*([ap]m)?$`)

func parseTimeRule(text string) (r timeRule, ok bool) {
	m := timeText.FindStringSubmatch(strings.ToLower(pasted(text)))
	if m == nil {
		return r, false
	}
	if r.first, r.last = time.Sunday, time.Saturday; m[1] != "" {
		r.first, r.last = weekday(m[1]), weekday(m[1])
	}
	if m[2] != "" {
		r.last = weekday(m[2])
	}
	for _, layout := range []string{"15:04", "3:04pm", "3pm"} {
		if t, err := time.Parse(layout, strings.Replace(m[3], ".", ":", 1)+m[4]); err == nil {
			r.hour, r.minute = t.Hour(), t.Minute()
			return r, r.first >= 0 && r.last >= 0
		}
	}
	return r, false
}

// weekday returns -1 for a word that isn't a day's name, or three or more of its first letters.
func weekday(word string) time.Weekday {
	for day := range time.Weekday(7) {
		if len(word) >= 3 && strings.HasPrefix(strings.ToLower(day.String()), word) {
			return day
		}
	}
	return -1
}

func (b *Backup) checkTimes() error {
	var all []string
	for text := range strings.FieldsFuncSeq(strings.Join(b.At, ","), func(r rune) bool { return strings.ContainsRune(",;\n", r) }) {
		r, ok := parseTimeRule(text)
		switch {
		case pasted(text) == "":
		case !ok:
			return fmt.Errorf("backup.at: %.40q isn't a time such as 02:00, Sun 02:00 or Mon-Fri 22:30", pasted(text))
		case slices.Contains(all, r.String()):
		case len(all) == maxTimes:
			return fmt.Errorf("backup.at may have %d times", maxTimes)
		default:
			all = append(all, r.String())
		}
	}
	zone, err := timezone.Name(pasted(b.TimeZone))
	if err != nil {
		return fmt.Errorf("backup.time_zone %w", err)
	}
	b.At, b.TimeZone = all, zone
	return nil
}
