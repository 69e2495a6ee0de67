// Package sourcetest installs the module's programs as users do: by "go install" from a git URL.
//
// It imports image/disk.
package sourcetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/disk"
)

const module = "github.com/duet-ft/duet"

// Installation is a user who has Go and no checkout.
type Installation struct {
	// Program is the installed program, and Modules the user's module cache.
	Program, Modules string
	// Dir is the user's working directory, which is empty.
	Dir string
	// Env is the user's environment, without the settings that led Go to the repository.
	Env []string
}

// Install commits the present sources to a repository that stands in for the module's URL, and
// installs the program in the module's directory pkg from there.
func Install(t *testing.T, pkg string) Installation {
	t.Helper()
	b, err := disk.NewBuilder(".")
	if err != nil {
		t.Fatal(err)
	}
	repository, bin := t.TempDir(), t.TempDir()
	if err := disk.CopySources(repository, b.Root); err != nil {
		t.Fatal(err)
	}
	run := func(dir string, env []string, args ...string) string {
		t.Helper()
		var said strings.Builder
		cmd := exec.Command(args[0], args[1:]...) // also in Cleanup, when t.Context has ended
		cmd.Dir, cmd.Env, cmd.Stderr = dir, env, &said
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s", args, err, &said)
		}
		return strings.TrimSpace(string(out))
	}
	run(repository, nil, "git", "init", "-q")
	run(repository, nil, "git", "add", ".")
	run(repository, nil, "git", "-c", "user.name=Test", "-c", "user.email=test@example.org",
		"-c", "commit.gpgsign=false", "commit", "-q", "-m", "The present sources")

	i := Installation{Program: filepath.Join(bin, filepath.Base(pkg)), Modules: t.TempDir(), Dir: t.TempDir()}
	goenv := func(name string) string { return run(b.Root, nil, "go", "env", name) }
	// Other modules come from this machine's cache, and with -trimpath, so do their compiled packages.
	i.Env = append(os.Environ(), "PWD="+i.Dir, "GOMODCACHE="+i.Modules, "GOSUMDB=off", "CGO_ENABLED=0",
		"GOPROXY=file://"+goenv("GOMODCACHE")+"/cache/download,"+goenv("GOPROXY"),
		"GOFLAGS=-trimpath "+goenv("GOFLAGS"), "GOTOOLCHAIN=local", "PATH="+goenv("GOROOT")+"/bin:"+os.Getenv("PATH"))
	t.Cleanup(func() { run(i.Dir, i.Env, "go", "clean", "-modcache") }) // it is read-only
	run(i.Dir, slices.Concat(i.Env, []string{
		"GOBIN=" + bin, "GOPRIVATE=" + module, "GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://" + repository + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + module,
	}), "go", "install", module+"/"+pkg+"@latest")
	return i
}
