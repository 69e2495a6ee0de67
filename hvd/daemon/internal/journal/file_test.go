package journal

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/sumline"
)

// failing makes a report that fails the test.
func failing(t *testing.T) func(error) {
	return func(err error) { t.Errorf("told: %v", err) }
}

// read gives each event of a file's content to take.
func read(r io.Reader, take func(api.Event)) error {
	return sumline.Read(r, maxRecord, func(text []byte, _ int64) bool {
		if e, ok := decode(text); ok {
			take(e)
		}
		return true
	})
}

// content is what the records of some bytes say.
func content(t *testing.T, b []byte) string {
	t.Helper()
	var list []api.Event
	if err := read(bytes.NewReader(b), func(e api.Event) { list = append(list, e) }); err != nil {
		t.Fatal(err)
	}
	return whats(list)
}

func onDisk(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestRestart opens the file of a journal that is gone.
func TestRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.log")
	j := Open(path, failing(t))
	j.Add(at(2, "", "two"), at(1, "", "one"))
	full := api.Event{
		At: epoch.Add(3 * time.Second), Host: "a", VM: "db", Kind: "divergence", From: "secondary", Role: "diverged", Epoch: 7,
		Position: 1 << 40, Cause: "why", What: "three", Divergence: &api.Divergence{Kind: "exit", Position: 9, Detail: "d", Here: "h"},
	}
	j.Add(full)
	j.Close()
	j = Open(path, failing(t))
	defer j.Close()
	list := j.List()
	if got, want := whats(list), "one two three"; got != want {
		t.Fatalf("events %q, want %q", got, want)
	}
	if d := list[2].Divergence; d == nil || *d != *full.Divergence {
		t.Errorf("the divergence became %+v", d)
	}
	list[2].Divergence, full.Divergence = nil, nil
	if list[2] != full {
		t.Errorf("%+v became %+v", full, list[2])
	}
}

// TestTornTail cuts a file at every byte, and damages each: no more is lost than the records that were hit, and what comes later is
// kept behind what is left.
func TestTornTail(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.log")
	var b []byte
	var ends []int // of the records
	for i, what := range []string{"one", "two", "three"} {
		b = append(b, encode(at(i, "", what))...)
		ends = append(ends, len(b))
	}
	words := []string{"one", "two", "three"}
	for cut := range len(b) + 1 {
		whole := 0
		for whole < len(ends) && cut >= ends[whole]-1 { // a line feed that is missing costs nothing
			whole++
		}
		want := strings.Join(words[:whole], " ")
		if got := content(t, b[:cut]); got != want {
			t.Fatalf("cut at %d of %d: %q, want %q", cut, len(b), got, want)
		}
		if cut%7 != 0 {
			continue
		}
		if err := os.WriteFile(path, b[:cut], 0o600); err != nil {
			t.Fatal(err)
		}
		j := Open(path, failing(t))
		j.Add(at(9, "", "later"))
		j.Close()
		if got := content(t, onDisk(t, path)); got != strings.TrimSpace(want+" later") {
			t.Fatalf("cut at %d, and continued: %q, want %q and later", cut, got, want)
		}
	}
	for at := range b {
		hurt := bytes.Clone(b)
		hurt[at] ^= 0x55
		lost := 0
		for ends[lost] <= at {
			lost++
		}
		left := append(append([]string{}, words[:lost]...), words[lost+1:]...)
		if at == ends[lost]-1 && lost < len(words)-1 { // its line feed: two records are one line
			left = append(append([]string{}, words[:lost]...), words[lost+2:]...)
		}
		if got := content(t, hurt); got != strings.Join(left, " ") {
			t.Fatalf("byte %d of %d damaged: %q, want %q", at, len(b), got, left)
		}
	}
}

// TestFileIsBounded adds more than the file may hold.
func TestFileIsBounded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.log")
	j := Open(path, failing(t))
	largest, n := int64(0), 2*Capacity
	for i := range n {
		j.Add(at(i, "x", fmt.Sprint(i, strings.Repeat("w", 900))))
		if info, err := os.Stat(path); err == nil {
			largest = max(largest, info.Size())
		}
	}
	j.Close()
	b := onDisk(t, path)
	if largest = max(largest, int64(len(b))); largest > maxFile {
		t.Errorf("the file grew to %d bytes", largest)
	}
	last := j.List()
	again := Open(path, failing(t))
	defer again.Close()
	if got := again.List(); len(got) == 0 || len(got) > Capacity || whats(got) != whats(last) || !strings.HasPrefix(got[len(got)-1].What, fmt.Sprint(n-1)) {
		t.Errorf("the file holds %d events, the journal %d", len(got), len(last))
	}
}

// TestWithoutDirectory: a machine without /perm keeps its events in memory.
func TestWithoutDirectory(t *testing.T) {
	told := make(chan error, 10)
	j := Open("/nonexistent/events.log", func(err error) { told <- err })
	j.Add(at(1, "", "one"))
	if err := <-told; err == nil {
		t.Error("told that it works")
	}
	j.Close()
	if got := whats(j.List()); got != "one" {
		t.Errorf("events %q", got)
	}
}
