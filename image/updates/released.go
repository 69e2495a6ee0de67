package updates

import (
	"context"

	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/released"
)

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
	return b.Of(root, "released").Build(ctx)
}
