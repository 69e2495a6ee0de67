package writecache

import (
	"strings"
	"testing"
)

// TestPowerCutsWithFUA is TestPowerCuts on a volume that gets no sync behind a small epoch.
func TestPowerCutsWithFUA(t *testing.T) {
	skipped := 0
	for seed := range uint64(10000) {
		limits := Limits{FUA: true}
		if seed%4 == 0 {
			limits = Limits{FUA: true, Epoch: PageSize, LongWrite: PageSize, Depth: 1 + int(seed%3)}
		}
		skipped += play(t, seed, limits).skipped
	}
	if t.Logf("%d syncs were skipped", skipped); skipped < 1000 {
		t.Error("that is too few to prove anything")
	}
}

// sent carries out all commands, and returns a letter for each that goes to the volume: F is a write
// with FUA, w one without, d a discard and s a sync.
func sent(c *Cache) string {
	var all strings.Builder
	for next := c.Next(); len(next) > 0; next = c.Next() {
		for _, x := range next {
			letters := [...]string{Write: "w", Discard: "d", Sync: "s"}
			if x.FUA {
				letters = [...]string{Write: "F", Discard: "?", Sync: ""}
			}
			all.WriteString(letters[x.Op])
			c.Done(x, true)
		}
	}
	return all.String()
}

// TestWhichEpochsGetFUA plays scripts after a first commit. In them, w is a write of a sector, L one
// of more than fuaBytes, d a discard, f a flush, p a write past the cache and a a loss. At each
// space and at the end, the volume does all that it is asked for.
func TestWhichEpochsGetFUA(t *testing.T) {
	for name, c := range map[string]struct{ script, want string }{
		"a commit":                          {"wf", "F"},
		"its flush comes after the write":   {"w f", "F"},
		"four writes":                       {"wwwwf", "FFFF"},
		"five":                              {"wwwwwf", "wwwwws"},
		"five, one at a time":               {"w w w w w f", "FFFFws"},
		"many bytes":                        {"Lf", "ws"},
		"an open epoch after a large one":   {"Lf w f w f", "wswsF"},
		"a closed epoch after a large one":  {"Lf wf", "wsF"},
		"a discard":                         {"df wf", "dsF"},
		"a write past the cache":            {"p", "s"},
		"the same in an epoch that had FUA": {"w p", "Fs"},
		"a loss in an epoch":                {"w af wf", "FwsF"},
		"a loss between two":                {"a wf wf", "wsF"},
	} {
		t.Run(name, func(t *testing.T) {
			cache := &Cache{Limits: Limits{FUA: true}}
			if got := run(cache, "wf"); got != "ws" {
				t.Errorf("the first commit sends %q, and must sync what an earlier process has left", got)
			}
			if got := run(cache, c.script); got != c.want || cache.Epochs() > 0 {
				t.Errorf("%q sends %q, want %q; %d epochs are left", c.script, got, c.want, cache.Epochs())
			}
		})
	}
	if got := run(&Cache{}, "wf wf"); got != "wsws" {
		t.Errorf("a volume that doesn't honour FUA gets %q", got)
	}
}

func run(c *Cache, script string) (all string) {
	for i, step := range script + " " {
		switch sector := uint64(i) << 20; step {
		case 'w':
			c.Write(0, sector, filled(1))
		case 'L':
			c.Write(0, sector, make([]byte, fuaBytes+SectorSize))
		case 'd':
			c.Discard(0, sector, 1)
		case 'f':
			c.Flush()
		case 'p':
			c.Force()
		case 'a':
			c.Again()
		case ' ':
			all += sent(c)
		}
	}
	return all
}
