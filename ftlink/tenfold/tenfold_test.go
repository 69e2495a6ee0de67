package tenfold

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// words makes parsers of n different words.
func words(count func(list []string) int) func(n int) Parse {
	return func(n int) Parse {
		list := strings.Fields(Lines(n, "%08d "))
		return func() (int, error) { return count(list), nil }
	}
}

func TestTenfoldTakesWhatIsLinear(t *testing.T) {
	Check(t, "a set", 500, words(func(list []string) int {
		seen := map[string]bool{}
		for _, w := range list {
			seen[w] = true
		}
		return len(seen)
	}))
	// To a clock on the wall, this is a computer that is busy whenever the large input has its turn.
	Check(t, "waiting", 5000, words(func(list []string) int {
		if len(list) > 5000 {
			time.Sleep(20 * time.Millisecond)
		}
		return len(strings.Fields(strings.Join(list, " ")))
	}))
}

var kept []byte

func TestTenfoldCatches(t *testing.T) {
	for _, c := range []struct {
		name, want string
		prepare    func(n int) Parse
	}{
		{"quadratic time", "want about 10", words(func(list []string) (n int) {
			for i, w := range list {
				if !slices.Contains(list[:i], w) {
					n++
				}
			}
			return n
		})},
		{"quadratic memory behind linear work", "want about 10", words(func(list []string) int {
			for range 100 {
				if !slices.IsSorted(list) {
					return 0
				}
			}
			kept = make([]byte, len(list)*len(list)/4)
			return len(list)
		})},
		{"a wrong count", "an input of 2000: 200 were found", words(func(list []string) int { return min(len(list), 200) })},
		{"an error", "refused", func(n int) Parse { return func() (int, error) { return n, errors.New("refused") } }},
	} {
		var err error
		for try := 0; try < 5 && err == nil; try++ { // disturbances may let a bad parser pass
			_, err = compare(200, c.prepare)
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}
