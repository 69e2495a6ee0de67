// Command fuzz runs all fuzz targets of the project, one after the other, and shares a time among them.
//
//	go run ./image/fuzz [-for 1h] [-only REGEXP]
//
// "make fuzz" uses it. Compiling comes on top of the time. Go keeps an input that fails in the package's testdata/fuzz, where "make test" runs it
// from then on. The exit code is 1 if a target has failed. It imports nothing of ours.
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
	"strings"
	"time"
)

// target is a fuzz function in a package's directory.
type target struct{ dir, name string }

func (t target) String() string { return t.dir + "." + t.name }

func main() {
	log.SetFlags(0)
	length := flag.Duration("for", time.Hour, "the time for all targets together")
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
	each, failed := max(time.Second, *length/time.Duration(len(targets))).Round(time.Second), 0
	for i, t := range targets {
		out, err := exec.Command("go", "test", "-run=^$", "-fuzz=^"+t.name+"$", "-fuzztime="+each.String(), "./"+t.dir).CombinedOutput()
		if fmt.Printf("%d of %d  %v  %s\n", i+1, len(targets), t, outcome(string(out), err)); err != nil {
			failed++
		}
	}
	if failed > 0 {
		log.Fatalf("%d of %d targets have failed", failed, len(targets))
	}
}

var (
	function = regexp.MustCompile(`(?m)^func (Fuzz\w*)\(`)
	runs     = regexp.MustCompile(`execs: (\d+)`)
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
func outcome(out string, err error) string {
	if err != nil {
		return "FAILED\n" + out
	}
	counts := runs.FindAllStringSubmatch(out, -1)
	if len(counts) == 0 {
		return "its time was over before it had run its corpus"
	}
	return counts[len(counts)-1][1] + " inputs"
}
