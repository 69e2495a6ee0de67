package main

import (
	"bytes"
	"image"
	"image/color"
	"image/png"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRefusals(t *testing.T) {
	t.Setenv("DUET_CACHE", t.TempDir())
	t.Setenv("DUET_PASSWORD", " \n")
	for want, o := range map[string]options{
		"make demo KEEP=1":          {},
		"only with the demo's pair": {host: "host.invalid", failover: true},
		"DUET_PASSWORD":             {host: "host.invalid"},
	} {
		if err := run(t.Context(), o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
}

func TestOrigin(t *testing.T) {
	for address, want := range map[string]string{
		" HTTPS://Host:1001/#/vms ": "https://host:1001",
		"192.0.2.1":                 "https://192.0.2.1:7443",
		"[2001:db8::1]":             "https://[2001:db8::1]:7443",
	} {
		if got := origin(address); got != want {
			t.Errorf("%q: %s, want %s", address, got, want)
		}
	}
}

// TestQuantize has two backgrounds that are nearly alike, and the shades of smoothed lines on them.
func TestQuantize(t *testing.T) {
	full := image.NewRGBA(image.Rect(0, 0, 256, 20))
	for x := range 256 {
		v := uint8(x)
		shades := []color.RGBA{{v, v, v, 255}, {255, v, v, 255}, {v, 255, v, 255}, {v, v, 255, 255}}
		for y := range 20 {
			full.SetRGBA(x, y, color.RGBA{250, 250, 250 + uint8(y%2), 255})
			if y < len(shades) {
				full.SetRGBA(x, y, shades[y])
			}
		}
	}
	small := quantize(full)
	for x := range 256 {
		for y := range 20 {
			if d := distance(full.RGBAAt(x, y), small.At(x, y).(color.RGBA)); d > 8 || d > 0 && y >= 4 {
				t.Fatalf("the pixel at %d, %d is off by %d", x, y, d)
			}
		}
	}
}

func TestLargePictureIsRefused(t *testing.T) {
	noise := image.NewGray(image.Rect(0, 0, 500, 500))
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise.Pix) // never fails
	var picture bytes.Buffer
	if err := png.Encode(&picture, noise); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "noise.png")
	if err := save(path, picture.Bytes()); err == nil {
		t.Error("it was saved")
	}
	if _, err := os.Stat(path); err == nil {
		t.Error("a file was left")
	}
}
