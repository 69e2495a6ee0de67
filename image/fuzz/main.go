// Command fuzz runs all fuzz targets of the project, one on each processor, and shares a time among them.
//
//	go run ./image/fuzz [-for 1h | -each 2s] [-only REGEXP]
//
// "make fuzz" uses it. Compiling comes on top of the time. Go keeps an input that fails in the
// package's testdata/fuzz, where go test runs it from then on. That input is printed, too, because
// CI keeps no files. The exit code is 1 if a target has failed. It imports nothing of ours.
package main

import (
	"flag"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// target is a fuzz function in a package's directory.
type target struct{ dir, name string }

func (t target) String() string { return t.dir + "." + t.name }

func main() {
	log.SetFlags(0)
	length := flag.Duration("for", time.Hour, "the time for all targets together")
	each := flag.Duration("each", 0, "the time for each target, in place of -for")
	only := flag.String("only", "", "run the targets whose DIRECTORY.NAME this regular expression matches")
	flag.Parse()
	wanted, err := regexp.Compile(*only)
	if err != nil {
		log.Fatal(err)
	}
	targets, err := find(os.DirFS("."), wanted)
	if err != nil || len(targets) == 0 {
		log.Fatalf("no fuzz target matches %q here (%v)", *only, err)
	}
	workers := min(runtime.NumCPU(), len(targets))
	if *each == 0 {
		*each = max(time.Second, *length*time.Duration(workers)/time.Duration(len(targets))).Round(time.Second)
	}
	waiting := make(chan target, len(targets))
	for _, t := range targets {
		waiting <- t
	}
	close(waiting)
	var all sync.WaitGroup
	var failed atomic.Int32
	for range workers {
		all.Go(func() {
			for t := range waiting {
				text, ok := t.run(".", *each, runtime.NumCPU()/workers)
				if fmt.Printf("fuzz\t%v\t%s\n", t, text); !ok {
					failed.Add(1)
				}
			}
		})
	}
	if all.Wait(); failed.Load() > 0 {
		log.Fatalf("%d of %d targets have failed", failed.Load(), len(targets))
	}
}

// run fuzzes a target of the module in that directory, and says what came of it.
func (t target) run(module string, length time.Duration, processors int) (text string, ok bool) {
	// Go would spend most of a short time on shortening the inputs that reach new code.
	cmd := exec.Command("go", "test", "-vet=off", "-run=^$", "-fuzz=^"+t.name+"$", "-fuzztime="+length.String(),
		"-fuzzminimizetime=0x", fmt.Sprint("-parallel=", processors), "./"+t.dir)
	cmd.Dir = module
	out, err := cmd.CombinedOutput()
	text, ok = outcome(string(out), err)
	if m := written.FindSubmatch(out); m != nil {
		input, _ := os.ReadFile(filepath.Join(module, t.dir, string(m[1]))) // the failure is told without it, too
		text += fmt.Sprintf("%.4000s", input)
	}
	return text, ok
}

var (
	function = regexp.MustCompile(`(?m)^func (Fuzz\w*)\(`)
	runs     = regexp.MustCompile(`execs: (\d+)`)
	written  = regexp.MustCompile(`Failing input written to (\S+)`)
	// At times Go takes the end of -fuzztime for an error: stop, in internal/fuzz, may look at its context before that has ended.
	timeIsUp = regexp.MustCompile(`(?m)^--- FAIL: \w+ \(.*\)\n +context deadline exceeded\nFAIL$`)
)

// find lists the targets of a module.
func find(module fs.FS, wanted *regexp.Regexp) (all []target, err error) {
	err = fs.WalkDir(module, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != "." && (d.Name()[0] == '.' || d.Name() == "testdata" || d.Name() == "node_modules"):
			return fs.SkipDir
		case !strings.HasSuffix(path, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(module, path)
		for _, m := range function.FindAllSubmatch(source, -1) {
			if t := (target{filepath.Dir(path), string(m[1])}); wanted.MatchString(t.String()) {
				all = append(all, t)
			}
		}
		return err
	})
	return all, err
}

// outcome is what go test has printed in short, or in full if it has failed.
func outcome(out string, err error) (text string, ok bool) {
	if err != nil && !timeIsUp.MatchString(out) {
		return "FAILED\n" + out, false
	}
	counts := runs.FindAllStringSubmatch(out, -1)
	if len(counts) == 0 {
		return "its time was over before it had run its corpus", true
	}
	return counts[len(counts)-1][1] + " inputs", true
}
