package tier

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/inputs"
)

// Test is a test that declares its tiers.
type Test struct {
	Package string // as go test takes it in the module's root: ./hvd/vm
	Name    string
	Tiers   []string
}

// InAny reports whether the test is in one of the tiers, which have commas between them.
func (t Test) InAny(tiers string) bool {
	return slices.ContainsFunc(strings.Split(tiers, ","), func(s string) bool { return slices.Contains(t.Tiers, s) })
}

var (
	declaration = regexp.MustCompile(`(?m)^func (Test\w*)\(t \*testing\.T\) \{\n\ttier\.In\(t, "(.*?)"\)`)
	call        = regexp.MustCompile(`(?m)^\t+tier\.In\(`)
)

// Find lists the tests below root that declare their tiers.
func Find(root string) (all []Test, _ error) {
	files, err := inputs.Tree(root)
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		if !strings.HasSuffix(file, "_test.go") || strings.Contains(file, "testdata/") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			return nil, err
		}
		if !strings.Contains(string(text), "tier.In(") {
			continue
		}
		found := declaration.FindAllStringSubmatch(string(text), -1)
		if len(found) != len(call.FindAll(text, -1)) { // no target would run that test
			return nil, fmt.Errorf("%s: tier.In must be the first line of a test, with literal names", file)
		}
		for _, m := range found {
			all = append(all, Test{"./" + filepath.Dir(file), m[1], strings.Split(m[2], `", "`)})
		}
	}
	return all, nil
}
