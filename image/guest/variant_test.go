package guest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestBackportsComeFromTheSameMirror(t *testing.T) {
	v := Variant{Backports: []string{"linux-image-cloud-amd64"}}
	for sources, want := range map[string]string{
		"": "deb " + mirror + " bookworm main\ndeb " + mirror + " bookworm-backports main\n",
		"deb http://s.example/ bookworm-security main\ndeb http://m.example/debian bookworm main\n": "deb http://s.example/ bookworm-security main\n" +
			"deb http://m.example/debian bookworm main\ndeb http://m.example/debian bookworm-backports main\n",
	} {
		if d := cmp.Diff(want, v.withBackports(sources)); d != "" {
			t.Errorf("%q: %s", sources, d)
		}
		if got := (Variant{}).withBackports(sources); got != sources {
			t.Errorf("without backports, %q becomes %q", sources, got)
		}
	}
}

// TestNamesFollowVariants checks that what is said of a variant goes into its files' names, and that Build's guest keeps
// the names that it had before there were variants.
func TestNamesFollowVariants(t *testing.T) {
	paths := func(v Variant) (base, image string) {
		t.Helper()
		base, image, err := (&builder{Variant: v, dir: "/cache"}).paths("deb x", []byte("agent"))
		if err != nil {
			t.Fatal(err)
		}
		return base, image
	}
	plain := Variant{Name: "guest", MiB: SizeMiB}
	base, image := paths(plain)
	for _, v := range []Variant{
		{Name: "guest", MiB: SizeMiB, Suite: "trixie"},
		{Name: "guest", MiB: SizeMiB, Packages: []string{"gcc"}},
		{Name: "guest", MiB: SizeMiB, Backports: []string{"linux-image-cloud-amd64"}},
	} {
		if b, i := paths(v); b == base || i == image {
			t.Errorf("%+v: %s, %s", v, b, i)
		}
	}
	for _, v := range []Variant{
		{Name: "guest", MiB: SizeMiB + 1},
		{Name: "guest", MiB: SizeMiB, Files: map[string][]byte{"/a": []byte("b")}},
		{Name: "guest", MiB: SizeMiB, Pack: map[string][]byte{"pack.sh": []byte("b")}},
		{Name: "other", Base: "guest", MiB: SizeMiB},
	} {
		if b, i := paths(v); b != base || i == image {
			t.Errorf("%+v: %s, %s", v, b, i)
		}
	}
}

func TestOtherReleaseComesFromTheSameMirror(t *testing.T) {
	sources := "deb http://bookworm.example/ bookworm main\ndeb http://s.example/ bookworm-security main\n"
	want := "deb http://bookworm.example/ trixie main\ndeb http://s.example/ trixie-security main\n"
	if d := cmp.Diff(want, Variant{Suite: "trixie"}.withRelease(sources)); d != "" {
		t.Error(d)
	}
	if got := (Variant{}).withRelease(sources); got != sources {
		t.Errorf("without a suite, %q becomes %q", sources, got)
	}
}

func TestWritePack(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "pack")
	if err := (Variant{Pack: map[string][]byte{"pack.sh": []byte("#!/bin/sh\n"), "a/b/text": nil}}).writePack(dir); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]os.FileMode{"pack.sh": 0o755, "a": 0o755, "a/b/text": 0o644} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v; want mode %v", name, info, err, want)
		}
	}
	if err := (Variant{Pack: map[string][]byte{"../outside": nil}}).writePack(dir); err == nil {
		t.Error("a file outside the directory was written")
	}
}
