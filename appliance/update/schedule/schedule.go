// Package schedule says when a host looks for an update by itself, and where. It is pure: the time is an input.
//
// Used by appliance/update. Imports nothing of ours.
//
// The file, JSON:
//
//	{"url": "http://192.0.2.9/duet.gaf", "at": "Sun 03:00"}
//
// at is a day of the week, which may be left out, and a time by the host's clock. Of a pair, the host whose name comes last in the
// alphabet begins two hours later, so that both can have the same file and one of them is always there.
package schedule

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/appliance/internal/redact"
)

// later is how much later the second host of a pair begins.
const later = 2 * time.Hour

// maxSize is the size of the largest file, in bytes. One has a hundred, and hosts take no more than 4 KiB by their API.
const maxSize = 64 << 10

// Schedule is such a file.
type Schedule struct {
	URL string `json:"url"`
	At  string `json:"at"`
}

var days = []string{"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"}

// Parse reads and checks a schedule. Errors are one line.
func Parse(b []byte) (s Schedule, err error) {
	if len(b) > maxSize {
		return s, fmt.Errorf("the schedule of updates has %d bytes, and may have %d", len(b), maxSize)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&s); err != nil {
		return s, fmt.Errorf("the schedule of updates: %w", err)
	}
	u, err := url.Parse(s.URL)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return s, fmt.Errorf("the schedule of updates: %.100q is no address such as http://192.0.2.9/duet.gaf", redact.URL(s.URL))
	}
	_, _, err = s.parse()
	return s, err
}

// parse gives the day of the week, -1 for each, and the time of day.
func (s Schedule) parse() (day int, at time.Duration, err error) {
	f := strings.Fields(s.At)
	day = -1
	if len(f) == 2 {
		day = slices.IndexFunc(days, func(d string) bool { return strings.EqualFold(d, f[0]) })
		if day < 0 {
			f = nil
		}
		f = f[min(1, len(f)):]
	}
	if len(f) == 1 {
		if t, err := time.Parse("15:04", f[0]); err == nil {
			return day, time.Duration(t.Hour())*time.Hour + time.Duration(t.Minute())*time.Minute, nil
		}
	}
	return 0, 0, errors.New(`the schedule of updates: "at" is a time such as "03:00" or "Sun 03:00"`)
}

// Next is the first time after t at which the host looks for an update. second says that it is the second one of its pair.
func (s Schedule) Next(t time.Time, second bool) time.Time {
	day, at, err := s.parse()
	if err != nil {
		return t.AddDate(100, 0, 0) // never: Parse refuses it
	}
	if second {
		at += later
	}
	for n := -1; ; n++ { // from yesterday on, whose time may come after midnight
		date := time.Date(t.Year(), t.Month(), t.Day()+n, 0, 0, 0, 0, t.Location())
		// By the clock on the wall, also on days with 23 or 25 hours.
		next := time.Date(date.Year(), date.Month(), date.Day(), 0, int(at/time.Minute), 0, 0, t.Location())
		if next.After(t) && (day < 0 || int(date.Weekday()) == day) {
			return next
		}
	}
}

// String is the schedule for people.
func (s Schedule) String() string { return redact.URL(s.URL) + ", " + s.At }
