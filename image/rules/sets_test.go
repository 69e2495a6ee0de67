package rules

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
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

// alternatives splits a pattern as go test does: at each | outside of parentheses. Of each part it
// returns what matches a test, and whether that is followed by a pattern for subtests.
func alternatives(pattern string) (tests []string, partial []bool) {
	depth, from, slash := 0, 0, -1
	for i, c := range pattern + "|" {
		switch {
		case c == '(':
			depth++
		case c == ')':
			depth--
		case c == '/' && depth == 0 && slash < 0:
			slash = i
		case c == '|' && depth == 0 && pattern != "":
			tests, partial = append(tests, pattern[from:map[bool]int{true: i, false: slash}[slash < 0]]), append(partial, slash >= 0)
			from, slash = i+1, -1
		}
	}
	return tests, partial
}

// takes reports whether the selection runs a test, or some of its subtests.
func (s selection) takes(name string) bool {
	matches := func(p string) bool { return regexp.MustCompile(p).MatchString(name) }
	skipped, partial := alternatives(s.skip)
	for i, p := range skipped {
		if matches(p) && !partial[i] {
			return false
		}
	}
	run, _ := alternatives(s.run)
	return s.run == "" || slices.ContainsFunc(run, matches)
}

// selections are those that the Makefile makes for these arguments.
func selections(t *testing.T, args string) (all []selection) {
	t.Helper()
	cmd := exec.Command("make", append([]string{"--dry-run", "gotest=RUN"}, strings.Fields(args)...)...)
	cmd.Dir = root
	cmd.Env = append(cmd.Environ(), "MAKEFLAGS=", "MFLAGS=") // this test may run under make
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("make %s: %v\n%s", args, err, out)
	}
	for line := range strings.Lines(string(out)) {
		_, command, found := strings.Cut(line, "RUN ")
		if !found || strings.Contains(line, " -tags ") || strings.Contains(line, " -short ") { // these repeat tests, or have others
			continue
		}
		var s selection
		for f := strings.Fields(strings.ReplaceAll(command, "'", "")); len(f) > 0; f = f[1:] {
			switch {
			case f[0] == "-run":
				s.run = f[1]
			case f[0] == "-skip":
				s.skip = f[1]
			case strings.HasPrefix(f[0], "./") || strings.HasPrefix(f[0], module):
				s.packages = append(s.packages, f[0])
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

// TestEachTestIsInATier: make test, make test-ci or a step of make release-check runs it.
func TestEachTestIsInATier(t *testing.T) {
	steps, err := os.ReadFile(root + "/.ci/release-steps")
	if err != nil {
		t.Fatal(err)
	}
	all := append(selections(t, "test"), selections(t, "test-ci")...)
	for step := range strings.Lines(string(steps)) {
		if step[0] != '#' && step[0] != '\n' {
			all = append(all, selections(t, step)...)
		}
	}
	unused := map[string]bool{} // patterns that match nothing so far
	for _, s := range all {
		patterns, _ := alternatives(s.run)
		for _, p := range patterns {
			unused[p] = true
		}
	}
	n := 0
	eachTest(t, func(pkg, name string) {
		n++
		if !slices.ContainsFunc(all, func(s selection) bool { return s.has(pkg) && s.takes(name) }) {
			t.Errorf("%s of %s is in no tier: see the Makefile and .ci/release-steps", name, pkg)
		}
		maps.DeleteFunc(unused, func(p string, _ bool) bool { return regexp.MustCompile(p).MatchString(name) })
	})
	if n == 0 {
		t.Error("no test was found")
	}
	for p := range unused {
		t.Errorf("a tier names %s, and no test is called so", p)
	}
}
