package remote

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
	"github.com/duet-ft/duet/hvd/internal/remotetest"
	"golang.org/x/crypto/ssh"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func sftpConfig(s *remotetest.SFTP) Config {
	return Config{URL: s.URL, SSHKey: s.SSHKey, HostKey: string(ssh.MarshalAuthorizedKey(s.HostKeys[0]))}
}

func s3Config(s *remotetest.S3) Config {
	return Config{URL: s.URL, CA: s.CA, AccessKey: "duet", SecretKey: "hunter2"}
}

func connect(t testing.TB, c Config) backup.Destination {
	t.Helper()
	d, err := Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func eachKind(t *testing.T, f func(t *testing.T, c Config, address string)) {
	t.Run("sftp", func(t *testing.T) {
		s := remotetest.StartSFTP(t)
		f(t, sftpConfig(s), s.Address)
	})
	t.Run("s3", func(t *testing.T) {
		t.Parallel() // it waits for retries
		s := remotetest.StartS3(t, nil)
		f(t, s3Config(s), s.Address)
	})
}

var otherS3 = flag.String("s3", "", "URL,ACCESS-KEY,SECRET-KEY of an empty bucket for TestBackups, by plain HTTP")

func TestBackups(t *testing.T) {
	if f := strings.Split(*otherS3, ","); len(f) == 3 {
		lifeCycle(t, connect(t, Config{URL: f[0], AccessKey: f[1], SecretKey: f[2], PlainHTTP: true}), false)
	}
	eachKind(t, func(t *testing.T, c Config, _ string) { lifeCycle(t, connect(t, c), false) })
}

// lifeCycle writes, restores, damages, verifies and prunes backups.
func lifeCycle(t *testing.T, d backup.Destination, versioned bool) {
	ctx, clusters := t.Context(), uint64(40)
	if s3, ok := d.(*s3Dest); ok {
		s3.maxParts, clusters = 2, 250 // layers of two parts
	}
	key, recipient, _ := backup.NewKey(time.Now())
	o := backup.Options{Recipients: must(backup.ParseRecipients(recipient))}
	vm := backuptest.New(1, 20<<20, 1<<20)
	vm.Early = 0.3
	vm.Write(0, 5, clusters)
	first := must(backup.Write(ctx, d, "db", vm.Open, o))
	vm.Scribble(5)
	vm.Forgot = true
	second := must(backup.Write(ctx, d, "db", vm.Open, o))
	if err := vm.Last.Equal(ctx, must(backup.Open(ctx, d, "db", "", must(backup.ParseKeys(key))))); err != nil {
		t.Fatal(err)
	}
	if list := must(backup.List(ctx, d, "")); len(list) != 2 || list[1].Parent() != first.ID {
		t.Fatalf("%+v are listed", list)
	}

	name, b := "db/"+second.ID+"/definition.json.age", []byte{}
	for _, f := range second.Files {
		if strings.HasSuffix(name, f.Name) {
			b = make([]byte, f.Bytes)
		}
	}
	if err := d.Read(ctx, name, 0, b); err != nil || d.Read(ctx, name, 1, bytes.Clone(b)) == nil {
		t.Fatalf("reading: %v, or beyond the end", err)
	}
	b[len(b)-1] ^= 1
	must(0, d.Put(ctx, name, b))
	if r, err := backup.Verify(ctx, d, "", "", nil); r.Backups != 2 || len(r.Damage) != 1 || r.Damage[0].ID != second.ID {
		t.Fatalf("%+v, %v", r, err)
	}

	third := must(backup.Write(ctx, d, "db", backuptest.New(2, 20<<20, 1<<20).Open, o))
	removed := must(backup.Prune(ctx, d, "db", "", backup.Retention{Last: 1}))
	if left := folders(t, d, versioned); len(removed) != 2 || len(left) != 1 || left[0].Name != third.ID {
		t.Errorf("%v are removed, and %v left", removed, left)
	}
}

// folders lists the VM's folder, without those in which a versioned bucket has only old versions.
func folders(t *testing.T, d backup.Destination, versioned bool) []backup.Entry {
	return slices.DeleteFunc(must(d.List(t.Context(), "db")), func(e backup.Entry) bool {
		return versioned && len(must(d.List(t.Context(), "db/"+e.Name))) == 0
	})
}

// line is a network that fails when so many more bytes have gone to the server.
type line struct {
	left   atomic.Int64
	cut    atomic.Bool // else it stalls
	failed chan struct{}
}

func newLine(t *testing.T, c *Config, address string) *line {
	l := &line{failed: make(chan struct{}, 1)}
	l.left.Store(1 << 60)
	c.URL = strings.Replace(c.URL, address, remotetest.Serve(t, func(client *net.TCPConn) {
		server, err := net.Dial("tcp", address)
		if err != nil {
			return
		}
		defer server.Close()
		go func() { _, _ = io.Copy(client, server) }()
		for buf := make([]byte, 64<<10); ; {
			n, err := client.Read(buf)
			if l.left.Add(int64(-n)) < 0 {
				break
			}
			if _, _ = server.Write(buf[:n]); err != nil {
				return
			}
		}
		select {
		case l.failed <- struct{}{}:
		default:
		}
		if !l.cut.Load() {
			<-t.Context().Done()
		}
	}), 1)
	return l
}

// TestGone cuts the network during a backup, for longer than that waits. The next one removes what that has left.
func TestGone(t *testing.T) {
	eachKind(t, func(t *testing.T, c Config, address string) {
		direct := connect(t, c)
		l := newLine(t, &c, address)
		d := must(open(t.Context(), c, callLimit, 0))
		defer d.Close()
		l.cut.Store(true)
		l.left.Store(1 << 20)
		vm := backuptest.New(1, 6<<20)
		vm.Write(0, 0, 96)
		_, err := backup.Write(t.Context(), d, "db", vm.Open, backup.Options{})
		if err == nil || !strings.Contains(err.Error(), d.String()) || strings.Contains(err.Error(), "\n") {
			t.Fatal(err)
		}
		t.Log(err)
		if len(must(backup.List(t.Context(), direct, ""))) != 0 || len(must(direct.List(t.Context(), "db"))) != 1 {
			t.Fatal("it is listed, or has left nothing")
		}
		if s3, ok := direct.(*s3Dest); ok && len(must(s3.uploads(t.Context(), ""))) != 1 {
			t.Fatal("it has left no upload")
		}
		l.left.Store(1 << 60)
		m := must(backup.Write(t.Context(), d, "db", backuptest.New(1, stream.Cluster).Open, backup.Options{}))
		if left := must(direct.List(t.Context(), "db")); len(left) != 1 || left[0].Name != m.ID {
			t.Errorf("%v are left", left)
		}
	})
}

func setLimit(d backup.Destination, limit time.Duration) {
	switch d := d.(type) {
	case *sftpDest:
		d.limit, d.patience.limit = limit, 0
	case *s3Dest:
		d.limit, d.patience.limit = limit, 0
	}
}

// TestStalled: a call ends with its context, or at its limit, and so does connecting.
func TestStalled(t *testing.T) {
	eachKind(t, func(t *testing.T, c Config, address string) {
		l := newLine(t, &c, address)
		d, other := connect(t, c), connect(t, c)
		setLimit(d, time.Hour)
		cancelled := errors.New("cancelled")
		untilStall := func() context.Context {
			ctx, cancel := context.WithCancelCause(t.Context())
			go func() {
				<-l.failed
				cancel(cancelled)
			}()
			return ctx
		}
		l.left.Store(100 << 10)
		if err := d.Put(untilStall(), "db/a/b", make([]byte, 4<<20)); !errors.Is(err, cancelled) {
			t.Error(err)
		}
		if _, err := Open(untilStall(), c); !errors.Is(err, cancelled) {
			t.Error(err)
		}
		setLimit(other, 20*time.Millisecond)
		_, err1 := other.List(t.Context(), "db")
		_, err2 := open(t.Context(), c, 20*time.Millisecond, Patience)
		for _, err := range []error{err1, err2} {
			if err == nil || !strings.HasSuffix(err.Error(), "no answer within 20ms") {
				t.Error(err)
			}
		}
	})
}

func TestBadConfig(t *testing.T) {
	address := remotetest.Serve(t, func(*net.TCPConn) { t.Error("it connects") })
	for c, want := range map[Config]string{
		{URL: "ftp://me:hunter2@" + address}:                                           "backup.url must be",
		{URL: "sftp://me:hunter2@[" + address}:                                         "backup.url must be",
		{URL: "sftp://" + address + "/x"}:                                              "no user",
		{URL: "sftp://me@" + address, SSHKey: "hunter2"}:                               "backup.ssh_key",
		{URL: "s3://" + address + "/"}:                                                 "no bucket",
		{URL: "s3://" + address + "/vms", SecretKey: "hunter2"}:                        "backup.access_key",
		{URL: "s3://" + address + "/vms", AccessKey: "a", SecretKey: "b", CA: "wrong"}: "backup.ca",
	} {
		if _, err := Open(t.Context(), c); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", c.URL, err)
		}
	}
}
