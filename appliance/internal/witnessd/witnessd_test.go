package witnessd

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
)

func open(t testing.TB, dir string) *Server {
	t.Helper()
	s, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func block(b byte) []byte { return bytes.Repeat([]byte{b}, api.WitnessBlockBytes) }

func ask(s *Server, method, path string, body []byte) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/", bytes.NewReader(body))
	r.URL.Path = path
	s.ServeHTTP(w, r)
	return w
}

func pathOf(volume int) string { return fmt.Sprintf("%s%032x", api.WitnessPath, volume) }

func swap(s *Server, volume int, old, new byte) *httptest.ResponseRecorder {
	return ask(s, http.MethodPost, pathOf(volume), slices.Concat(block(old), block(new)))
}

// TestPowerCut keeps only what was flushed: a file's content, and the names in the directory.
func TestPowerCut(t *testing.T) {
	s := open(t, t.TempDir())
	var (
		names   []os.DirEntry
		content = map[string][]byte{}
		failure error
	)
	s.flush = func(f *os.File) (err error) {
		switch {
		case failure != nil:
			return failure
		case f.Name() == s.dir:
			names, err = os.ReadDir(s.dir)
		default:
			content[filepath.Base(f.Name())], err = os.ReadFile(f.Name())
		}
		return err
	}
	for _, step := range []struct {
		old, new byte
		failure  error
		status   int
		durable  byte
	}{
		{0, 1, errors.New("the directory's flush fails"), 500, 0},
		{0, 1, nil, 200, 1},
		{0, 2, nil, 409, 1},
		{1, 2, errors.New("the file's flush fails"), 500, 1},
		{2, 2, nil, 200, 2},
	} {
		failure = step.failure
		if w := swap(s, 1, step.old, step.new); w.Code != step.status {
			t.Fatalf("%+v: %d %q", step, w.Code, w.Body)
		}
		dir := t.TempDir()
		for _, e := range names {
			if err := os.WriteFile(filepath.Join(dir, e.Name()), content[e.Name()], 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := ask(open(t, dir), http.MethodGet, pathOf(1), nil).Body.Bytes(); !bytes.Equal(got, block(step.durable)) {
			t.Fatalf("%+v: after a power cut it has %x", step, got[:4])
		}
	}
}

func TestStateDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "witness")
	s := open(t, dir)
	if _, err := Open(dir); err == nil || !strings.Contains(err.Error(), "another duet witness") {
		t.Errorf("a second instance: %v", err)
	}
	s.Close()
	again := open(t, dir)
	if again.Code != s.Code || open(t, t.TempDir()).Code == s.Code {
		t.Error("the code doesn't belong to the directory")
	}
	again.Close()
	if err := os.WriteFile(filepath.Join(dir, "code"), []byte("ABCD"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("a damaged code: %v", err)
	}
}

func TestVolumesAreBounded(t *testing.T) {
	s := open(t, t.TempDir())
	s.flush = func(*os.File) error { return nil }
	for volume := range maxVolumes + 1 {
		if w := swap(s, volume, 0, 1); (w.Code == 200) != (volume < maxVolumes) {
			t.Fatalf("volume %d: %d %q", volume, w.Code, w.Body)
		}
	}
	if w := swap(s, 0, 1, 2); w.Code != 200 {
		t.Errorf("a known volume: %d %q", w.Code, w.Body)
	}
}

func FuzzRequest(f *testing.F) {
	f.Add(true, pathOf(1), slices.Concat(block(0), block(1)))
	f.Add(true, pathOf(2), block(0))
	f.Add(false, api.WitnessPath+"../code", []byte{})
	s := open(f, f.TempDir())
	s.flush = func(*os.File) error { return nil }
	f.Fuzz(func(t *testing.T, post bool, path string, body []byte) {
		w := ask(s, map[bool]string{false: http.MethodGet, true: http.MethodPost}[post], path, body)
		valid := len(path) == len(pathOf(0)) && (!post || len(body) == 2*api.WitnessBlockBytes)
		if !valid && w.Code != 400 || w.Code == 200 && w.Body.Len() != api.WitnessBlockBytes {
			t.Errorf("%d %q", w.Code, w.Body)
		}
	})
}
