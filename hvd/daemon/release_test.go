package daemon

import (
	"strings"
	"testing"
)

func TestStatusNamesOldRelease(t *testing.T) {
	h := newHost(t, goodConfig)
	h.opt.ReleaseDate = "2001-02-03"
	h.format(t)
	h.start(t)
	c := h.client(t, "s3cret")
	if s, err := c.Status(t.Context()); err != nil || !strings.Contains(s.OldRelease, "2001-02-03") {
		t.Errorf("%q, %v", s.OldRelease, err)
	}
}
