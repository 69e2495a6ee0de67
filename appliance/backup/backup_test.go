package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/appliance/backup/archive"
	"github.com/duet-ft/duet/hvd/api"
)

type fakeDaemon struct {
	host   api.Host
	policy atomic.Pointer[api.Admission] // nil allows everything
}

func (f *fakeDaemon) Host(context.Context) (api.Host, error) { return f.host, nil }

func (f *fakeDaemon) Admit(context.Context, string) (api.Admission, error) {
	return *cmp.Or(f.policy.Load(), &api.Admission{Answer: api.AdmitAllow}), nil
}

// TestRestartWaitsForJob restores a backup during a job that ends, and during one that doesn't.
func TestRestartWaitsForJob(t *testing.T) {
	for _, ends := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var restarted atomic.Bool
			f := &fakeDaemon{}
			f.policy.Store(&api.Admission{Answer: api.AdmitWait, Text: "a job runs"})
			k := &keeper{perm: t.TempDir(), daemon: f, restart: func() { restarted.Store(true) }}
			dir := filepath.Join(k.perm, "duet")
			if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "host.key"), []byte("key"), 0o600)); err != nil {
				t.Fatal(err)
			}
			b, err := k.archive(t.Context())
			w := httptest.NewRecorder()
			k.take(w, httptest.NewRequest(http.MethodPut, "/v1/backup", bytes.NewReader(b)))
			if time.Sleep(time.Hour); err != nil || restarted.Load() || !strings.Contains(w.Body.String(), `"waits":"a job runs"`) {
				t.Fatalf("restarted: %t, %s, %v", restarted.Load(), w.Body, err)
			}
			if ends {
				f.policy.Store(nil)
			}
			time.Sleep(waitLimit)
			if applied, err := archive.Apply(k.perm); err != nil || applied != ends || restarted.Load() != ends {
				t.Errorf("the job ends: %t; restarted: %t, applied: %t, %v", ends, restarted.Load(), applied, err)
			}
		})
	}
}

// TestMove makes one host another one; one in use refuses.
func TestMove(t *testing.T) {
	place := func(key string) string {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, "duet"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "duet/host.key"), []byte(key), 0o600); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	ask := func(k *keeper, method, body string) (int, string) {
		w := httptest.NewRecorder()
		k.handler().ServeHTTP(w, httptest.NewRequest(method, "/v1/backup", strings.NewReader(body)))
		b, err := io.ReadAll(w.Result().Body)
		if err != nil {
			t.Fatal(err)
		}
		return w.Code, string(b)
	}
	code, backup := ask(&keeper{perm: place("old"), daemon: &fakeDaemon{host: api.Host{Name: "a"}}}, http.MethodGet, "")
	if code != http.StatusOK {
		t.Fatalf("%d %s", code, backup)
	}
	restarted := make(chan bool, 1)
	f := &fakeDaemon{}
	f.policy.Store(&api.Admission{Answer: api.AdmitRefuse, Status: http.StatusConflict, Text: "in session with its partner b"})
	k := &keeper{perm: place("new"), daemon: f, restart: func() { restarted <- true }}
	if code, text := ask(k, http.MethodPut, backup); code != http.StatusConflict || !strings.Contains(text, "in session with its partner b") {
		t.Errorf("in session: %d %s", code, text)
	}
	f.policy.Store(nil)
	if code, text := ask(k, http.MethodPut, "nonsense"); code != http.StatusBadRequest {
		t.Errorf("nonsense: %d %s", code, text)
	}
	if code, text := ask(k, http.MethodPut, backup); code != http.StatusOK || !strings.Contains(text, `"host":"a"`) {
		t.Errorf("%d %s", code, text)
	}
	<-restarted
	if done, err := archive.Apply(k.perm); !done || err != nil {
		t.Errorf("%v, %v", done, err)
	}
	if b, err := os.ReadFile(filepath.Join(k.perm, "duet/host.key")); string(b) != "old" || err != nil {
		t.Errorf("the key is %q, %v", b, err)
	}
}

// TestPage backs a host up and restores it as its page does, with a passphrase.
func TestPage(t *testing.T) {
	old, fresh := t.TempDir(), t.TempDir()
	for dir, key := range map[string]string{old: "old", fresh: "new"} {
		if err := os.Mkdir(filepath.Join(dir, "duet"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "duet/host.key"), []byte(key), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	restarted := make(chan bool, 1)
	ask := func(perm, path, kind, body string) (int, string) {
		k := &keeper{perm: perm, daemon: &fakeDaemon{host: api.Host{Name: "a"}}, restart: func() { restarted <- true }}
		r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(body))
		r.Header.Set("Content-Type", kind)
		w := httptest.NewRecorder()
		k.handler().ServeHTTP(w, r)
		return w.Code, w.Body.String()
	}
	if code, text := ask(old, "/v1/backup/sealed", "application/json", `{"passphrase": "short"}`); code != http.StatusBadRequest || !strings.Contains(text, "at least 12 letters") {
		t.Errorf("%d %s", code, text)
	}
	code, sealed := ask(old, "/v1/backup/sealed", "application/json", `{"passphrase": "correct horse battery"}`)
	if code != http.StatusOK || strings.Contains(sealed, "host.key") {
		t.Fatalf("%d %.200q", code, sealed)
	}
	restore := func(passphrase, backup string) (int, string) {
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		file, err := form.CreateFormFile("backup", "a.backup")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(file, backup); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(form.WriteField("passphrase", passphrase), form.Close()); err != nil {
			t.Fatal(err)
		}
		return ask(fresh, "/v1/backup/restore", form.FormDataContentType(), body.String())
	}
	if code, text := restore("correct horse battery", "PK"); code != http.StatusBadRequest || !strings.Contains(text, "no backup of a host") {
		t.Errorf("another file: %d %s", code, text)
	}
	if code, text := restore("another passphrase", sealed); code != http.StatusBadRequest || !strings.Contains(text, "the passphrase is wrong") {
		t.Errorf("%d %s", code, text)
	}
	if code, text := restore("correct horse battery", sealed); code != http.StatusOK || !strings.Contains(text, `"host":"a"`) {
		t.Fatalf("%d %s", code, text)
	}
	<-restarted
	if _, err := archive.Apply(fresh); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(filepath.Join(fresh, "duet/host.key")); string(b) != "old" || err != nil {
		t.Errorf("the key is %q, %v", b, err)
	}
}
