package hostcfg

import (
	"strings"
	"testing"
)

func TestManagementMTU(t *testing.T) {
	for text, want := range map[string]int{`{}`: 0, `{"mtu": 1280}`: 1280, `{"mtu": 9216}`: 9216} {
		if c, err := ParseNew([]byte(text)); err != nil || c.MTU != want {
			t.Errorf("%s: %+v, %v", text, c, err)
		}
	}
	for _, text := range []string{`{"mtu": 1279}`, `{"mtu": 9217}`, `{"mtu": -1}`} {
		if _, err := ParseNew([]byte(text)); err == nil || !strings.Contains(err.Error(), "is not between 1280 and 9216") {
			t.Errorf("%s: %v", text, err)
		}
	}
}
