package updates

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/image/disk"
)

// NextVersion is what the release of NextImage calls itself.
const NextVersion = release.Version + "-next"

// numberFile has release.Number, in every release.
const numberFile = "appliance/release/release.go"

// NextImage builds the image of the release after this one: the same sources with other numbers, so that all programs differ. The
// program in the module's directory broken, if one is given, ends as soon as it begins. It works in dir.
func NextImage(ctx context.Context, dir, broken string) (*disk.Image, error) {
	b, err := disk.NewLabBuilder(".")
	if err != nil {
		return nil, err
	}
	root := filepath.Join(dir, "next")
	if err := disk.CopySources(root, b.Root); err != nil {
		return nil, err
	}
	for path, change := range map[string][2]string{
		"hvd/api/release.go": {fmt.Sprintf("Release = %q", release.Version), fmt.Sprintf("Release = %q", NextVersion)},
		numberFile:           {fmt.Sprintf("Number = %d\n", release.Number), fmt.Sprintf("Number = %d\n", release.Number+1)},
	} {
		text, err := os.ReadFile(filepath.Join(root, path))
		if err != nil {
			return nil, err
		}
		before, after, found := strings.Cut(string(text), change[0])
		if !found {
			return nil, fmt.Errorf("%s lacks %q", path, change[0])
		}
		if err := os.WriteFile(filepath.Join(root, path), []byte(before+change[1]+after), 0o644); err != nil {
			return nil, err
		}
	}
	if broken != "" {
		const text = "package main\n\nfunc init() { panic(\"this release is broken\") }\n"
		if err := os.WriteFile(filepath.Join(root, broken, "broken.go"), []byte(text), 0o644); err != nil {
			return nil, err
		}
	}
	return b.Of(root, "next").Build(ctx)
}
