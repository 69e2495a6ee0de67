package tier

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/image/inputs"
)

// Test is a test function, with what it declares.
type Test struct {
	File string // from the module's root, without _test.go
	Name string
	Tier string
	Cost Cost // zero if it declares none
}

// ID is what the patterns of a [Selection] are matched with: image/boottest/perm:TestFullPerm.
func (t Test) ID() string { return t.File + ":" + t.Name }

// Package is the test's package as go test takes it in the module's root: ./image/boottest.
func (t Test) Package() string { return "./" + filepath.Dir(t.File) }

var (
	declaration = regexp.MustCompile(`(?m)^func (Test\w*)\(t \*testing\.T\) \{` +
		`(?:\n\ttier\.In\(t, "(\w+)"(?:, tier\.Cost\{Cores: ([12]), Minutes: ([1-9]\d{0,2})\})?\))?`)
	call = regexp.MustCompile(`(?m)^\t+tier\.In\(`)
)

// Find lists the tests below root.
func Find(root string) (all []Test, _ error) {
	files, err := inputs.Tree(root)
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		name, isTest := strings.CutSuffix(file, "_test.go")
		if !isTest || strings.Contains(file, "testdata/") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			return nil, err
		}
		tests, err := parse(name, string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		all = append(all, tests...)
	}
	return all, nil
}

// parse refuses a declaration that it can't read, since no target would run that test.
func parse(file, text string) (tests []Test, _ error) {
	declared := 0
	for _, m := range declaration.FindAllStringSubmatch(text, -1) {
		t := Test{File: file, Name: m[1], Tier: cmp.Or(m[2], Pure)}
		t.Cost.Cores, _ = strconv.Atoi(m[3]) // 0 without a cost
		t.Cost.Minutes, _ = strconv.Atoi(m[4])
		if !slices.Contains(All, t.Tier) {
			return nil, fmt.Errorf("%s: there is no tier %s, but %s", t.Name, t.Tier, strings.Join(All, ", "))
		}
		if m[2] != "" {
			declared++
		}
		tests = append(tests, t)
	}
	if declared != len(call.FindAllString(text, -1)) {
		return nil, errors.New("tier.In must be the first line of a test, with literal values and 1 or 2 cores")
	}
	return tests, nil
}
