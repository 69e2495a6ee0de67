package main

import (
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/diskfs/go-diskfs/backend/file"
	"github.com/diskfs/go-diskfs/filesystem/squashfs"
	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/dist"
	"github.com/duet-ft/duet/image/internal/source/sourcetest"
	"github.com/duet-ft/duet/image/tier"
)

// output runs a command in dir, and returns what it prints.
func output(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, env
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", args, err, out)
	}
	return string(out)
}

// checked returns a release's checksums, after checking that they are right and cover every file.
func checked(t *testing.T, dir string) string {
	t.Helper()
	said := output(t, dir, append(os.Environ(), "LC_ALL=C"), "sha256sum", "--strict", "-c", dist.SumsFile)
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if f.Name() != dist.SumsFile && !strings.Contains(said, f.Name()+": OK\n") {
			t.Errorf("%s has no checksum", f.Name())
		}
	}
	return output(t, dir, nil, "cat", dist.SumsFile)
}

// TestRelease makes a release twice, each time with an empty cache of images: by a program that
// "go install" has built, and from a copy of the sources with other settings of Go.
func TestRelease(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 8})
	if testing.Short() {
		t.Skip("skipped with -short: packs images")
	}
	keys := t.TempDir()
	if err := makeReleaseKey(keys, 1, strings.NewReader(paper(t, keys)), io.Discard); err != nil {
		t.Fatal(err)
	}
	user := sourcetest.Install(t, "image")
	env := append(user.Env, "DUET_CACHE="+t.TempDir())
	output(t, user.Dir, env, user.Program, "release", "-keys", keys)
	first := filepath.Join(user.Dir, "dist")
	sums := checked(t, first)
	for _, name := range strings.Fields(`duet.img.gz duet.efi duet.gaf root.pub duet.cdx.json
		duet-linux-amd64 duet-linux-arm64 duet-darwin-amd64 duet-darwin-arm64
		duet-windows-amd64.exe duet-windows-arm64.exe duet-agent-linux-amd64 hvd-linux-amd64`) {
		if !strings.Contains(sums, "  "+name+"\n") {
			t.Errorf("no %s in\n%s", name, sums)
		}
	}
	output(t, first, env, user.Program, "bundle", "-keys", ".", "-check", dist.BundleFile)
	if said := output(t, first, nil, "./duet-linux-amd64", "version"); !strings.Contains(said, api.Release) {
		t.Errorf("duet version: %s", said)
	}
	checkPortable(t, filepath.Join(first, dist.ImageFile))

	here, err := disk.NewBuilder(".")
	if err != nil {
		t.Fatal(err)
	}
	there := t.TempDir()
	if err := disk.CopySources(there, here.Root); err != nil {
		t.Fatal(err)
	}
	odd := append(os.Environ(), "GOAMD64=v3", "GOFLAGS=-tags=odd", "TZ=Asia/Tokyo")
	second := filepath.Join(t.TempDir(), "second")
	output(t, there, odd, user.Program, "release", "-keys", keys, "-o", second)
	if again := checked(t, second); again != sums {
		t.Errorf("two releases of the same sources differ:\n%s\n%s", sums, again)
	}

	// Anybody can check all but the bundle, with the published root.pub.
	said := output(t, there, odd, user.Program, "release", "-keys", first, "-o", second)
	want := slices.DeleteFunc(strings.SplitAfter(sums, "\n"), func(line string) bool {
		return strings.Contains(line, dist.BundleFile)
	})
	if got := checked(t, second); got != strings.Join(want, "") || !strings.Contains(said, "no signing key") {
		t.Errorf("with root.pub alone:\n%s\n%s", said, got)
	}

	said = output(t, there, odd, user.Program, "release", "-keys", t.TempDir(), "-o", second)
	if got := checked(t, second); strings.Count(got, "\n") != strings.Count(sums, "\n")-2 ||
		strings.Contains(got, dist.RootKeyFile) || !strings.Contains(said, "no signing key") {
		t.Errorf("without keys:\n%s\n%s", said, got)
	}
}

// checkPortable fails if a released image has this machine's time zone or CA certificates.
func checkPortable(t *testing.T, compressed string) {
	t.Helper()
	f, err := openImage(compressed)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const rootStart, rootSize = 212992 * 512, 500 << 20 // see package disk
	root, err := squashfs.Read(file.New(f, true), rootSize, rootStart, 0)
	if err != nil {
		t.Fatal(err)
	}
	etc, err := root.ReadDir("etc")
	if err != nil || slices.ContainsFunc(etc, func(e fs.DirEntry) bool { return e.Name() == "localtime" }) {
		t.Errorf("the image has a time zone (%v)", err)
	}
	var want []byte
	for c := range bundle.Roots() {
		want = append(want, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate})...)
	}
	if got, err := root.ReadFile("etc/ssl/ca-bundle.pem"); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the image's CA certificates aren't Mozilla's list (%v)", err)
	}
}

// TestInstalledBuild checks that "image build" gives the checkout's image outside of any checkout.
func TestInstalledBuild(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 3})
	if testing.Short() {
		t.Skip("skipped with -short: packs images")
	}
	keys := t.TempDir()
	if err := writeRootKey(keys, disk.LabKey().Public().(ed25519.PublicKey)); err != nil {
		t.Fatal(err)
	}
	user := sourcetest.Install(t, "image")
	for name, text := range map[string]string{"go.mod": "module example.org/other\n", "config.json": "{}"} {
		if err := os.WriteFile(filepath.Join(user.Dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	said := output(t, user.Dir, append(user.Env, "DUET_CACHE="+t.TempDir()),
		user.Program, "build", "-keys", keys, "-o", "duet.img")
	img, err := buildImage(t.Context(), keys, nil)
	if err != nil {
		t.Fatal(err)
	}
	want, noWant := hashOf(img.Path)
	got, noGot := hashOf(filepath.Join(user.Dir, "duet.img"))
	if noWant != nil || noGot != nil || !bytes.Equal(got, want) {
		t.Errorf("the checkout's image has the sum %x (%v, %v), and the installed program says:\n%s", want, noWant, noGot, said)
	}
	// Read-only directories don't stop root.
	if made, _ := filepath.Glob(filepath.Join(user.Modules, "github.com/duet-ft/*/.cache")); made != nil {
		t.Errorf("the module cache was written to: %s", made)
	}
}

func TestReleaseRefuses(t *testing.T) {
	keys, damaged, out := t.TempDir(), t.TempDir(), t.TempDir()
	paper(t, keys)
	paper(t, damaged)
	if err := os.WriteFile(filepath.Join(damaged, releaseFile), []byte("nonsense"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, args := range map[string][]string{
		"has the keys":         {"-keys", keys, "-o", keys + "/."},
		"holds no release key": {"-keys", damaged, "-o", out},
		"is no flag":           {out},
	} {
		if err := makeRelease(t.Context(), args); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", args, err)
		}
	}
	if _, err := readRootKey(keys); err != nil {
		t.Error(err)
	}
}

// TestOpenImage checks that flash writes no compressed or damaged bytes to a stick.
func TestOpenImage(t *testing.T) {
	var short bytes.Buffer
	z := gzip.NewWriter(&short)
	if _, err := z.Write([]byte("an image")); err != nil || z.Close() != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "image")
	for content, want := range map[string]string{"an image": "", short.String(): "unpacking"} {
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		f, err := openImage(path)
		if err == nil {
			f.Close()
		}
		if want == "" && (err != nil || f.Name() != path) || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v", content, err)
		}
	}
}
