package dist

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

func TestCommit(t *testing.T) {
	tier.In(t, "check")
	dir := t.TempDir()
	sh := func(script string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	id := sh(`git init -q; echo 1 >file; git add file
		git -c user.name=Test -c user.email=test@example.org commit -qm First; git rev-parse HEAD`)[:12]
	for _, c := range []struct{ script, in, want string }{
		{"touch untracked", ".", id},
		{"mkdir unpacked", "unpacked", ""},
		{"echo 2 >file", ".", id + "+changes"},
	} {
		sh(c.script)
		if got := Commit(t.Context(), filepath.Join(dir, c.in)); got != c.want {
			t.Errorf("after %s: %q, want %q", c.script, got, c.want)
		}
	}
}
