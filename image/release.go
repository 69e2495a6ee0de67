package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"

	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/image/internal/dist"
	"github.com/duet-ft/duet/image/sbom"
)

// makeRelease writes what people download.
func makeRelease(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("release", flag.ContinueOnError)
	dir := flags.String("o", "dist", "write the files into `DIR`")
	keys := flags.String("keys", defaultKeys(), "the keys are in `DIR` (key -h)")
	if err := parse(flags, args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("release: %.40q is no flag; release -h shows them", flags.Arg(0))
	}
	if sameFile(*dir, *keys) {
		return fmt.Errorf("release: %s has the keys, and a release is public: give -o another directory", *dir)
	}
	// A key that is missing leaves out the bundle. One that is damaged is an error.
	signer, unsigned := readSigner(*keys)
	if unsigned != nil && !errors.Is(unsigned, errNoRootKey) && !errors.Is(unsigned, errNoReleaseKey) {
		return unsigned
	}
	b, err := dist.NewBuilder(signer.root)
	if err != nil {
		return err
	}
	b.Say = func(line string) { fmt.Fprintln(os.Stderr, line) }
	out := dist.Dir{Path: *dir, Written: func(name string, size int64) {
		fmt.Printf("%-24s %10d bytes\n", name, size)
	}}
	if err := errors.Join(os.MkdirAll(*dir, 0o755), out.Clear()); err != nil {
		return err
	}
	img, err := b.Build(ctx)
	if err != nil {
		return err
	}
	list, err := sbom.Make(b.Root)
	if err != nil {
		return fmt.Errorf("the list of what is in the image: %w", err)
	}
	write := func(name string, mode os.FileMode, content dist.Content) {
		if err == nil {
			err = out.Write(name, mode, content)
		}
	}
	if unsigned == nil {
		var update []byte
		update, err = signer.bundle(img)
		write(dist.BundleFile, 0o644, dist.Bytes(update))
	}
	if signer.root != nil {
		write(dist.RootKeyFile, 0o644, dist.Bytes(rootKeyText(signer.root)))
	}
	write(dist.ImageFile, 0o644, dist.Compressed(img))
	write(dist.BootFile, 0o644, img.WriteBootFile)
	write(dist.SBOMFile, 0o644, dist.Bytes(list))
	write(dist.AgentFile, 0o755, dist.Linux(ctx, b.Root, "./appliance/agent"))
	write(dist.RescueFile, 0o755, dist.Linux(ctx, b.Root, "./hvd"))
	commit := dist.Commit(ctx, b.Root)
	for _, c := range dist.Clients {
		write(c.File(), 0o755, c.Program(ctx, b.Root, commit))
	}
	if err != nil {
		return err
	}
	if err := out.WriteSums(); err != nil {
		return err
	}
	fmt.Printf("%s has Duet %s, commit %s\n", *dir, release.Version, cmp.Or(commit, "unknown"))
	if unsigned != nil {
		fmt.Printf("%s is left out, as there is no signing key: %v\n", dist.BundleFile, unsigned)
	}
	return nil
}

func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}
