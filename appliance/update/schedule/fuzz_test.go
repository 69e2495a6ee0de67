package schedule

import (
	"testing"
	"time"
)

// FuzzParse: a schedule that is taken has its next time within a week.
func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"url": "http://192.0.2.9/duet.gaf", "at": "Sun 23:00"}`), uint32(0))
	f.Add([]byte(`{"url": "https://a.example", "at": "3:00"}`), uint32(1<<31))
	f.Fuzz(func(t *testing.T, b []byte, seconds uint32) {
		s, err := Parse(b)
		if err != nil {
			return
		}
		now := time.Unix(int64(seconds), 0).UTC()
		if wait := s.Next(now, true).Sub(now); wait <= 0 || wait > 7*24*time.Hour {
			t.Fatalf("%v: in %v", s, wait)
		}
	})
}
