package dist

import (
	"context"
	"io"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/disk"
)

// Client is a platform that the command duet is released for.
type Client struct{ OS, Arch string }

// Clients are all of them. "make check" type-checks duet for each.
var Clients = []Client{
	{"linux", "amd64"},
	{"linux", "arm64"},
	{"darwin", "amd64"},
	{"darwin", "arm64"},
	{"windows", "amd64"},
	{"windows", "arm64"},
}

// File is the program's name in a release.
func (c Client) File() string {
	name := "duet-" + c.OS + "-" + c.Arch
	if c.OS == "windows" {
		name += ".exe"
	}
	return name
}

// Program compiles duet from the module in root. "duet version" prints build.
func (c Client) Program(ctx context.Context, root, build string) Content {
	return c.compile(ctx, root, "-ldflags=-s -w -X main.build="+build, "./appliance/duet")
}

// Linux compiles a program of the module in root for x86-64 Linux.
func Linux(ctx context.Context, root, pkg string) Content {
	return Client{"linux", "amd64"}.compile(ctx, root, "-ldflags=-s -w", pkg)
}

func (c Client) compile(ctx context.Context, root string, args ...string) Content {
	return func(w io.Writer) error {
		env, err := disk.PortableEnv(root)
		if err != nil {
			return err
		}
		program, err := compile.With(ctx, root, append(env, "GOOS="+c.OS, "GOARCH="+c.Arch), "build", args...)
		if err != nil {
			return err
		}
		return Bytes(program)(w)
	}
}

// Commit names the commit that is checked out in root, with "+changes" if files differ from it. It
// is empty if root is no repository of git's.
func Commit(ctx context.Context, root string) string {
	git := func(args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, "git", args...)
		// Sources that were unpacked inside another repository don't have its commit.
		cmd.Dir, cmd.Env = root, append(cmd.Environ(), "GIT_CEILING_DIRECTORIES="+filepath.Dir(root))
		out, err := cmd.Output()
		return strings.TrimSpace(string(out)), err
	}
	commit, err := git("rev-parse", "HEAD")
	if err != nil {
		return ""
	}
	commit = commit[:min(len(commit), 12)]
	if changed, err := git("status", "--porcelain", "--untracked-files=no"); err != nil || changed != "" {
		commit += "+changes"
	}
	return commit
}
