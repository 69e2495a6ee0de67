// Package released lists the commits that users have, and gets their sources from git.
package released

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Release is a published commit, and the version that it shows.
type Release struct{ Commit, Version string }

// All are the releases, oldest first. Add each one after it is published.
var All = []Release{
	{"fcf4b15", "0.1.0"}, {"d9dcef3f", "0.1.0"}, {"d6d012f6", "0.2.0"}, {"dd07b055", "0.3.0"},
}

// Last is the commit of the newest release.
func Last() string { return All[len(All)-1].Commit }

const needsHistory = "This needs the project's history. In a shallow clone, run: git fetch --unshallow\n" +
	"In place of an archive, use: git clone --filter=blob:none https://github.com/duet-ft/duet"

// Extract puts a commit of the repository at repo into a new directory in dir, and returns that.
func Extract(ctx context.Context, repo, commit, dir string) (string, error) {
	root, archive := filepath.Join(dir, "released"), filepath.Join(dir, "released.tar")
	if err := os.MkdirAll(root, 0o755); err != nil {
		return "", err
	}
	for _, args := range [][]string{
		{"git", "-C", repo, "archive", "-o", archive, commit},
		{"tar", "-x", "-f", archive, "-C", root},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("the sources of release %s: %w: %s\n%s",
				commit, err, bytes.TrimSpace(out), needsHistory)
		}
	}
	return root, nil
}
