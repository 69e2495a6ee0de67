package inputs

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// RecordIn names, in the environment, a directory in which tests log the files that they use.
const RecordIn = "DUET_TEST_INPUTS"

// RecordFlags are the flags with which go test obeys RecordIn. Each test binary writes the log that
// Go's cache would read (testing/internal/testdeps), beside a link to its package's directory.
func RecordFlags() []string {
	const script = `log=$(mktemp -d -p "$0") test=$1; shift; ln -s "$PWD" "$log/package"; ` +
		`exec "$test" -test.testlogfile="$log/log" "$@"`
	if dir := os.Getenv(RecordIn); dir != "" {
		return []string{"-exec", "sh -ec '" + script + `' "` + dir + `"`}
	}
	return nil
}

// Recorded lists the files and directories below root that went into the tests whose logs are in
// dir: their sources, their testdata, what they used, and the sources of the tools that ran them.
// The paths are relative and sorted.
func Recorded(ctx context.Context, root, dir string, tools ...string) (paths []string, _ error) {
	runs, err := os.ReadDir(dir)
	if err != nil || len(runs) == 0 {
		return nil, err
	}
	add := func(path string) {
		if rel, err := filepath.Rel(root, path); err == nil && filepath.IsLocal(rel) {
			paths = append(paths, rel)
		}
	}
	list := []string{"-test"}
	for _, run := range runs {
		pkg, err := os.Readlink(filepath.Join(dir, run.Name(), "package"))
		if err != nil {
			return nil, err
		}
		log, err := os.ReadFile(filepath.Join(dir, run.Name(), "log"))
		if err != nil {
			return nil, err
		}
		list = append(list, pkg)
		for _, path := range used(pkg, string(log)) {
			add(path)
		}
		own, _ := Tree(pkg) // for files with build tags, and data that a child reads
		for _, name := range own {
			if strings.HasPrefix(name, "testdata/") || filepath.Dir(name) == "." && !IsDoc(name) {
				add(filepath.Join(pkg, name))
			}
		}
	}
	sources, err := Sources(ctx, root, nil, list...)
	ofTools, toolsErr := Sources(ctx, root, nil, tools...)
	for _, path := range append(sources, ofTools...) {
		add(path)
		add(filepath.Dir(path))
	}
	slices.Sort(paths)
	return slices.Compact(paths), errors.Join(err, toolsErr)
}

// used returns the absolute paths in the log of a test binary that started in dir.
func used(dir, log string) (paths []string) {
	for line := range strings.SplitSeq(log, "\n") {
		op, path, _ := strings.Cut(line, " ")
		if !filepath.IsAbs(path) {
			path = filepath.Join(dir, path)
		}
		switch op {
		case "chdir":
			dir = path
		case "open", "stat":
			paths = append(paths, path)
		}
	}
	return paths
}
