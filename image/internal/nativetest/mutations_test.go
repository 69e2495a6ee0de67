package nativetest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/judge"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// mutation replaces a text in a file of the product.
type mutation struct{ file, old, new string }

// mutated returns the files that mutations change, by their paths.
func mutated(t *testing.T, mutations []mutation) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, m := range mutations {
		path, pathErr := filepath.Abs("../../../" + m.file)
		original, err := os.ReadFile(path)
		check(t, pathErr, err)
		text := cmp.Or(files[path], string(original))
		if strings.Count(text, m.old) != 1 {
			t.Fatalf("%s doesn't have %q once", m.file, m.old)
		}
		files[path] = strings.Replace(text, m.old, m.new, 1)
	}
	return files
}

// mutant builds the hosts' program with mutations.
func mutant(t *testing.T, mutations []mutation) string {
	dir, replace := t.TempDir(), map[string]string{}
	for path, text := range mutated(t, mutations) {
		replace[path] = filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		check(t, os.WriteFile(replace[path], []byte(text), 0o600))
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	overlay, program := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "host")
	check(t, err, os.WriteFile(overlay, text, 0o600), native.Build(t.Context(), program, "-overlay", overlay))
	return program
}

// follow makes the named draws, such as "hang a", each when the VM is protected, and returns the
// verdict. A duration is a pause, and "progress" lasts until a job has read data.
// Host a runs the VM at first.
func (s *site) follow(script ...string) error {
	for _, step := range script {
		if pause, err := time.ParseDuration(step); err == nil {
			s.sleep(pause)
			continue
		}
		if step == "progress" {
			s.await(func() bool {
				jobs, _ := s.api(0).Jobs(s.ctx) // then it tries again
				return slices.ContainsFunc(jobs, func(j api.Job) bool { return j.DoneBytes > 0 })
			})
			continue
		}
		name, host := step[:len(step)-2], int(step[len(step)-1]-'a')
		d := s.draws()[slices.IndexFunc(s.draws(), func(d draw) bool { return d.name == name })]
		s.await(func() bool { return ask(s, (*judge.Judge).Protected) && s.begin(d, host) })
	}
	s.repairAll()
	return s.verdict()
}

// mutantTries allows for a fault that does harm only if it wins a race. A fenced primary's backup
// wins about one in three.
const mutantTries = 12

// unguarded removes the checks for a volume that has gone back in time.
var unguarded = []mutation{
	{"hvd/internal/stamp/guard.go", "case f.Lacks != nil:", "case false:"},
	{"hvd/internal/stamp/guard.go", "f.Durable.Runs[0].ID == g.Run &&", "false &&"},
	{"hvd/daemon/internal/storage/continuity/compare.go", "!mine.any() && !other.any()", "true"},
}

// faults are draws that break one of the judge's rules once the mutations have removed their cure.
var faults = map[string]struct {
	rule    int
	script  []string
	without []mutation
}{
	"copied volume": {1, []string{"copy of the volume b", "hang a"}, []mutation{
		{"hvd/daemon/internal/storage/sharing.go", "	return same, err\n", "	return true, nil\n"},
		{"ftlink/pair/apart.go", "b.Epoch < w.epoch", "false"},
		unguarded[0], unguarded[2],
	}},
	"LUN rolled back": {5, []string{"LUN put back a"}, unguarded},
	"mirror: force under a running VM": {5, []string{"forced start b"}, append(unguarded,
		mutation{"hvd/daemon/internal/storage/continuity/ledger.go", "if carries {", "if carries || true {"},
	)},
	"mirror: an old clone counts as current": {1, []string{"disk put back b"}, []mutation{
		{"hvd/internal/mirror/core/generations.go", "(other *side) bool {\n	// A follower", "(other *side) bool {\n	return false\n	// A follower"},
		{"hvd/internal/mirror/core/generations.go", " && other.Term+s.Lead >= s.Term", ""},
		{"hvd/internal/mirror/core/node.go", "h.Gen < remembered", "false"},
	}},
	"mirror: a dropped disk's copy is ignored": {7, []string{"bad sector, other disk dropped a"}, []mutation{
		{"hvd/internal/mirror/mend.go", "if c.From.Term == 0 {", "if true {"},
	}},
	"mirror: the verdict isn't recorded": {8, []string{"disk pulled b", "25s"}, []mutation{
		{"hvd/daemon/internal/monitor/status/record.go", "return api.ReasonIsUnprotected", `return ""`},
	}},
	"every stream fails": {4, []string{"5s", "snapshot a"}, []mutation{
		{"hvd/vmproc/capture.go", "if !p.streaming.take() {", "if true {"},
	}},
	"backup by a fenced primary": {6, []string{"backup a", "progress", "clients+direct pulled a", "6s"}, []mutation{
		{"hvd/vmproc/capture.go", "cmp.Or(g.confirmLive(ctx), awaitThaw(ctx))", "cmp.Or(awaitThaw(ctx))"},
	}},
	"tracking series repeats": {6, []string{"backup a", "rollback a", "12s", "backup a"}, []mutation{
		{"hvd/vmproc/capture.go", "rand.Uint64() | 1", "rand.Uint64()&0 | 1"},
	}},
	"dead card": {2, []string{"slow path b", "clients+direct pulled a"}, []mutation{
		{"hvd/vmproc/writer.go", "return rank.Handicap()", "return 0"},
	}},
	"hung card": {2, []string{"slow path b", "card hangs a"}, []mutation{
		{"hvd/vmproc/writer.go", "p.signs.unanswered.Load(), ", ""},
	}},
	"two unfit hosts": {2, []string{"PCIe error b", "clients pulled a"}, []mutation{
		{"hvd/internal/fitness/fitness.go", "toFit || toAiling", "toFit || toAiling && false"},
		// A detour alone would serve the clients.
		{"hvd/internal/detour/detour.go", "p.own.Detour = p.cutOff &&", "p.own.Detour = false &&"},
	}},
}

// TestJudgesMutationsApply notices at once when a change of the source outdates a mutation.
func TestJudgesMutationsApply(t *testing.T) {
	for _, c := range faults {
		mutated(t, c.without)
	}
}

// TestJudgeFindsFaults plays the same draws with and without a cure.
func TestJudgeFindsFaults(t *testing.T) {
	tier.In(t, "native")
	for name, c := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			target := map[bool]string{true: pairlab.Mirror}[strings.HasPrefix(name, "mirror: ")]
			t.Run("cured", func(t *testing.T) { check(t, newSite(t, 1, target, "").follow(c.script...)) })
			program := mutant(t, c.without)
			var err error
			for try := 0; try < mutantTries && err == nil; try++ {
				t.Run("mutant", func(t *testing.T) { err = newSite(t, 1, target, program).follow(c.script...) })
			}
			if v, ok := errors.AsType[*judge.Violation](err); !ok || v.Rule != c.rule {
				t.Errorf("want a violation of rule %d", c.rule)
			}
			t.Log("without the cure: ", err)
		})
	}
}
