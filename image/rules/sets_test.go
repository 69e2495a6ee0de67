package rules

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// selection is one run of go test by the Makefile: packages, and by the flags -run and -skip which of their tests.
type selection struct {
	run, skip string
	packages  []string
}

// how much of a test a selection takes.
const (
	nothing = iota
	part    // some of its subtests
	whole
)

// takes says how much of a test the selection takes. Where a pattern names subtests, another selection has the rest.
func (s selection) takes(name string) int {
	matches := func(pattern string) (top, sub bool) {
		for p := range strings.SplitSeq(pattern, "|") {
			first, _, subtests := strings.Cut(p, "/")
			if pattern != "" && regexp.MustCompile(first).MatchString(name) {
				return true, subtests
			}
		}
		return false, false
	}
	if top, sub := matches(s.skip); top {
		return map[bool]int{true: part, false: nothing}[sub]
	}
	top, sub := matches(s.run)
	switch {
	case s.run != "" && !top:
		return nothing
	case sub:
		return part
	}
	return whole
}

// selections are those that the Makefile makes for a target.
func selections(t *testing.T, target string) (all []selection) {
	t.Helper()
	cmd := exec.Command("make", "-s", "-o", "check", "-o", "packages", "-o", "fuzz-briefly", "gotest=echo RUN", target)
	cmd.Dir = root
	cmd.Env = append(cmd.Environ(), "MAKEFLAGS=", "MFLAGS=") // this test may run under make
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("make %s: %v\n%s", target, err, out)
	}
	for line := range strings.Lines(string(out)) {
		f := strings.Fields(line)
		if len(f) == 0 || f[0] != "RUN" || strings.Contains(line, " -tags ") { // what a tag adds isn't among the tests of go list
			continue
		}
		var s selection
		for i := 1; i < len(f); i++ {
			switch {
			case f[i] == "-run":
				i++
				s.run = f[i]
			case f[i] == "-skip":
				i++
				s.skip = f[i]
			case strings.HasPrefix(f[i], "-"): // others with a value
				i++
			default:
				s.packages = append(s.packages, f[i])
			}
		}
		all = append(all, s)
	}
	return all
}

// has says whether a package is among those of the selection.
func (s selection) has(pkg string) bool {
	return slices.ContainsFunc(s.packages, func(p string) bool {
		p = strings.Replace(p, "./", module+"/", 1)
		below, all := strings.CutSuffix(p, "/...")
		return p == pkg || all && (pkg == below || strings.HasPrefix(pkg, below+"/"))
	})
}

// eachTest calls f for each test of the project.
func eachTest(t *testing.T, f func(pkg, test string)) {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,TestGoFiles,XTestGoFiles", "./...")
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p struct {
			ImportPath                string
			TestGoFiles, XTestGoFiles []string
		}
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		for _, name := range append(p.TestGoFiles, p.XTestGoFiles...) {
			file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, strings.TrimPrefix(p.ImportPath, module), name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, d := range file.Decls {
				if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil && regexp.MustCompile(`^(Test([^a-z]|$)|Fuzz|Example)`).MatchString(fn.Name.Name) && fn.Name.Name != "TestMain" {
					f(p.ImportPath, fn.Name.Name)
				}
			}
		}
	}
}

// TestEachTestRunsOnce: make test and make test-rest together run each test, and none twice.
func TestEachTestRunsOnce(t *testing.T) {
	all := append(selections(t, "test"), selections(t, "test-rest")...)
	unknown := map[string]bool{} // patterns that match nothing so far
	for _, s := range all {
		for p := range strings.SplitSeq(s.run, "|") {
			unknown[p] = p != ""
		}
	}
	n := 0
	eachTest(t, func(pkg, name string) {
		n++
		times, parts := 0, 0
		for _, s := range all {
			if !s.has(pkg) {
				continue
			}
			for p := range strings.SplitSeq(s.run, "|") {
				unknown[p] = unknown[p] && (selection{run: p}).takes(name) == nothing
			}
			switch s.takes(name) {
			case whole:
				times++
			case part:
				parts++
			}
		}
		if times+parts/2 != 1 || parts%2 != 0 {
			t.Errorf("make test and make test-rest run %s of %s %d times, and parts of it %d times: see quick and long in the Makefile", name, pkg, times, parts)
		}
	})
	if n == 0 {
		t.Error("no test was found")
	}
	for p, is := range unknown {
		if is {
			t.Errorf("the Makefile names %s, and no test is called so", p)
		}
	}
}
