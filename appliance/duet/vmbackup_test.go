package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
)

const guestClusters = 32

// guestDisk is the one disk of a fake host's VMs.
type guestDisk struct {
	content  []byte
	changed  int                         // the cluster that was written last
	taken    int                         // streams, one a day
	midway   func(context.Context) error // is called halfway through a stream
	restored []byte
}

// scribble overwrites one cluster of the disk, and returns the disk.
func (h *host) scribble(cluster int) []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.guest.content == nil {
		h.guest.content = make([]byte, guestClusters*stream.Cluster)
	}
	h.guest.changed = cluster
	rand.NewChaCha8([32]byte{byte(cluster)}).Read(h.guest.content[cluster*stream.Cluster:][:stream.Cluster])
	return slices.Clone(h.guest.content)
}

func (h *host) ReadVM(ctx context.Context, vm, mark string, rate int, skipUnreadable, _ bool, send func(context.Context, stream.Source) error) error {
	if err := missing(vm); err != nil {
		return err
	}
	h.note(fmt.Sprintf("read %s since %q at %d", vm, mark, rate))
	h.mu.Lock()
	h.guest.taken++
	g := h.guest
	h.mu.Unlock()
	s := &clusters{guestDisk: g, end: guestClusters, header: stream.Header{
		VM: vm, UUID: "6ba7b810-9dad-41d1-80b4-00c04fd430c8", Time: someTime.AddDate(0, 0, g.taken), Definition: json.RawMessage(`{"name":"db"}`),
		Disks: []stream.Disk{{Name: "root", Size: uint64(len(g.content))}}, Consistency: stream.Crash, Note: "no agent answers", Mark: fmt.Sprint(g.taken),
	}}
	if mark == fmt.Sprint(g.taken-1) {
		s.header.Since, s.at, s.end = mark, g.changed, g.changed+1
	}
	if skipUnreadable {
		s.header.LeftOut, s.header.Gaps = []string{"swap"}, []stream.Gap{{Disk: "root", Offset: 512, Bytes: 512}}
	}
	s.header.Bytes = uint64(s.end-s.at) * stream.Cluster
	return send(ctx, s)
}

// clusters is a stream of a range of clusters.
type clusters struct {
	guestDisk
	header  stream.Header
	at, end int
}

func (s *clusters) Header() *stream.Header { return &s.header }
func (s *clusters) Close() error           { return nil }

func (s *clusters) Next(ctx context.Context) (stream.Run, error) {
	if s.at == s.end {
		return stream.Run{}, io.EOF
	}
	if s.at == guestClusters/2 && s.midway != nil {
		return stream.Run{}, s.midway(ctx)
	}
	offset := s.at * stream.Cluster
	s.at++
	return stream.Run{Offset: uint64(offset), Length: stream.Cluster, Data: s.content[offset:][:stream.Cluster]}, nil
}

func (s snapshots) WriteVM(ctx context.Context, name string, replace bool, from stream.Source) (api.Job, error) {
	disk := make([]byte, from.Header().Disks[0].Size)
	for {
		r, err := from.Next(ctx)
		if err == io.EOF {
			break
		} else if err != nil {
			return api.Job{}, err
		}
		copy(disk[r.Offset:], r.Data)
	}
	s.mu.Lock()
	s.guest.restored = disk
	s.mu.Unlock()
	return s.start(api.JobRestore, name, replace)
}

// newKey runs duet backup key.
func newKey(t *testing.T) (path, recipient string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "backup.key")
	out, err := duet(t, "", "backup", "key", path)
	if err != nil || !strings.HasPrefix(out, "age1") {
		t.Fatalf("%v, %q", err, out)
	}
	return path, strings.TrimSpace(out)
}

// folderTest is a host, and a folder for its backups. In command lines, DIR stands for that.
type folderTest struct {
	*testing.T
	*host
	flags []string
	dir   string
}

func newFolderTest(t *testing.T) *folderTest {
	h := &host{}
	return &folderTest{t, h, serve(t, h).flags(), filepath.Join(t.TempDir(), "my backups")}
}

// expect runs a command line, and looks for want in its output and error. Only duet vm gets a host.
func (f *folderTest) expect(line string, ok bool, want string) string {
	f.Helper()
	args := strings.Fields(line)
	if i := slices.Index(args, "DIR"); i >= 0 {
		args[i] = f.dir
	}
	if args[0] == "vm" {
		args = append(args, f.flags...)
	}
	out, err := duet(f.T, "", args...)
	if said := fmt.Sprint(out, err); (err == nil) != ok || !strings.Contains(said, want) || strings.Contains(strings.ToUpper(said), "AGE-SECRET-KEY-1") {
		f.Errorf("duet %s: %s\nwant %s", line, said, want)
	}
	return out
}

