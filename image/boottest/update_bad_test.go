package boottest

import (
	"bytes"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/updates"
)

// TestUpdateAside has a host try a release three times by itself, and then no more.
func TestUpdateAside(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 8})
	l := startBeside(t)
	// Its kernel doesn't wait for its disk as long as others do.
	b, err := updates.Bundle(l.Image, updates.Options{Version: "0.2.0-bad", Rootless: true, Cmdline: "rootwait=5"})
	if err != nil {
		t.Fatal(err)
	}
	u := newUpdated(t, l, "aside", 21)
	u.until(t, "the host answers", func(s api.Update) bool { return s.Trouble == "" })
	u.try(t, b)
	u.until(t, "a second try", func(s api.Update) bool { return s.Tries == 2 && s.Again })
	s := u.until(t, "the end", func(s api.Update) bool { return s.Phase == api.UpdateIdle })
	if s.Slot != "a" || !strings.HasPrefix(s.Last, "Duet 0.2.0-bad is set aside after 3 bad tries; ") {
		t.Errorf("%+v", s)
	}
	if _, err := u.send(t, b); err == nil || !strings.HasPrefix(err.Error(), "Duet 0.2.0-bad was set aside after 3 bad tries; ") {
		t.Errorf("the same once more: %v", err)
	}
	if s, err := u.client.SendUpdate(t.Context(), bytes.NewReader(b), int64(len(b)), true); err != nil || s.Phase != api.UpdateStaged {
		t.Errorf("because the user wants it: %+v, %v", s, err)
	}
}

// TestUpdateHangs has a release that hangs on trial. The host has a watchdog, which must end that.
func TestUpdateHangs(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 8})
	l := startBeside(t)
	// After a panic this release's kernel does nothing any more.
	b, err := updates.Bundle(l.Image, updates.Options{Version: "0.2.0-hangs", Cmdline: "panic=0"})
	if err != nil {
		t.Fatal(err)
	}
	u := newUpdated(t, l, "hangs", 23, "-device", "i6300esb")
	u.until(t, "the host answers", func(s api.Update) bool { return s.Trouble == "" })
	u.try(t, b)
	u.until(t, "the release is on trial", func(s api.Update) bool { return s.Phase == api.UpdateTrial })
	if err := u.Panic(t.Context()); err != nil {
		t.Fatal(err)
	}
	s := u.until(t, "the host is back", func(s api.Update) bool { return s.Slot == "a" })
	if !s.Again || !strings.HasPrefix(s.Last, "Duet 0.2.0-hangs: bad try 1 of 3: it ended before") {
		t.Errorf("%+v", s)
	}
}

// TestUpdateSick has releases that come up, but lack a program: the daemon, and the one that judges the trial. The host must
// return to the release before by itself.
func TestUpdateSick(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 25}) // It waits for the end of two trials.
	l := startBeside(t)
	u := newUpdated(t, l, "sick", 22)
	for program, want := range map[string]string{
		"hvd":              "Duet 0.2.0-sick: bad try 1 of 3: the daemon: ",
		"appliance/update": "Duet 0.2.0-sick: bad try 1 of 3: it ended before it was as well as the release before",
	} {
		img, err := updates.NextImage(t.Context(), t.TempDir(), program)
		if err != nil {
			t.Fatal(err)
		}
		b, err := updates.Bundle(img, updates.Options{Version: "0.2.0-sick"})
		if err != nil {
			t.Fatal(err)
		}
		u.until(t, "the host answers", func(s api.Update) bool { return s.Trouble == "" })
		u.try(t, b)
		s := u.until(t, "the host is back", func(s api.Update) bool { return s.Failed && s.Slot == "a" })
		if !strings.HasPrefix(s.Last, want) {
			t.Errorf("without %s: %+v", program, s)
		}
	}
}
