package main

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
)

func TestPairFiles(t *testing.T) {
	files, err := pairFiles(hostcfg.Volume{Portal: "192.0.2.1", Target: "iqn.2026-01.example:duet", User: "duet", Secret: "123456789012"})
	if err != nil {
		t.Fatal(err)
	}
	parse := func(host string) *hostcfg.Config {
		t.Helper()
		c, err := hostcfg.Parse(files[host+"/duet/host.json"])
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	a, b := parse("a"), parse("b")
	if a.Name != "a" || b.Name != "b" || a.Token == "" || a.Token != b.Token || a.Volume.Portal != "192.0.2.1:3260" {
		t.Errorf("a %+v, b %+v", a, b)
	}
	for host, peer := range map[string]*hostcfg.Config{"a": b, "b": a} {
		key, err := hostkey.Parse(files[host+"/duet/host.key"])
		if err != nil {
			t.Fatal(err)
		}
		pinned, err := peer.Peer.PublicKey()
		if err != nil || !pinned.Equal(key.Public()) || peer.Peer.Name != host {
			t.Errorf("%s pins %v as %s, %v", peer.Name, pinned, peer.Peer.Name, err)
		}
	}
	if _, err := pairFiles(hostcfg.Volume{Portal: "192.0.2.1", Target: "no such name"}); err == nil {
		t.Error("a bad target name passes")
	}
}

func TestPermNeverOverwrites(t *testing.T) {
	dir := t.TempDir()
	args := []string{"-portal", "192.0.2.1", "-target", "iqn.2026-01.example:duet", dir}
	if err := perm(args); err != nil {
		t.Fatal(err)
	}
	files, err := readFiles(filepath.Join(dir, "b"))
	if err != nil || len(files) != 3 || len(files["gokr-pw.txt"]) != passwordLetters+1 || len(files["duet/host.key"]) == 0 || !strings.Contains(string(files["duet/host.json"]), `"name": "b"`) {
		t.Errorf("%q, %v", files, err)
	}
	if err := perm(args); err == nil {
		t.Error("keys are overwritten")
	}
	if err := os.Symlink("host.key", filepath.Join(dir, "b/duet/link")); err != nil {
		t.Fatal(err)
	}
	if _, err := readFiles(filepath.Join(dir, "b")); err == nil {
		t.Error("a link passes")
	}
}

// TestHostFiles has build's -perm name what no host could use.
func TestHostFiles(t *testing.T) {
	dir := t.TempDir()
	quiet := func(line string) { t.Errorf("it warns: %s", line) }
	if err := perm([]string{"-portal", "192.0.2.1", "-target", "iqn.2026-01.example:duet", dir}); err != nil {
		t.Fatal(err)
	}
	if files, err := hostFiles(filepath.Join(dir, "a"), quiet); err != nil || len(files) != 3 {
		t.Errorf("%d files of host a, %v", len(files), err)
	}
	saved := filepath.Join(dir, "a/duet/host.json")
	text, err := os.ReadFile(saved)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(saved, append([]byte("\ufeff"), text...), 0o600); err != nil {
		t.Fatal(err)
	}
	if files, err := hostFiles(filepath.Join(dir, "a"), quiet); err != nil || !bytes.Equal(files["duet/host.json"], text) {
		t.Errorf("with a byte-order mark: %q, %v", files["duet/host.json"], err)
	}
	testOldSettings(t)
	bad := filepath.Join(dir, "b/duet/host.json")
	if err := os.WriteFile(bad, []byte(`{"nmae": "b"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	for given, want := range map[string]string{
		filepath.Join(dir, "b"): bad + `: line 1, column 2: nmae: there is no such field; did you mean name? The others are vlan, mtu, ntp, peer, bond, token, ups, volume, direct, static, storage, mirror, syslog, management, plain_http, stall_limit_ms`,
		dir:                     dir + " has the files of several hosts: name one's, such as " + filepath.Join(dir, "a"),
		filepath.Join(dir, "c"): "open " + filepath.Join(dir, "c") + ": no such file or directory",
	} {
		if _, err := hostFiles(given, quiet); err == nil || err.Error() != want {
			t.Errorf("%s: %v, want %s", given, err, want)
		}
	}
}

// testOldSettings builds with settings that the first release took without a word, and hosts still take.
func testOldSettings(t *testing.T) {
	t.Helper()
	for text, want := range map[string]string{
		`{"token": "abcd"}`: "token has 4 characters",
		`{"token": "4f1c0e5a9d3b7c2846a1f0e9d8c7b6a5", "name": "a", "name": "b"}`: "name is given twice",
	} {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, "duet"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "duet/host.json"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		warned := ""
		files, err := hostFiles(dir, func(line string) { warned += line })
		if err != nil || string(files["duet/host.json"]) != text || !strings.Contains(warned, want) {
			t.Errorf("%s: %q, %v, and the warning %q, want %s", text, files["duet/host.json"], err, warned, want)
		}
	}
}

// TestParse expects help without an error line, and one line about a mistake.
func TestParse(t *testing.T) {
	for line, want := range map[string]string{
		"-n 5":   "",
		"-n x":   `build: invalid value "x" for flag -n: parse error; build -h shows the flags`,
		"--nope": "build: flag provided but not defined: -nope; build -h shows the flags",
	} {
		flags := flag.NewFlagSet("build", flag.ContinueOnError)
		flags.Int("n", 0, "")
		got := ""
		if err := parse(flags, strings.Fields(line)); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}
