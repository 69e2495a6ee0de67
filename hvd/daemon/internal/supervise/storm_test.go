package supervise

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestStorm: of a storm a burst is passed on, and then how many lines are missing. The last words count all the same.
func TestStorm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var passed []string
		l := &lines{pass: func(line string) { passed = append(passed, line) }}
		fmt.Fprint(l, strings.Repeat("again\n", 100_000), "last\n")
		if len(passed) != lineBurst || l.last != "last" {
			t.Errorf("%d lines are passed on, and the last one was %q", len(passed), l.last)
		}
		time.Sleep(time.Minute)
		fmt.Fprintln(l, "calm")
		if got := fmt.Sprint(passed[lineBurst:]); got != "[99001 lines are dropped, since it writes too many calm]" {
			t.Error(got)
		}
	})
}
