// Package nativetest has the tests of a native pair: the product's processes with the timings of
// real servers, and the model guest. With -race, the hosts are built with the detector, too.
package nativetest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/offline"
	"github.com/duet-ft/duet/image/pairlab"
)

var linesFlag = flag.Int("lines", 60, "how much of each host's log a failed test shows")

var buildDir string

func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		offline.EnterWithPriority()
	} else { // A benchmark has one pair, and its clients must not take the hosts' processors.
		offline.Enter()
	}
	var err error
	if buildDir, err = os.MkdirTemp("", "duet-native-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer os.RemoveAll(buildDir)
	m.Run()
}

var program = sync.OnceValues(func() (string, error) {
	path := filepath.Join(buildDir, "host")
	return path, native.Build(context.Background(), path)
})

// hangs is after how long a test of one pair counts as hung. The longest fault lasts two minutes.
const hangs = 6 * time.Minute

// startHosts makes a pair whose guests are off. The test fails if a host's program crashes.
func startHosts(t testing.TB, cfg pairlab.Config) (context.Context, *pairlab.Pair) {
	t.Helper()
	var err error
	if cfg.Native == "" {
		cfg.Native, err = program()
		check(t, err)
	}
	// Not t.TempDir: istgt takes no quotes or blanks in a path, which has the test's name there.
	if cfg.Dir, err = os.MkdirTemp(buildDir, ""); err != nil {
		t.Fatal(err)
	}
	cfg.Proxied, cfg.StorageNetwork = !cfg.Fast, !cfg.Fast
	limit := hangs
	if cfg.Profile != nil && cfg.Target == pairlab.Mirror { // a resync then compares gigabytes, beside the VM
		limit *= 4
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	pair, err := pairlab.Start(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range pairlab.Names {
		go func() { // a crash fails the test anyway, which needn't wait until it counts as hung
			if _, err := pair.Host(name).Log().Wait(ctx, crashLine, 0); err == nil {
				time.AfterFunc(time.Second, cancel) // when the trace is complete
			}
		}()
	}
	t.Cleanup(func() {
		if err := pair.Close(); err != nil {
			t.Error(err)
		}
		for _, name := range pairlab.Names {
			checkOutput(t, name, pair.Host(name).ProgramsLog())
		}
		if err := os.RemoveAll(cfg.Dir); err != nil {
			t.Error(err)
		}
	})
	return ctx, pair
}

var crashLine = regexp.MustCompile(`DATA RACE|panic: |fatal error: `)

// checkOutput looks for crashes and data races, which a pair hides from its clients.
func checkOutput(t testing.TB, host, path string) {
	b, err := os.ReadFile(path)
	if err != nil {
		t.Error(err)
	}
	lines := strings.Split(string(b), "\n")
	crash := slices.IndexFunc(lines, crashLine.MatchString)
	shown := *linesFlag
	switch {
	case crash >= 0:
		t.Errorf("host %s: %s", host, strings.Join(lines[crash:min(len(lines), crash+shown)], "\n"))
	case t.Failed():
		t.Logf("host %s:\n%s", host, strings.Join(lines[max(0, len(lines)-shown):], "\n"))
	}
}

// startPair makes a pair whose guests are protected.
func startPair(t testing.TB, cfg pairlab.Config) (context.Context, *pairlab.Pair) {
	t.Helper()
	ctx, pair := startHosts(t, cfg)
	for _, guest := range pair.Guests() {
		err := guest.StartGuest(ctx, pairlab.Names[0])
		if _, protectErr := guest.WaitProtected(ctx); errors.Join(err, protectErr) != nil {
			t.Fatal(errors.Join(err, protectErr))
		}
	}
	return ctx, pair
}

// BenchmarkStart is the time from nothing to a protected guest. The goal is 5 s.
func BenchmarkStart(b *testing.B) {
	if _, err := program(); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		_, pair := startPair(b, pairlab.Config{})
		b.StopTimer()
		pair.Close()
		b.StartTimer()
	}
}
