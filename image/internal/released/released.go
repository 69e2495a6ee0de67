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
var All = []Release{{"fcf4b15", "0.1.0"}, {"d9dcef3f", "0.1.0"}}

// Last is the commit of the newest release.
func Last() string { return All[len(All)-1].Commit }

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
			return "", fmt.Errorf("the sources of release %s, which need a clone with its history: %w: %s",
				commit, err, bytes.TrimSpace(out))
		}
	}
	return root, nil
}
