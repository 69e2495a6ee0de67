package procs

import (
	"runtime"
	"testing"
	"time"
)

func TestOnePUnlessBusyOrBlocked(t *testing.T) {
	g := governor{most: 4}
	for _, c := range []struct {
		name    string
		used    time.Duration // in a second
		blocked bool
		want    int
	}{
		{"idle", 5, false, 1},
		{"commits", 400, false, 1},
		{"a stream", 900, false, 4},
		{"that stream on several cores", 2500, false, 4},
		{"discards", 5, true, 4},
		{"idle again", 5, false, 1},
	} {
		g.blocked = g.blocked || c.blocked
		if got := g.next(c.used*time.Millisecond, time.Second); got != c.want {
			t.Errorf("%s: %d Ps, want %d", c.name, got, c.want)
		}
	}
}

func TestAdaptReturnsToOneP(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	defer Adapt(3)()
	for range 2 { // the second time shows that it keeps judging
		WillBlock()
		if n := runtime.GOMAXPROCS(0); n != 3 {
			t.Fatalf("%d Ps for a blocking call", n)
		}
		for runtime.GOMAXPROCS(0) != 1 {
			time.Sleep(judgeEvery / 10)
		}
	}
}
