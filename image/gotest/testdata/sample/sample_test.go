package sample

import (
	"errors"
	"os/exec"
	"testing"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/tier"
)

func TestProgram(t *testing.T) {
	tier.In(t, "slow")
	path := t.TempDir() + "/program"
	if err := errors.Join(compile.File(t.Context(), path, "./program"), exec.Command(path).Run()); err != nil {
		t.Fatal(err)
	}
}

func TestOfAnotherTier(t *testing.T) { t.Fail() }
