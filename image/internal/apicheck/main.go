// Command apicheck fails if a Go program written against the last release may break with the
// sources in the current directory. It is apidiff on the promised packages; make check runs it.
// It also fails if the CLI doesn't compile for one of the systems that it is released for.
//
//	go run ./image/internal/apicheck [COMMIT]
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"

	"github.com/duet-ft/duet/image/internal/released"
)

// exempt matches the packages that are the insides of programs.
var exempt = regexp.MustCompile(`^(image|hvd/(vmproc|vm|sim|daemon|playback))(/|$)|(^|/)internal(/|$)`)

// counters are the constants whose job is to change between releases.
var counters = []string{
	"appliance/release.Number", "appliance/release.Version", "appliance/release.Floor", "appliance/release.KeyFloor",
	"ftlink/wire.Version", "hvd/api.Release", "hvd/api.ReleaseDate", "hvd/boot/ovmf.Version", "hvd/event.Kinds", "hvd/event.KindLimit", "hvd/machine.Version",
}

func main() {
	log.SetFlags(0)
	commit := released.Last()
	if len(os.Args) > 1 {
		commit = os.Args[1]
	}
	if err := run(context.Background(), commit); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, commit string) error {
	if err := compiles(ctx, ".", "./appliance/duet"); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "duet-apicheck-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	old, err := released.Extract(ctx, ".", commit, dir)
	if err != nil {
		return err
	}
	found, err := breaks(ctx, old, ".")
	if len(found) > 0 {
		return fmt.Errorf("these changes break programs written against %s:\n%s", commit, strings.Join(found, "\n"))
	}
	return err
}

// breaks lists the incompatible changes between the modules in two directories.
func breaks(ctx context.Context, oldDir, newDir string) (found []string, _ error) {
	before, err := load(ctx, oldDir)
	if err != nil {
		return nil, err
	}
	after, err := load(ctx, newDir)
	if err != nil {
		return nil, err
	}
	for path, old := range before {
		if after[path] == nil {
			found = append(found, path+": removed")
			continue
		}
		for _, c := range apidiff.Changes(old, after[path]).Changes {
			line := path + "." + c.Message
			name, _, _ := strings.Cut(line, ": value changed")
			if !c.Compatible && !slices.Contains(counters, name) {
				found = append(found, line)
			}
		}
	}
	slices.Sort(found)
	return found, nil
}
