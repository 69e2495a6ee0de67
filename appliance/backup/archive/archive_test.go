package archive

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// fill makes a /perm with files, and returns where.
func fill(t testing.TB, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// content is all that is in a directory, "name=text" in the order of names.
func content(t testing.TB, dir string) string {
	t.Helper()
	var all []string
	if err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		name, _ := filepath.Rel(dir, path)
		all = append(all, name+"="+string(b))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return strings.Join(all, " ")
}

var (
	old = map[string]string{
		"duet/host.json": "old", "duet/host.key": "oldkey", "duet/pair.json": "b", "gokr-pw.txt": "pw", "machine-id": "1", "duet/events.log": "e",
		"duet/logs/00": "l", "remote_syslog/target": "x", "other": "y", "duet/large": strings.Repeat("z", maxFile+1),
	}
	fresh = map[string]string{"duet/host.key": "newkey", "duet/token": "t", "gokr-pw.txt": "new", "duet/events.log": "E", "home/x": "h"}
	// what fresh becomes by old's archive.
	want = "duet/events.log=E duet/host.json=old duet/host.key=oldkey duet/pair.json=b gokr-pw.txt=pw home/x=h machine-id=1 remote_syslog/target=x"
)

func archived(t testing.TB, files map[string]string) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := Write(&b, fill(t, files), About{Host: "a", Version: "1.2", At: time.Unix(1, 0).UTC()}); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// TestRestore makes a fresh host the old one.
func TestRestore(t *testing.T) {
	perm := fill(t, fresh)
	if done, err := Apply(perm); done || err != nil {
		t.Errorf("with nothing to do: %v, %v", done, err)
	}
	for range 2 { // the second one replaces the first
		if a, err := Stage(perm, bytes.NewReader(archived(t, old))); err != nil || a != (About{1, "a", "1.2", time.Unix(1, 0).UTC(), 6}) {
			t.Fatalf("%+v, %v", a, err)
		}
	}
	if done, err := Apply(perm); !done || err != nil {
		t.Errorf("%v, %v", done, err)
	}
	if got := content(t, perm); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// TestInterrupted ends Apply after each of its changes, as a power cut does, and has the next boot go on.
func TestInterrupted(t *testing.T) {
	perm := fill(t, fresh)
	if _, err := Stage(perm, bytes.NewReader(archived(t, old))); err != nil {
		t.Fatal(err)
	}
	// The order is that of Apply: what isn't in the archive is removed, the mark is made, files are moved.
	steps := []func() error{
		func() error { return os.Remove(filepath.Join(perm, "duet/token")) },
		func() error { return os.WriteFile(filepath.Join(perm, staged, "moving"), nil, 0o600) },
		func() error { return move(perm, "duet/host.json") },
		func() error { return move(perm, "duet/host.key") },
		func() error { return move(perm, "duet/pair.json") },
		func() error { return move(perm, "gokr-pw.txt") },
	}
	for n := range len(steps) + 1 {
		again := t.TempDir()
		if err := os.CopyFS(again, os.DirFS(perm)); err != nil {
			t.Fatal(err)
		}
		if done, err := Apply(again); !done || err != nil {
			t.Errorf("after %d steps: %v, %v", n, done, err)
		}
		if got := content(t, again); got != want {
			t.Errorf("after %d steps\ngot  %s\nwant %s", n, got, want)
		}
		if n < len(steps) {
			if err := steps[n](); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestInterruptedAtTheEnd has the power fail while what is left of a backup that was carried out is removed, in any order.
func TestInterruptedAtTheEnd(t *testing.T) {
	perm := fill(t, fresh)
	if _, err := Stage(perm, bytes.NewReader(archived(t, old))); err != nil {
		t.Fatal(err)
	}
	if _, err := Apply(perm); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(perm, staged, "duet"), 0o700); err != nil { // the mark is gone already
		t.Fatal(err)
	}
	if done, err := Apply(perm); done || err != nil || content(t, perm) != want {
		t.Errorf("%v, %v\ngot  %s\nwant %s", done, err, content(t, perm), want)
	}
	if _, err := os.Stat(filepath.Join(perm, staged)); err == nil {
		t.Error("it is still there")
	}
}

func move(perm, name string) error {
	return os.Rename(filepath.Join(perm, staged, name), filepath.Join(perm, name))
}

// TestRescue copies what can be read.
func TestRescue(t *testing.T) {
	from, to := fill(t, fresh), t.TempDir()
	if err := os.Chmod(filepath.Join(from, "duet/token"), 0); err != nil {
		t.Fatal(err)
	}
	wantLost, want := "duet/token", "duet/host.key=newkey gokr-pw.txt=new"
	if os.Geteuid() == 0 { // who may read all
		wantLost, want = "", "duet/host.key=newkey duet/token=t gokr-pw.txt=new"
	}
	lost, err := Rescue(from, to)
	if got := content(t, to); err != nil || strings.Join(lost, " ") != wantLost || got != want {
		t.Errorf("%s; lost %v, %v", got, lost, err)
	}
}

// foreign makes an archive with the given entries.
func foreign(entries ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		name, text, _ := strings.Cut(e, "=")
		_ = add(w, name, []byte(text), time.Time{})
	}
	w.Close()
	return b.Bytes()
}

func TestRefused(t *testing.T) {
	about := `duet-backup.json={"format": 1, "files": 1}`
	for _, c := range []struct {
		b    []byte
		want string
	}{
		{nil, "no backup of a host"},
		{[]byte(strings.Repeat("x", 2000)), "no backup of a host"},
		{foreign("duet/host.json=x"), `"duet/host.json" doesn't belong there`},
		{foreign(about, "../etc/passwd=x"), "doesn't belong there"},
		{foreign(about, "duet/../../x=x"), "doesn't belong there"},
		{foreign(about, "duet/logs/00=x"), "doesn't belong there"},
		{foreign("duet-backup.json=x"), "doesn't say whose"},
		{foreign(`duet-backup.json={"format": 3, "version": "9.1"}`), "made by Duet 9.1, which is newer"},
		{archived(t, old)[:3000], "damaged"},
	} {
		perm := fill(t, fresh)
		before := content(t, perm)
		if _, err := Stage(perm, bytes.NewReader(c.b)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, want %q", err, c.want)
		}
		if done, err := Apply(perm); done || err != nil || content(t, perm) != before {
			t.Errorf("%q: it has changed something: %v, %v", c.want, done, err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(archived(f, map[string]string{"duet/host.key": "k"}))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = Read(bytes.NewReader(b), func(name string, content []byte) error {
			if !belongs(name) || len(content) > maxFile || !filepath.IsLocal(name) {
				return fmt.Errorf("%q", name)
			}
			return nil
		})
	})
}

func TestAccountsAndProxyBelong(t *testing.T) {
	for _, name := range []string{"duet/users.json", "duet/accounts.json", "duet/proxy.json"} {
		if !belongs(name) {
			t.Errorf("a backup lacks %s", name)
		}
	}
}
