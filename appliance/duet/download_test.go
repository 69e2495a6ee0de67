package main

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
)

// breaking is an answer that ends after some bytes.
type breaking struct {
	http.ResponseWriter
	left int
	end  func()
}

func (b *breaking) Write(p []byte) (int, error) {
	n, err := b.ResponseWriter.Write(p[:min(len(p), b.left)])
	if b.left -= n; n < len(p) {
		_ = http.NewResponseController(b.ResponseWriter).Flush() // the client's read shows what came of it
		b.end()
		panic(http.ErrAbortHandler)
	}
	return n, err
}

func TestDownload(t *testing.T) {
	file := imagetest.Raw(1, 1<<20)
	const first = `"first"`
	for _, c := range []struct {
		name  string
		tags  [2]string // of the first answer, and of the later ones
		quirk string
		err   string
	}{
		{"breaks again and again", [2]string{first, first}, "", ""},
		{"falls silent", [2]string{first, first}, "silent", ""},
		{"changes meanwhile", [2]string{first, `"second"`}, "", "the file has changed"},
		{"changes meanwhile, and knows no If-Range", [2]string{first, `"second"`}, "simple", "the file has changed"},
		{"restarts", [2]string{first, first}, "restarts", ""},
		{"tells no version", [2]string{}, "", "the download broke off at byte 100000"},
		{"tells a weak version", [2]string{"W/" + first, "W/" + first}, "", "the download broke off at byte 100000"},
	} {
		var asked atomic.Int32
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			count := asked.Add(1)
			if c.quirk == "restarts" && count == 2 {
				http.Error(w, "later", http.StatusServiceUnavailable)
				return
			}
			if c.quirk == "simple" {
				r.Header.Del("If-Range")
			}
			n := min(count-1, 1)
			if c.tags[n] != "" {
				w.Header().Set("Etag", c.tags[n])
			}
			end := func() {}
			if c.quirk == "silent" && n == 0 {
				end = func() { <-r.Context().Done() }
			}
			http.ServeContent(&breaking{w, 100000, end}, r, "", time.Time{}, bytes.NewReader(file))
		}))
		u, _ := url.Parse(s.URL)
		d, err := startDownload(t.Context(), u, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		if c.quirk == "silent" {
			d.silence = time.Second // a later answer that takes as long is asked for again, too
		}
		got, err := io.ReadAll(d)
		if c.err == "" && (err != nil || !bytes.Equal(got, file)) {
			t.Errorf("a server that %s: %d bytes, %v", c.name, len(got), err)
		}
		if c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err) || errors.Is(err, io.ErrUnexpectedEOF) || !bytes.HasPrefix(file, got)) {
			t.Errorf("a server that %s: %d bytes, %v", c.name, len(got), err)
		}
		d.Close()
		s.Close()
	}
}

func TestDownloadKeepsSecrets(t *testing.T) {
	s := httptest.NewServer(http.NotFoundHandler())
	u, _ := url.Parse(strings.Replace(s.URL, "//", "//user:secret@", 1) + "/a.ova?key=secret")
	for _, want := range []string{"/a.ova: the server answers 404 Not Found", "/a.ova: dial tcp"} {
		if _, err := startDownload(t.Context(), u, time.Hour); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Error(err)
		}
		s.Close()
	}
}
