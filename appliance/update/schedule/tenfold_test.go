package schedule

import (
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/tenfold"
)

func TestTenfold(t *testing.T) {
	tenfold.Check(t, "parts of the address", 100, func(n int) tenfold.Parse {
		b := []byte(`{"url": "http://192.0.2.9` + strings.Repeat("/%41", n) + `", "at": "03:00"}`)
		return func() (int, error) {
			s, err := Parse(b)
			return strings.Count(s.URL, "%"), err
		}
	})
}

func TestTenfoldLimit(t *testing.T) {
	b := []byte(`{"url": "http://192.0.2.9/duet.gaf", "at": "03:00"}` + strings.Repeat(" ", maxSize))
	if _, err := Parse(b); err == nil || !strings.Contains(err.Error(), "may have") {
		t.Errorf("a file that is too large: %v", err)
	}
}