func (f *folderTest) list() []api.VMBackup {
	f.Helper()
	var all api.VMBackups
	if err := json.Unmarshal([]byte(f.expect("backup list DIR --json", true, "")), &all); err != nil {
		f.Fatal(err)
	}
	return all.Backups
}

func (f *folderTest) expectRestore(line string, want []byte, asked string) {
	f.Helper()
	f.expect(line, true, "restore done")
	f.mu.Lock()
	defer f.mu.Unlock()
	if last := f.asked[len(f.asked)-1]; !bytes.Equal(f.guest.restored, want) || last != asked {
		f.Errorf("duet %s: the disk is right: %t; the host got %q, want %q", line, bytes.Equal(f.guest.restored, want), last, asked)
	}
	f.guest.restored = nil
}

func TestFolderBackupAndRestore(t *testing.T) {
	f := newFolderTest(t)
	f.expect("backup list DIR", false, "there is no folder")
	first := f.scribble(3)
	f.expect("vm backup dbb DIR", false, `there is no VM "dbb"`)
	f.expect("vm backup db DIR", true, ", full, 2 MiB read, ")
	second := f.scribble(20)
	f.expect("vm backup db DIR --rate 7", true, ", incremental, 64 KiB read, ")
	f.expect("vm backup db DIR --full --rate 0", true, " KiB stored, not encrypted; as after a power cut (no agent answers)\n")
	if want := []string{`read db since "" at 100`, `read db since "1" at 7`, `read db since "" at 0`}; !slices.Equal(f.asked, want) {
		t.Errorf("the host got %q, want %q", f.asked, want)
	}
	list := f.list()
	if len(list) != 3 || list[1].Parent != list[0].ID || list[2].Parent != "" {
		t.Fatalf("%+v", list)
	}
	f.expect("backup list DIR", true, "db  "+list[1].ID+"  2026-01-04 02:00:00  incremental")
	f.expect("backup list DIR --vm web", true, "no backups of web in ")
	f.expect("vm restore db DIR", false, "VM db exists: give --name")
	f.expect("vm restore web DIR --name web2", false, "no backup of web")
	f.expectRestore("vm restore db DIR --name db2", second, "restore db2 false")
	f.expectRestore("vm restore db DIR --replace --backup "+strings.ToUpper(list[0].ID), first, "restore db true")
	f.expectRestore("vm restore db DIR --replace --name db2 --backup "+list[1].ID, second, "restore db2 false")
}

func TestFolderStaysEncrypted(t *testing.T) {
	f := newFolderTest(t)
	disk := f.scribble(3)
	key, recipient := newKey(t)
	other, _ := newKey(t)
	secret := strings.Split(string(must(os.ReadFile(key))), "\n")[2]
	f.expect("backup key "+key, false, "exists")
	if info := must(os.Stat(key)); info.Mode().Perm() != 0o600 {
		t.Errorf("the key file has mode %v", info.Mode())
	}
	f.expect("vm backup db DIR --encrypt=", false, "")
	f.expect("vm backup db DIR --encrypt "+recipient[:40], false, "duet backup key FILE")
	f.expect("vm backup db DIR --encrypt "+recipient, true, ", encrypted;")
	f.expect("vm backup db DIR", false, "is encrypted: give --encrypt")
	f.expect("vm backup web DIR", false, "is encrypted: give --encrypt")
	f.expect("vm backup db DIR --encrypt "+key, true, ", incremental, ")
	f.expect("backup verify DIR", true, "no damage in 2 backups")
	f.expect("vm restore db DIR --name db2", false, "--key FILE")
	f.expect("vm restore db DIR --name db2 --key "+other, false, "encrypted")
	f.expect("vm restore db DIR --name db2 --key "+secret, false, "not the key itself")
	f.expectRestore("vm restore db DIR --name db2 --key "+key, disk, "restore db2 false")
	f.expect("vm restore db --name db2 --key "+key, true, "restore done")
	if last := f.asked[len(f.asked)-1]; !strings.Contains(last, secret) {
		t.Errorf("the host got no key: %s", last)
	}
	f.expect("vm backup db DIR --no-encrypt", true, ", full, ")
	f.expect("vm backup db DIR", true, ", not encrypted;")
}

func TestFolderDamage(t *testing.T) {
	f := newFolderTest(t)
	f.scribble(3)
	f.expect("vm backup db DIR", true, "")
	f.scribble(4)
	f.expect("vm backup db DIR", true, "")
	f.expect("backup verify DIR --json", true, `"state": "done"`)
	f.expect("backup verify DIR --vm web", false, "no backup of web")
	id := f.list()[0].ID
	path := filepath.Join(f.dir, "db", id, "root.qcow2")
	image := must(os.ReadFile(path))
	image[bytes.Index(image, f.guest.content[3*stream.Cluster:][:64])] ^= 1
	if err := os.WriteFile(path, image, 0o600); err != nil {
		t.Fatal(err)
	}
	f.expect("backup verify DIR", false, "verify failed: backup "+id+" of db is damaged: root.qcow2")
	f.expect("backup verify DIR --json", false, `"reason": "backup-damaged"`)
	f.expect("backup list DIR", true, "DAMAGED")
	if f.expect("vm restore db DIR --replace", false, "VM db: restore failed: backup "+id+" of db is damaged"); f.guest.restored != nil {
		t.Error("the host has taken a damaged backup")
	}
}

