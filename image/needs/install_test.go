package needs

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestInstall(t *testing.T) {
	const (
		get  = "apt-get install -y --no-install-recommends istgt ovmf"
		held = "Reading package lists...\nE: Could not get lock /var/lib/apt/lists/lock. It is held by process 7 (apt-get)\nE: Unable to lock directory /var/lib/apt/lists/\n"
		wait = "waiting for process 7 (apt-get), which holds /var/lib/apt/lists/lock"
	)
	for name, c := range map[string]struct {
		missing []string
		answers []string // what the first commands print that fail
		ran     []string // what was executed
		said    []string // what else was said than that; the same if nil
		err     string   // what the error holds; "" for success
	}{
		"nothing missing": {},
		"at once":         {missing: []string{"istgt", "ovmf"}, ran: []string{get}},
		"with old lists":  {missing: []string{"istgt", "ovmf"}, answers: []string{"E: 404"}, ran: []string{get, "apt-get update", get}},
		"no network":      {missing: []string{"istgt", "ovmf"}, answers: []string{"x", "x\nE: no route\n"}, ran: []string{get, "apt-get update"}, err: "no route"},
		"somebody else updates": {
			missing: []string{"istgt", "ovmf"}, answers: []string{"E: none", held, held}, ran: []string{get, "apt-get update", "apt-get update", "apt-get update", get},
			said: []string{get, "apt-get update", wait, get},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var said, ran []string
			run := func(_ context.Context, _ func(string), args []string) (string, error) {
				ran = append(ran, strings.Join(args, " "))
				if len(ran) <= len(c.answers) {
					return c.answers[len(ran)-1], errors.New("exit status 100")
				}
				return "", nil
			}
			err := install(t.Context(), c.missing, func(line string) { said = append(said, line) }, run)
			if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("%s: error %v, want %q", name, err, c.err)
			}
			if err != nil && strings.Contains(err.Error(), "\n") {
				t.Errorf("%s: more than one line: %q", name, err)
			}
			if c.said == nil {
				c.said = c.ran
			}
			if !slices.Equal(ran, c.ran) || !slices.Equal(said, c.said) {
				t.Errorf("%s: ran %q, want %q; said %q, want %q", name, ran, c.ran, said, c.said)
			}
		})
	}
}

// TestInterruptedInstallation has an apt-get that is in the middle of dpkg's work when the user presses Ctrl-C.
func TestInterruptedInstallation(t *testing.T) {
	dir := t.TempDir()
	put(t, dir, "apt-get", "#!/bin/sh\ntrap '' INT\necho begun >"+dir+"/begun\nwhile ! [ -e "+dir+"/go ]; do sleep 0.05; done\necho done >"+dir+"/done\n")
	if err := os.Chmod(filepath.Join(dir, "apt-get"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := apt(ctx, func(string) {}, []string{"apt-get", "install"})
		ended <- err
	}()
	for _, err := os.Stat(filepath.Join(dir, "begun")); err != nil; _, err = os.Stat(filepath.Join(dir, "begun")) {
		time.Sleep(time.Millisecond)
	}
	cancel()
	select {
	case err := <-ended:
		t.Fatalf("it ended in the middle of the work: %v", err)
	case <-time.After(100 * time.Millisecond):
	}
	put(t, dir, "go", "")
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, "done")); err != nil {
		t.Errorf("the work isn't done: %v", err)
	}
}

// TestInstalledElsewhere: a program that wasn't installed by a package is as good.
func TestInstalledElsewhere(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir) // without dpkg-query, too
	both := []Package{{"p7zip-full", ""}, {"zip", ""}}
	if got := missing(both); !slices.Equal(got, []string{"p7zip-full", "zip"}) {
		t.Errorf("nothing is there, and missing are %v", got)
	}
	if err := os.WriteFile(filepath.Join(dir, "7z"), nil, 0o755); err != nil {
		t.Fatal(err)
	}
	if got := missing(both); !slices.Equal(got, []string{"zip"}) {
		t.Errorf("7z is there, and missing are %v", got)
	}
}
