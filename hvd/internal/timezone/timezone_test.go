package timezone

import (
	"strings"
	"testing"
	_ "time/tzdata"
)

func TestName(t *testing.T) {
	for typed, want := range map[string]string{"": "", " america/new york": "America/New_York", "us/eastern": "US/Eastern", "cet": "CET"} {
		if got, err := Name(typed); got != want || err != nil {
			t.Errorf("%q gives %q, %v; want %q", typed, got, err, want)
		}
	}
	for _, typed := range []string{"local", "localtime", "posix/Europe/Berlin", "Europe//Berlin", "W. Europe Standard Time"} {
		if got, err := Name(typed); err == nil || !strings.Contains(err.Error(), typed) {
			t.Errorf("%q gives %q, %v; want an error that quotes it", typed, got, err)
		}
	}
}
