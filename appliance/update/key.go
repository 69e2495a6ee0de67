package main

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/durable"
)

// chooseKey returns the key of the image, or else the one that the owner has set; nil if there is
// none. It leaves the image's key in the file at path, so that hvd shows it and takes no other.
func chooseKey(image ed25519.PublicKey, path string) (ed25519.PublicKey, error) {
	kept := readKey(path)
	if len(image) != ed25519.PublicKeySize {
		return kept, nil
	}
	if !image.Equal(kept) {
		if err := durable.WriteFile(path, fmt.Appendf(nil, "%x\n", []byte(image))); err != nil {
			return image, fmt.Errorf("the settings won't show the root key: %w", err)
		}
	}
	return image, nil
}

func readKey(path string) ed25519.PublicKey {
	text, _ := os.ReadFile(path) // no file is no key
	key, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil || len(key) != ed25519.PublicKeySize {
		return nil
	}
	return key
}

// awaitKey reports whether the owner has set a key before ctx ended.
func awaitKey(ctx context.Context, path string) bool {
	for tick := time.Tick(time.Second); readKey(path) == nil; {
		select {
		case <-ctx.Done():
			return false
		case <-tick:
		}
	}
	return true
}
