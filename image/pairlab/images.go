package pairlab

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/internal/modelguest"
)

// Images are what a pair is made of.
type Images struct {
	// Host is what the hosts boot.
	Host *disk.Image
	// Guest is the guest's disk image.
	Guest string
	// Minimal says that it is guest.BuildMinimal's.
	Minimal bool
}

// Build builds the hosts' image and the guest's, or finds them in the caches. It does so side by
// side: Go keeps the processors busy, and the guest's packages wait for the network. debian is
// Config.Debian. ready comes before the guest; nil means nothing does.
func Build(ctx context.Context, debian bool, ready func(context.Context, func(string)) error,
	say func(line string),
) (*Images, error) {
	b, err := disk.NewLabBuilder(".")
	if err != nil {
		return nil, err
	}
	b.Say = say
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	images := Images{Minimal: !debian}
	var both sync.WaitGroup
	do := func(what string, build func() (how string, err error)) {
		both.Go(func() {
			begin := time.Now()
			how, err := build()
			if err != nil {
				cancel(err) // the other one ends, and the first cause stays
				return
			}
			say(fmt.Sprintf("%s %s (%.1f s)", what, how, time.Since(begin).Seconds()))
		})
	}
	do("host image", func() (string, error) {
		img, err := b.Build(ctx)
		if err != nil {
			return "", err
		}
		images.Host = img
		return map[bool]string{true: "unchanged, from the cache", false: "packed"}[img.Cached], nil
	})
	do("guest image", func() (_ string, err error) {
		if ready != nil {
			if err := ready(ctx, say); err != nil {
				return "", err
			}
		}
		images.Guest, err = buildGuest(ctx, debian, say)
		return "ready", err
	})
	both.Wait()
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	return &images, nil
}

func buildGuest(ctx context.Context, debian bool, say func(line string)) (string, error) {
	if debian {
		return guest.Build(ctx, "", say)
	}
	return guest.BuildMinimal(ctx, say)
}

// images are those of the configuration, or are built now.
func (p *Pair) images(ctx context.Context) (*Images, error) {
	if p.cfg.Images != nil {
		return p.cfg.Images, nil
	}
	if p.cfg.modelled() {
		path, err := modelguest.MakeDisk(ctx, p.cfg.Dir, p.Profile().Load.DataMiB)
		return &Images{Guest: path}, err
	}
	return Build(ctx, p.cfg.Debian, nil, p.cfg.Log)
}
