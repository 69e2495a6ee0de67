package remote

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
	"github.com/duet-ft/duet/hvd/internal/remotetest"
	"github.com/duet-ft/duet/image/tier"
	"github.com/minio/minio-go/v7"
	"golang.org/x/crypto/ssh"
)

// recipe returns the block of commands in the manual that begins so.
func recipe(t *testing.T, start string) string {
	page := must(os.ReadFile("../../../appliance/manual/backup-safety.md"))
	block := regexp.MustCompile(`(?m)^ +` + regexp.QuoteMeta(start) + `.*\n(    .*\n)*`).Find(page)
	if block == nil {
		t.Fatalf("the manual has no %q", start)
	}
	return strings.TrimSpace(string(block))
}

func shell(t *testing.T, dir, script string, env ...string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// onlyAdding makes a chain of two, and then a second full backup with an incremental one.
func onlyAdding(t *testing.T, d backup.Destination) (vm *backuptest.VM, last *backup.Manifest) {
	vm = fullVM(6)
	for i := range 4 {
		vm.Scribble(3)
		var err error
		if last, err = backup.Write(t.Context(), d, "db", vm.Open, backup.Options{Origin: "pair", Full: i == 2}); err != nil || (last.Parent() == "") != (i%2 == 0) {
			t.Fatalf("backup %d: %+v, %v", i, last, err)
		}
	}
	if _, err := backup.Verify(t.Context(), d, "", "", nil); err != nil {
		t.Fatal(err)
	}
	if removed, err := backup.Prune(t.Context(), d, "db", "pair", backup.Retention{Last: 1}); !errors.Is(err, fs.ErrPermission) {
		t.Fatalf("the pair has pruned %v: %v", removed, err)
	}
	return vm, last
}

// pruneByOther wants the first chain to go, with all that the pair couldn't remove.
func pruneByOther(t *testing.T, d backup.Destination, vm *backuptest.VM, versioned bool) {
	removed, err := backup.Prune(t.Context(), d, "db", "pair", backup.Retention{Last: 1})
	if left := folders(t, d, versioned); err != nil || len(removed) != 2 || len(left) != 2 {
		t.Errorf("%v are pruned, and %v left: %v", removed, left, err)
	}
	must(0, vm.Last.Equal(t.Context(), must(backup.Open(t.Context(), d, "db", "", nil))))
}

func TestKeyThatCannotDelete(t *testing.T) {
	var allowed atomic.Bool
	d := connect(t, s3Config(remotetest.StartS3(t, func(w http.ResponseWriter, r *http.Request) bool {
		return r.Method == http.MethodDelete && !allowed.Load() && answer(w, r, http.StatusForbidden, "AccessDenied")
	})))
	vm, _ := onlyAdding(t, d)
	allowed.Store(true)
	pruneByOther(t, d, vm, false)
}

func TestOpenSSHRecipe(t *testing.T) {
	s := remotetest.StartSFTPWith(t, strings.TrimPrefix(recipe(t, "ForceCommand"), "ForceCommand "))
	d := connect(t, sftpConfig(s))
	vm, last := onlyAdding(t, d)
	shell(t, s.Dir, "find . -type f -exec touch -d '2 hours ago' {} +; "+strings.Replace(recipe(t, "find /srv"), "/srv/backups", ".", 1))

	intruder, file := must(d.(*sftpDest).session(t.Context())), filepath.Join(s.Dir, "db", last.ID, "root.qcow2")
	_, overwriting := intruder.OpenFile(file, os.O_WRONLY|os.O_TRUNC)
	for i, err := range []error{
		intruder.Chmod(file, 0o600), intruder.Truncate(file, 0), intruder.Remove(file), intruder.Rename(file, file+".gone"),
		intruder.PosixRename(file+".tmp", file), overwriting,
	} {
		if err == nil {
			t.Errorf("way %d destroys a backup", i)
		}
	}
	vm.Scribble(1)
	must(backup.Write(t.Context(), d, "db", vm.Open, backup.Options{Origin: "pair"}))
	other := sftpConfig(remotetest.StartSFTP(t))
	other.URL = other.URL[:strings.Index(other.URL, os.TempDir())] + s.Dir
	removed, err := backup.Prune(t.Context(), connect(t, other), "db", "pair", backup.Retention{Last: 1})
	if left := must(os.ReadDir(filepath.Join(s.Dir, "db"))); err != nil || len(removed) != 2 || len(left) != 3 {
		t.Errorf("%v are pruned, and %v left: %v", removed, left, err)
	}
	must(0, vm.Last.Equal(t.Context(), must(backup.Open(t.Context(), d, "db", "", nil))))
}

func TestWrongPath(t *testing.T) {
	s := remotetest.StartSFTP(t)
	c := sftpConfig(s)
	if err := backup.Probe(t.Context(), connect(t, c)); err != nil || len(must(os.ReadDir(s.Dir))) > 0 {
		t.Errorf("the right path: %v", err)
	}
	must(0, os.Chmod(s.Dir, 0o500))
	c.URL += "/volume1/backups"
	if err := backup.Probe(t.Context(), connect(t, c)); err == nil || !strings.Contains(err.Error(), "check the path") {
		t.Error(err)
	}
}

// TestArchivedBackup has a lifecycle rule archive an old backup that no other builds on.
func TestArchivedBackup(t *testing.T) {
	var archived atomic.Pointer[string]
	d := connect(t, s3Config(remotetest.StartS3(t, func(w http.ResponseWriter, r *http.Request) bool {
		id := archived.Load()
		return id != nil && r.Method == http.MethodGet && strings.Contains(r.URL.Path, *id) && answer(w, r, http.StatusForbidden, "InvalidObjectState")
	})))
	ctx, vm := t.Context(), fullVM(1)
	old := must(backup.Write(ctx, d, "db", vm.Open, backup.Options{}))
	newest := must(backup.Write(ctx, d, "db", vm.Open, backup.Options{Full: true}))
	archived.Store(&old.ID)
	must(0, vm.Last.Equal(ctx, must(backup.Open(ctx, d, "db", newest.ID, nil))))
	if all := must(backup.ListAll(ctx, d, "")); len(all.Backups) != 1 || len(all.Unusable) != 1 || !strings.Contains(all.Unusable[0].Damage, "archived") {
		t.Errorf("%+v are listed", all)
	}
	must(backup.Write(ctx, d, "db", vm.Open, backup.Options{Full: true}))
	archived.Store(new(old.ID + "/root.qcow2")) // rules may spare small objects
	if r, _ := backup.Verify(ctx, d, "", "", nil); r.Backups != 3 || len(r.Damage) != 1 || !strings.Contains(r.Damage[0].Text, "archived") {
		t.Errorf("%+v", r)
	}
}

// TestUploadExpires has a server that drops an unfinished upload some time after its start. Time is
// counted in parts here: twice what one object has.
func TestUploadExpires(t *testing.T) {
	var mu sync.Mutex
	now, begun := 0, map[string]int{}
	d := connect(t, s3Config(remotetest.StartS3(t, func(w http.ResponseWriter, r *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()
		switch q := r.URL.Query(); {
		case q.Has("uploads"):
			begun[r.URL.Path] = now
		case q.Has("partNumber"):
			now++
			return now-begun[r.URL.Path] > 4 && answer(w, r, http.StatusNotFound, "NoSuchUpload")
		}
		return false
	})))
	d.(*s3Dest).maxParts = 2
	if _, err := backup.Write(t.Context(), d, "db", fullVM(30).Open, backup.Options{}); err != nil {
		t.Error(err)
	}
}

// losing is a network that loses the first answer to the end of an upload.
type losing struct {
	http.RoundTripper
	lost atomic.Bool
}

func (l *losing) RoundTrip(r *http.Request) (*http.Response, error) {
	a, err := l.RoundTripper.RoundTrip(r)
	if err == nil && r.Method == http.MethodPost && r.URL.Query().Has("uploadId") && l.lost.CompareAndSwap(false, true) {
		_, _ = io.Copy(io.Discard, a.Body)
		a.Body.Close()
		return nil, io.ErrUnexpectedEOF
	}
	return a, err
}

func loseAnAnswer(t *testing.T, d *s3Dest, c Config) {
	l := &losing{RoundTripper: d.transport}
	d.core = must(minio.NewCore(d.core.EndpointURL().Host, &minio.Options{Creds: staticLogin(c), Secure: !c.PlainHTTP, Transport: l}))
	if _, err := backup.Write(t.Context(), d, "web", fullVM(6).Open, backup.Options{}); err != nil || !l.lost.Load() {
		t.Error("with a lost answer: ", err)
	}
}

func TestS3LostAnswer(t *testing.T) {
	c := s3Config(remotetest.StartS3(t, nil))
	loseAnAnswer(t, connect(t, c).(*s3Dest), c)
}

// serve starts a server on a free port, which it gives to args.
func serve(t *testing.T, env []string, program string, args func(address string) []string) (address string) {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	address = l.Addr().String()
	l.Close()
	var said bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args(address)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(env, "HOME="+t.TempDir()), &said, &said
	must(0, cmd.Start())
	t.Cleanup(func() {
		if _ = cmd.Wait(); t.Failed() {
			t.Log(said.String())
		}
	})
	for begun := time.Now(); time.Since(begun) < 5*time.Minute; time.Sleep(50 * time.Millisecond) {
		if conn, err := net.Dial("tcp", address); err == nil {
			conn.Close()
			return address
		}
	}
	t.Fatal(program, " doesn't listen")
	return ""
}

// TestRclone: by default its SFTP server writes files from front to back only.
func TestRclone(t *testing.T) {
	tier.In(t, "native")
	for _, cache := range []string{"off", "writes"} {
		key, public := remotetest.NewKey(t, false)
		file := filepath.Join(t.TempDir(), "key")
		must(0, os.WriteFile(file, []byte(key), 0o600))
		address := serve(t, nil, "rclone", func(address string) []string {
			return []string{"serve", "sftp", t.TempDir(), "--addr", address, "--key", file, "--user", "duet", "--pass", "hunter2", "--vfs-cache-mode", cache}
		})
		c := Config{URL: fmt.Sprintf("sftp://duet@%s/backups", address), Password: "hunter2", HostKey: ssh.FingerprintSHA256(public)}
		lifeCycle(t, connect(t, c), false)
		// It empties a file that is opened again, which must not go unnoticed.
		if err := withOutage(t, c, address); err == nil || !strings.Contains(err.Error(), "the connection broke") {
			t.Errorf("with cache %s: %v", cache, err)
		}
	}
}

func TestMinIORecipe(t *testing.T) {
	tier.In(t, "native")
	dir := t.TempDir()
	address := serve(t, []string{"MINIO_ROOT_USER=admin", "MINIO_ROOT_PASSWORD=hunter2hunter2", "MINIO_BROWSER=off", "MINIO_UPDATE=off"},
		"minio", func(address string) []string { return []string{"server", "--address", address, t.TempDir()} })
	mc := func(script string) {
		t.Helper()
		shell(t, dir, script, "HOME="+dir, "MC_HOST_nas=http://admin:hunter2hunter2@"+address)
	}
	mc("mc ready nas\n" + recipe(t, "mc mb") + "\nmc mb nas/plain; mc mb --with-lock nas/locked; mc retention set --default compliance 1d nas/locked")
	login := func(bucket, user, secret string) Config {
		return Config{URL: "s3://" + address + "/" + bucket, AccessKey: user, SecretKey: secret, PlainHTTP: true}
	}
	ctx, pair := t.Context(), connect(t, login("vms", "duet", "SECRET-OF-duet"))
	vm, last := onlyAdding(t, pair)
	admin := connect(t, login("vms", "admin", "hunter2hunter2")).(*s3Dest)
	pruner := connect(t, login("vms", "pruner", "SECRET-OF-pruner"))
	pruneByOther(t, pruner, vm, true)
	versions := func() int {
		return len(slices.Collect(admin.core.ListObjectsIter(ctx, "vms", minio.ListObjectsOptions{Recursive: true, WithVersions: true})))
	}
	had := versions()
	if must(backup.Prune(ctx, pruner, "db", "pair", backup.Retention{Last: 1})); versions() != had {
		t.Errorf("pruning again has made %d versions of %d, so pruned folders never expire", versions(), had)
	}

	before := time.Now().Truncate(time.Second).Add(time.Second)
	time.Sleep(time.Until(before)) // mc takes whole seconds
	for _, name := range []string{"manifest.json", "root.qcow2"} {
		must(0, pair.Put(ctx, "db/"+last.ID+"/"+name, []byte("ransom")))
	}
	s3 := pair.(*s3Dest)
	for o := range s3.core.ListObjectsIter(ctx, "vms", minio.ListObjectsOptions{Recursive: true}) {
		if s3.core.RemoveObject(ctx, "vms", o.Key, minio.RemoveObjectOptions{VersionID: "null"}) == nil {
			t.Fatal("the pair may remove versions")
		}
	}
	mc(strings.Replace(recipe(t, "mc cp"), "2d", before.UTC().Format(time.RFC3339), 1))
	must(0, vm.Last.Equal(ctx, must(backup.Open(ctx, backup.Folder(filepath.Join(dir, "rescued")), "db", last.ID, nil))))

	lifeCycle(t, connect(t, login("locked", "admin", "hunter2hunter2")), true)
	c := login("plain", "admin", "hunter2hunter2")
	plain := connect(t, c).(*s3Dest)
	loseAnAnswer(t, plain, c)
	must(0, withOutage(t, c, address))

	// A dead host's upload, which MinIO lists only by its whole key.
	m := must(backup.Write(ctx, plain, "dead", fullVM(1).Open, backup.Options{}))
	folder := "dead/1999" + m.ID[4:] + "/"
	must(0, plain.Put(ctx, folder+"inventory.txt", []byte("root.qcow2\n")))
	f := must(plain.Create(ctx, folder+"root.3.qcow2", 0))
	defer f.Close()
	must(0, f.Write(make([]byte, partSize+1)))
	uploads := func() int { return len(must(plain.uploads(ctx, folder+"root.3.qcow2"))) }
	was := uploads()
	if must(backup.Write(ctx, plain, "dead", fullVM(1).Open, backup.Options{})); was != 1 || uploads() != 0 {
		t.Errorf("of %d uploads, %d are left", was, uploads())
	}
}

// TestLineAtSize has a month's chain. Its time is virtual.
func TestLineAtSize(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 2})
	written, restored := lineShares(t, 1024, 31)
	if t.Logf("share of 1 Gbit/s at 20 ms: backup %.2f, restore %.2f", written, restored); min(written, restored) < 0.8 {
		t.Error("the goal is 0.8")
	}
}