// TestFolderMistaken names a server as scp does, and folders inside the backups' folder.
func TestFolderMistaken(t *testing.T) {
	t.Chdir(t.TempDir())
	f := newFolderTest(t)
	f.scribble(3)
	for _, server := range []string{"root@nas:/backups", "root@nas:backups", "nas.example.org:/backups"} {
		f.expect("vm backup db "+server, false, "FOLDER is on this computer")
	}
	for _, local := range []string{"./nas:/backups", "at-02:00", "top"} {
		f.expect("vm backup db "+local, true, "backup done")
	}
	f.dir = "top"
	for _, inside := range []string{"top/db/", "top/db/" + f.list()[0].ID} {
		for _, line := range []string{"backup list ", "vm restore db --replace ", "vm backup db "} {
			f.expect(line+inside, false, "give top as FOLDER")
		}
	}
}

func TestFolderPrune(t *testing.T) {
	f := newFolderTest(t)
	f.scribble(3)
	for _, line := range []string{"db DIR", "db DIR --full", "db DIR", "web DIR", "web DIR --full"} {
		f.expect("vm backup "+line, true, "")
	}
	before := f.list()
	f.expect("backup prune DIR", false, "it needs --keep-last")
	user, program := openTerminal(t)
	io.WriteString(user, "n\n")
	if err := run(t.Context(), []string{"backup", "prune", f.dir, "--keep-last", "1"}, program, io.Discard, io.Discard); err == nil {
		t.Error("it prunes although the answer was no")
	}
	f.expect("backup prune DIR --keep-daily 3", true, "no backup is deleted")
	f.expect("backup prune DIR --keep-monthly 1 --vm web", true, "backup "+before[3].ID+" of web is deleted\n<nil>")
	f.expect("backup prune DIR --keep-last 1", true, "backup "+before[0].ID+" of db is deleted\n<nil>")
	before[1].Order, before[1].ParentOnly, before[2].Order, before[4].Order = 1, true, 2, 1
	if after := f.list(); !slices.Equal(after, []api.VMBackup{before[1], before[2], before[4]}) {
		t.Errorf("of %+v\nthere are %+v", before, after)
	}
	f.expect("backup list DIR", true, "expired, kept only as a parent")

	f.expect("backup delete db DIR --backup "+before[1].ID, false, "give --dependents")
	io.WriteString(user, "n\n")
	if err := run(t.Context(), []string{"backup", "delete", "db", f.dir, "--all"}, program, io.Discard, io.Discard); err == nil {
		t.Error("it deletes although the answer was no")
	}
	f.expect("backup delete db DIR --dependents --backup "+before[1].ID, true, "backups deleted: 2")
	f.expect("backup delete web DIR --all", true, "backups deleted: 1")
	if left := filesIn(f.dir); len(left) > 0 {
		t.Errorf("%q are left", left)
	}
}

// TestFolderBackupBreaksOff has a backup end halfway, once it has files in the folder.
func TestFolderBackupBreaksOff(t *testing.T) {
	for want, end := range map[string]func(f *front, interrupt func()){
		"VM db: backup was interrupted, and isn't kept":      func(_ *front, interrupt func()) { interrupt() },
		"VM db: backup failed: the transfer was interrupted": func(f *front, _ func()) { f.set(hangsUp) },
		"VM db: backup failed: the VM has changed hosts":     func(*front, func()) {},
	} {
		dir, h := t.TempDir(), &host{}
		h.scribble(3)
		s := serve(t, h)
		front := newFront(t, s.address)
		ctx, interrupt := context.WithCancel(t.Context())
		h.mu.Lock()
		h.guest.midway = func(stream context.Context) error {
			for len(filesIn(dir)) == 0 && stream.Err() == nil {
				time.Sleep(time.Millisecond)
			}
			end(front, interrupt)
			return errors.New("the VM has changed hosts")
		}
		h.mu.Unlock()
		err := run(ctx, append(s.flags(), "--host", front.address, "vm", "backup", "db", dir), nil, io.Discard, io.Discard)
		if left := filesIn(dir); err == nil || !strings.HasPrefix(err.Error(), want) || len(left) > 0 {
			t.Errorf("%v, want %s; it has left %q", err, want, left)
		}
	}
}

// filesIn returns the files in a folder, and the folders of backups.
func filesIn(dir string) (list []string) {
	fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, _ error) error {
		if !d.IsDir() || strings.Contains(path, "/") {
			list = append(list, path)
		}
		return nil
	})
	return list
}
