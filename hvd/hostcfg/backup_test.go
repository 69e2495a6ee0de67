package hostcfg

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func parsedBackup(t *testing.T, b Backup) *Backup {
	t.Helper()
	text, _ := json.Marshal(b)
	got, err := ParseBackup(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return got
}

func TestBackupURLs(t *testing.T) {
	for typed, want := range map[string]string{
		"\ufeff<SSH://duet@NAS.example.org:22//a//b/>\r\n": "sftp://duet@nas.example.org:22/a/b p a s false",
		"sftp://me@corp:p%40ss@[2001:db8::9]/my files":     "sftp://me%40corp@[2001:db8::9]/my%20files p@ss a s false",
		"duet@nas:/volume1/duet":                           "sftp://duet@nas/volume1/duet p a s false",
		"sftp://duet@nas:/volume1/@duet":                   "sftp://duet@nas/volume1/@duet p a s false",
		"duet@nas:backups":                                 "sftp://duet@nas/~/backups p a s false",
		"duet@nas:~/backups":                               "sftp://duet@nas/~/backups p a s false",
		"s3://key:se%2Fcret@s3.example.org/bucket/":        "s3://s3.example.org/bucket p key se/cret false",
		"https://s3.example.org/bucket/pair":               "s3://s3.example.org/bucket/pair p a s false",
		"http://192.0.2.9:9000/bucket":                     "s3://192.0.2.9:9000/bucket p a s true",
	} {
		b := parsedBackup(t, Backup{URL: typed, Password: "p\r\n", AccessKey: " a", SecretKey: "s\n"})
		if got := fmt.Sprint(b.URL, " ", b.Password, " ", b.AccessKey, " ", b.SecretKey, " ", b.PlainHTTP); got != want {
			t.Errorf("%q becomes %q, want %q", typed, got, want)
		}
	}
}

func TestTimes(t *testing.T) {
	const layout = "Mon 2006-01-02 15:04 MST"
	now := time.Date(2026, 12, 16, 2, 0, 0, 0, time.UTC)
	for _, c := range []struct{ typed, zone, want string }{
		{" 2:00\r\n", "", "02:00: Wed 2026-12-16 02:00 UTC, Thu 2026-12-17 02:00 UTC"},
		{"Daily 2 AM; Mon-Sun 02.00", "utc", "02:00: Wed 2026-12-16 02:00 UTC, Thu 2026-12-17 02:00 UTC"},
		{"wednesday 02:01", "", "Wed 02:01: Wed 2026-12-09 02:01 UTC, Wed 2026-12-16 02:01 UTC"},
		{"Fri - Mon 10:30pm", "", "Fri-Mon 22:30: Mon 2026-12-14 22:30 UTC, Fri 2026-12-18 22:30 UTC"},
		{"Tue 22:00,03:00", "America/New_York", "Tue 22:00,03:00: Tue 2026-12-15 03:00 EST, Tue 2026-12-15 22:00 EST"},
	} {
		b := parsedBackup(t, Backup{URL: "u@nas:/b", Password: "p", At: []string{c.typed}, TimeZone: c.zone})
		last, next := b.Times().Around(now)
		if got := strings.Join(b.At, ",") + ": " + last.Format(layout) + ", " + next.Format(layout); got != c.want {
			t.Errorf("%q: %s, want %s", c.typed, got, c.want)
		}
	}
}

// TestTimesComeOnceADay walks through a year with daylight saving time, also where that changes at
// midnight or by half an hour.
func TestTimesComeOnceADay(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, zone := range []string{"Europe/Berlin", "America/New_York", "America/Santiago", "Australia/Lord_Howe"} {
		for _, at := range []string{"00:00", "00:30", "01:30", "02:00", "02:15", "03:00", "23:30"} {
			times := (&Backup{At: []string{at}, TimeZone: zone}).Times()
			_, start := times.Around(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
			now := start
			for range 365 {
				_, next := times.Around(now)
				between := now.Add(time.Duration(random.Int64N(int64(next.Sub(now)))))
				last, same := times.Around(between)
				if (next.Sub(now)-24*time.Hour).Abs() > time.Hour || !last.Equal(now) || !same.Equal(next) {
					t.Fatalf("%s in %s: %v follows %v, and %v lies between %v and %v", at, zone, next, now, between, last, same)
				}
				now = next
			}
			if now.Sub(start) != 365*24*time.Hour {
				t.Errorf("%s in %s: a year after %v it is %v", at, zone, start, now)
			}
		}
	}
}
