package updates

import (
	"context"

	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/released"
)

// FirstRelease is the commit of the first release.
const FirstRelease = "fcf4b15"

// ReleasedImage builds the image of a commit that was released, from this repository's history. It works in dir.
func ReleasedImage(ctx context.Context, dir, commit string) (*disk.Image, error) {
	b, err := disk.NewLabBuilder(".")
	if err != nil {
		return nil, err
	}
	root, err := released.Extract(ctx, b.Root, commit, dir)
	if err != nil {
		return nil, err
	}
	b.Root, b.Cache = root, ""
	return b.Build(ctx)
}
