package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"

	"github.com/google/renameio/v2"

	"github.com/duet-ft/duet/appliance/bundle"
	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/updates"
)

// makeBundle writes a signed update of the present sources, or checks one.
func makeBundle(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("bundle", flag.ContinueOnError)
	out := flags.String("o", "duet.gaf", "write the bundle to `FILE`")
	check := flags.String("check", "", "check the bundle in `FILE` as a host would, and say what it is")
	keys := flags.String("keys", defaultKeys(), "the keys are in `DIR` (key -h)")
	if err := parse(flags, args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("bundle: %.40q is no flag; bundle -h shows them", flags.Arg(0))
	}
	if *check != "" {
		root, err := readRootKey(*keys)
		if err != nil {
			return err
		}
		return checkBundle(*check, root)
	}
	signer, err := readSigner(*keys)
	if err != nil {
		return err
	}
	img, err := buildImage(ctx, *keys, nil)
	if err != nil {
		return err
	}
	content, err := signer.bundle(img)
	if err != nil {
		return err
	}
	if err := renameio.WriteFile(*out, content, 0o644); err != nil {
		return err
	}
	return checkBundle(*out, signer.root)
}

// signer has the keys that a bundle needs.
type signer struct {
	root        ed25519.PublicKey
	key         ed25519.PrivateKey
	certificate bundle.Certificate
}

// readSigner reads the keys in dir. If only the release key fails, it returns the root key, too.
func readSigner(dir string) (s signer, err error) {
	if s.root, err = readRootKey(dir); err == nil {
		s.key, s.certificate, err = readReleaseKey(dir)
	}
	return s, err
}

// bundle makes a signed update of an image, unless hosts would refuse it.
func (s signer) bundle(img *disk.Image) ([]byte, error) {
	parts, err := img.Parts()
	if err != nil {
		return nil, err
	}
	content, err := updates.Sign(updates.Manifest(), parts, s.key, s.certificate)
	if err != nil {
		return nil, err
	}
	if _, err := readBundle(bytes.NewReader(content), s.root); err != nil {
		return nil, fmt.Errorf("the bundle made of these keys and sources would be refused: %w", err)
	}
	return content, nil
}

// readBundle reads a bundle to its end, as a host without a peer would whose release is this one.
func readBundle(r io.Reader, root ed25519.PublicKey) (bundle.Manifest, error) {
	b, err := bundle.Open(r, bundle.Policy{Root: root, KeyFloor: release.KeyFloor, Machine: release.Machine, Floor: release.Floor})
	if err != nil {
		return bundle.Manifest{}, err
	}
	for {
		if _, _, err := b.Next(); errors.Is(err, io.EOF) {
			return b.Manifest(), nil
		} else if err != nil {
			return bundle.Manifest{}, err
		}
	}
}

func checkBundle(path string, root ed25519.PublicKey) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	m, err := readBundle(f, root)
	if err != nil {
		return fmt.Errorf("%s is refused: %w", path, err)
	}
	hash, err := hashOf(path)
	if err != nil {
		return err
	}
	fmt.Printf("bundle    %s: Duet %s, release %d for %s\n", path, m.Version, m.Number, m.Machine)
	fmt.Printf("accepts   releases from %d on, peers from version %d of the link's protocol on\n", m.Floor, m.MinProtocol)
	for _, p := range m.Parts {
		fmt.Printf("%-9s %10d bytes\n", p.Name, p.Size)
	}
	fmt.Printf("sha256    %x\n", hash)
	return nil
}
