package watchdog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/alive"
)

// TestLook lets programs beat, stop and end.
func TestLook(t *testing.T) {
	start := time.Unix(0, 0)
	silence := int(alive.Silence / time.Second)
	w, now := words{}, map[string]time.Time{}
	for s := range 10 * silence {
		if s%int(alive.BeatEvery/time.Second) == 0 && s < 5*silence {
			// The clock is set back now and then: that is no silence.
			now["hvd"] = start.Add(time.Duration(s%77) * time.Second)
		}
		late := w.look(now)
		last := 5*silence - int(alive.BeatEvery/time.Second)
		if want := s >= last+silence; (late == "hvd") != want {
			t.Fatalf("after %d s: %q is late; the last word was at %d s", s, late, last)
		}
	}
	now["hvd"] = start
	if late := w.look(now); late != "" {
		t.Errorf("%q is late, and has just spoken", late)
	}
	for range 2 * silence {
		w.look(now)
	}
	delete(now, "hvd")
	if late := w.look(now); late != "" || len(w) != 0 {
		t.Errorf("%q is late, and has taken its promise back", late)
	}
}

func TestFiles(t *testing.T) {
	dir := t.TempDir()
	if err := alive.Beat(dir, "hvd"); err != nil {
		t.Fatal(err)
	}
	first := read(dir, nil)
	if len(first) != 1 || first["hvd"].IsZero() {
		t.Errorf("%v", first)
	}
	if err := alive.End(dir, "hvd"); err != nil || len(read(dir, nil)) != 0 {
		t.Errorf("%v, %v", read(dir, nil), err)
	}
	none := filepath.Join(dir, "none") // not on a host
	if err := alive.Beat(none, "hvd"); err != nil {
		t.Error(err)
	}
	if err := alive.End(none, "hvd"); err != nil {
		t.Error(err)
	}
}

func TestDevices(t *testing.T) {
	for there, want := range map[string]string{
		"": "", "watchdog": "watchdog", "watchdog watchdog0 watchdog1": "watchdog0 watchdog1", "watchdog watchdog1": "watchdog watchdog1",
	} {
		dir := t.TempDir()
		for _, name := range strings.Fields(there) {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := strings.ReplaceAll(strings.Join(devices(dir), " "), dir+"/", ""); got != want {
			t.Errorf("of %q: %q, want %q", there, got, want)
		}
	}
}

// TestBlind: a folder that can't be read is no sign that all is well.
func TestBlind(t *testing.T) {
	before := map[string]time.Time{"hvd": time.Unix(1, 0)}
	if got := read("/dev/null", before); !got["hvd"].Equal(before["hvd"]) {
		t.Errorf("%v", got)
	}
}
