package nativetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/internal/judge"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/tier"
)

// mutation replaces a text in a file of the product.
type mutation struct{ file, old, new string }

// mutant builds the hosts' program with mutations.
func mutant(t *testing.T, mutations []mutation) string {
	dir, replace := t.TempDir(), map[string]string{}
	for i, m := range mutations {
		path, pathErr := filepath.Abs("../../../" + m.file)
		text, err := os.ReadFile(path)
		if check(t, pathErr, err); strings.Count(string(text), m.old) != 1 {
			t.Fatalf("%s doesn't have %q once", m.file, m.old)
		}
		replace[path] = filepath.Join(dir, fmt.Sprint(i, ".go"))
		check(t, os.WriteFile(replace[path], []byte(strings.Replace(string(text), m.old, m.new, 1)), 0o600))
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	overlay, program := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "host")
	check(t, err, os.WriteFile(overlay, text, 0o600), native.Build(t.Context(), program, "-overlay", overlay))
	return program
}

// follow makes the named draws, such as "hang a", each when the VM is protected, and returns the
// verdict. Host a runs the VM at first.
func (s *site) follow(script ...string) error {
	for _, step := range script {
		name, host := step[:len(step)-2], int(step[len(step)-1]-'a')
		d := draws[slices.IndexFunc(draws, func(d draw) bool { return d.name == name })]
		s.await(func() bool { return ask(s, (*judge.Judge).Protected) && s.begin(d, host) })
	}
	s.repairAll()
	return s.verdict()
}

// TestJudgeFindsFaults plays the same draws with and without a cure.
func TestJudgeFindsFaults(t *testing.T) {
	tier.In(t, "soak-owners")
	for name, c := range map[string]struct {
		rule    int
		script  []string
		without []mutation
	}{
		"copied volume": {1, []string{"copy of the volume b", "hang a"}, []mutation{
			{"hvd/daemon/sharing.go", "	return same, err\n", "	return true, nil\n"},
			{"ftlink/pair/apart.go", "b.Epoch < w.epoch", "false"},
		}},
		"dead card": {2, []string{"slow path b", "clients+direct pulled a"}, []mutation{
			{"hvd/vmproc/writer.go", "return rank.Handicap()", "return 0"},
		}},
		"hung card": {2, []string{"slow path b", "card hangs a"}, []mutation{
			{"hvd/vmproc/writer.go", "p.signs.unanswered.Load(), ", ""},
		}},
		"two unfit hosts": {2, []string{"PCIe error b", "clients pulled a"}, []mutation{
			{"hvd/internal/fitness/fitness.go", "toFit || toAiling", "toFit || toAiling && false"},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			t.Run("cured", func(t *testing.T) { check(t, newSite(t, 1, "").follow(c.script...)) })
			err := newSite(t, 1, mutant(t, c.without)).follow(c.script...)
			if v, ok := errors.AsType[*judge.Violation](err); !ok || v.Rule != c.rule {
				t.Errorf("want a violation of rule %d", c.rule)
			}
			t.Log("without the cure: ", err)
		})
	}
}
