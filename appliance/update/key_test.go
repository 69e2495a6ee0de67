package main

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestOwnersKeyCountsOnlyWithoutTheImages(t *testing.T) {
	path := filepath.Join(t.TempDir(), "root.pub")
	owners, images := ed25519.PublicKey(bytes.Repeat([]byte{1}, 32)), ed25519.PublicKey(bytes.Repeat([]byte{2}, 32))
	if key, err := chooseKey(nil, path); key != nil || err != nil {
		t.Errorf("without any: %x, %v", key, err)
	}
	if err := os.WriteFile(path, fmt.Appendf(nil, "%x\n", []byte(owners)), 0o600); err != nil || !awaitKey(t.Context(), path) {
		t.Fatal(err)
	}
	if key, err := chooseKey(nil, path); !owners.Equal(key) || err != nil {
		t.Errorf("with the owner's: %x, %v", key, err)
	}
	if key, err := chooseKey(images, path); !images.Equal(key) || !images.Equal(readKey(path)) || err != nil {
		t.Errorf("with both: %x, and the file has %x; %v", key, readKey(path), err)
	}
}
