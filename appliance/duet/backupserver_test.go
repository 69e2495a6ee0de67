package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/duet-ft/duet/hvd/backup/remote"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/spf13/cobra"
)

func TestServerFile(t *testing.T) {
	want := remote.Config{URL: "sftp://me@nas/vms", Password: "a=b #c", HostKey: "key of host.pub", PlainHTTP: true}
	clean := "backup.url=sftp://me@nas/vms\nbackup.password=a=b #c\nbackup.host_key=@host.pub\nbackup.plain_http=true\n"
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(clean)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	read := func(name string) (string, error) { return "key of " + name, nil }
	for _, text := range []string{
		strings.Replace(clean, "/vms\n", "/vms \t# the NAS\n", 1), clean, string(wide), "\ufeff# the NAS\r\n\r\n URL = \"sftp://me@nas/vms\"\r\nBackup.Password='a=b #c'\r\nhost_key=@host.pub\r\nplain_http=Yes",
	} {
		path := filepath.Join(t.TempDir(), "nas.conf")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		text, err := readText(path)
		if got, failed := parseServer(text, read); err != nil || failed != nil || got != want {
			t.Errorf("%q: %+v, %v, %v", text, got, err, failed)
		}
	}
	for text, want := range map[string]string{"": "no line backup.url", "url=x\nhunter2": "line 2", "hunter2=x": "line 1"} {
		if _, err := parseServer(text, read); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzServerFile(f *testing.F) {
	f.Add("backup.url='s3://a/b'\nca=@\"")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := parseServer(text, func(name string) (string, error) { return name, nil })
		if err == nil && c.URL == "" || err != nil && strings.Contains(err.Error(), "\n") {
			t.Errorf("%+v, %v", c, err)
		}
	})
}

func TestFolderRestoreSkipsDamage(t *testing.T) {
	f := newFolderTest(t)
	f.scribble(3)
	want := f.scribble(9)
	f.expect("vm backup db DIR", true, "backup done")
	image := filepath.Join(f.dir, "db", f.list()[0].ID, "root.qcow2")
	content, err := os.ReadFile(image)
	if content[stream.Cluster+999]++; err != nil || os.WriteFile(image, content, 0o600) != nil {
		t.Fatal(err)
	}
	f.expect("vm restore db DIR --name copy", false, "is damaged")
	f.expect("vm restore db DIR --name copy --memory lots", false, "expected a size")
	f.expect("vm restore db DIR --name copy --skip-damaged --memory 2G", true, "64 KiB were replaced by zeros: disk root, bytes 196608 to 262143")
	if clear(want[3*stream.Cluster:][:stream.Cluster]); !slices.Equal(f.guest.restored, want) {
		t.Error("the restored disk is wrong")
	}
	if err := os.Remove(image); err != nil {
		t.Fatal(err)
	}
	f.expect("backup list DIR", true, "UNUSABLE: root.qcow2 is missing")
}

func TestDamageDoesNotEndEncryption(t *testing.T) {
	_, recipient := newKey(t)
	for _, name := range []string{"root.qcow2.age", "manifest.json"} {
		f := newFolderTest(t)
		f.scribble(1)
		f.expect("vm backup db DIR --encrypt "+recipient, true, "")
		if err := os.Truncate(filepath.Join(f.dir, "db", f.list()[0].ID, name), 9); err != nil {
			t.Fatal(err)
		}
		f.expect("vm backup db DIR", false, "is encrypted")
	}
}

func TestUnmountedDisk(t *testing.T) {
	f, mnt, was := newFolderTest(t), t.TempDir(), mountRoots
	mountRoots = []string{mnt}
	defer func() { mountRoots = was }()
	if err := errors.Join(os.Mkdir(mnt+"/usb", 0o700), os.MkdirAll(mnt+"/nas/lost+found", 0o700)); err != nil {
		t.Fatal(err)
	}
	f.scribble(1)
	for dir, ok := range map[string]bool{"usb/backups": false, "stick/backups": false, "nas/2027/01": true, "backups": true} {
		f.dir = filepath.Join(mnt, dir)
		f.expect("vm backup db DIR", ok, map[bool]string{false: "isn't mounted", true: "backup done"}[ok])
	}
}

// TestEveryNameReachesEveryCommand: no word that duet knows may hide a VM of that name for good.
func TestEveryNameReachesEveryCommand(t *testing.T) {
	tree, words := newTree(env{}), []string{}
	walk(tree.root, func(cmd *cobra.Command) { words = append(words, cmd.Name()) })
	for _, c := range commands() {
		if !strings.HasPrefix(strings.TrimPrefix(c.args, "["), "VM") {
			continue
		}
		for _, name := range words {
			found, _, _ := tree.root.Find(append(strings.Fields(c.name), name))
			if tree.declared[found].name != c.name && !c.vmByFlag {
				t.Errorf("duet %s %s is another command", c.name, name)
			}
		}
	}
	f := newFolderTest(t)
	f.expect("vm snapshot --vm db first", true, "snapshot done")
	f.expect("vm snapshot --vm list", false, `there is no VM "list"`)
}
