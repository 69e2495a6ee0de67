package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/internal/backuptest"
	"github.com/duet-ft/duet/hvd/internal/remotetest"
	"github.com/minio/minio-go/v7"
)

func answer(w http.ResponseWriter, r *http.Request, status int, code string) bool {
	_, _ = io.Copy(io.Discard, r.Body)
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>two\nlines</Message></Error>", code)
	return true
}

func TestS3Full(t *testing.T) {
	d := connect(t, s3Config(remotetest.StartS3(t, func(w http.ResponseWriter, r *http.Request) bool {
		return r.URL.Query().Has("partNumber") && answer(w, r, http.StatusInsufficientStorage, "Full")
	})))
	vm := backuptest.New(1, 5<<20)
	vm.Write(0, 0, 80)
	_, err := backup.Write(t.Context(), d, "db", vm.Open, backup.Options{})
	if left := must(d.List(t.Context(), "db")); !errors.Is(err, backup.ErrFull) || strings.Contains(err.Error(), "\n") || len(left) > 0 {
		t.Errorf("%v, and %v are left", err, left)
	}
}

func TestS3Retries(t *testing.T) {
	var puts, gets atomic.Int32
	d := connect(t, s3Config(remotetest.StartS3(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("Range") != "" && gets.Add(1) == 1 {
			w.Header().Set("Last-Modified", "Mon, 05 Jan 2026 02:00:00 GMT")
			w.Header().Set("Content-Length", "5")
			fmt.Fprint(w, "xx")
			return true
		}
		return r.Method == http.MethodPut && puts.Add(1) == 1 && answer(w, r, http.StatusServiceUnavailable, "SlowDown")
	})))
	f := must(d.Create(t.Context(), "db/a/b", 2))
	defer f.Close()
	b := make([]byte, 5)
	err := errors.Join(f.Write([]byte("llo")), f.Commit([]byte("he")), d.Read(t.Context(), "db/a/b", 0, b))
	if err != nil || string(b) != "hello" || puts.Load() != 2 || gets.Load() != 2 {
		t.Errorf("%q, %v", b, err)
	}
}

// TestS3OnlyUploadsAreLeft is a death between the removal of a backup's files and of its uploads.
func TestS3OnlyUploadsAreLeft(t *testing.T) {
	d := connect(t, s3Config(remotetest.StartS3(t, nil))).(*s3Dest)
	m := must(backup.Write(t.Context(), d, "db", backuptest.New(1, 4096).Open, backup.Options{}))
	for _, name := range []string{"db/1999" + m.ID[4:] + "/root.qcow2", "db/mine/x"} {
		must(d.core.NewMultipartUpload(t.Context(), d.bucket, d.key(name), minio.PutObjectOptions{}))
	}
	must(backup.Prune(t.Context(), d, "db", "", backup.Retention{}))
	if left := must(d.uploads(t.Context(), "")); len(left) != 1 || left[0].Key != d.key("db/mine/x") {
		t.Errorf("%v are left", left)
	}
}

func TestS3Refusals(t *testing.T) {
	c := s3Config(remotetest.StartS3(t, func(w http.ResponseWriter, r *http.Request) bool {
		return !strings.Contains(r.Header.Get("Authorization"), "Credential=duet/") &&
			answer(w, r, http.StatusForbidden, "InvalidAccessKeyId")
	}))
	var other Config
	for want, change := range map[string]func(){
		"backup.ca":         func() { other.CA = "" },
		"backup.secret_key": func() { other.AccessKey = "other" },
		"bucket":            func() { other.URL = strings.Replace(c.URL, "vms", "typo", 1) },
	} {
		other = c
		change()
		if _, err := Open(t.Context(), other); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), c.SecretKey) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

// BenchmarkMemory reports the process's peak size with a disk of 4 TiB that has 512 MiB of data.
func BenchmarkMemory(b *testing.B) {
	// The server keeps nothing of the disk, so that the peak is the client's. The backup fails
	// at its last step, which finds that.
	d := connect(b, s3Config(remotetest.StartS3(b, func(w http.ResponseWriter, r *http.Request) bool {
		if q := r.URL.Query(); !q.Has("uploadId") || r.Method == http.MethodDelete {
			return false
		}
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("ETag", `"0"`)
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>vms</Bucket></CompleteMultipartUploadResult>")
		return true
	})))
	idle := backuptest.PeakMiB()
	for b.Loop() {
		_, err := backup.Write(b.Context(), d, "db", func(context.Context, string) (stream.Source, error) {
			return &backuptest.Large{Size: 4 << 40, Every: 8192, Early: true}, nil
		}, backup.Options{})
		if err == nil || !strings.HasSuffix(err.Error(), "root.qcow2 is missing") {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(idle), "idle-MiB")
	b.ReportMetric(float64(backuptest.PeakMiB()), "peak-MiB")
}

func TestS3DamageWithinAnObject(t *testing.T) {
	d := connect(t, s3Config(remotetest.StartS3(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("Range") == "" {
			return false
		}
		w.Header().Set("Last-Modified", "Mon, 05 Jan 2026 02:00:00 GMT")
		w.Header().Set("Content-Length", "5")
		fmt.Fprint(w, "he")
		return true
	})))
	must(0, d.Put(t.Context(), "db/a/b", []byte("hello")))
	if err := d.Read(t.Context(), "db/a/b", 0, make([]byte, 5)); !errors.Is(err, backup.ErrUnreadable) {
		t.Error(err)
	}
}
