package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/duet-ft/duet/image/sbom"
	"github.com/duet-ft/duet/image/tier"
)

// TestSBOMBesideImage: the list beside an image is the one that its page shows.
func TestSBOMBesideImage(t *testing.T) {
	tier.In(t, "check")
	dir := t.TempDir()
	image := filepath.Join(dir, "duet.img")
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := writeSBOM(image); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(dir, "duet.cdx.json"))
	if want, _ := os.ReadFile(filepath.Join("..", sbom.File)); err != nil || len(got) == 0 || !bytes.Equal(got, want) {
		t.Errorf("%v\n%s", err, got)
	}
}
