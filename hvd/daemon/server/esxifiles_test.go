package server

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/esxitest"
	"github.com/duet-ft/duet/hvd/daemon/internal/esxi"
)

func TestESXiMayAnswerAWholeRangeWith200(t *testing.T) {
	s := esxitest.Start(t)
	files, err := openESXi(t.Context(), s.Source)
	esxiSays(t, err, "")
	defer files.close()
	u, _ := files.vm.URL("/vmfs/volumes/store 1/My VM/My VM.vmdk")
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, u.String(), nil)
	text := string(s.Files[esxitest.Descriptor])
	r.Header.Set("Range", fmt.Sprintf("bytes=0-%d", len(text)-1))
	a, err := files.vm.Client.Do(r)
	esxiSays(t, err, "")
	a.Body.Close()
	if a.StatusCode != http.StatusOK || a.Header.Get("Content-Range") != "" {
		t.Errorf("the mock answers unlike ESXi: %s, %v", a.Status, a.Header)
	}

	// A whole file is no answer to any other range. Most of these have no Content-Length.
	long := strings.Repeat("x", 10000)
	s.Change(func() {
		s.OnRequest = func(w http.ResponseWriter, r *http.Request) bool {
			if r.Header.Get("Range") == "bytes=1-10000" {
				w.Header().Set("Content-Length", "10000")
			}
			io.WriteString(w, long)
			return true
		}
	})
	for _, c := range []struct {
		size, at int64
		n        int
		text     string
	}{{10000, 0, 10000, ""}, {10000, 0, 9999, "only as a whole"}, {10001, 1, 10000, "only as a whole"}, {9999, 0, 9999, "has changed"}} {
		f := &webFile{url: u, found: u, size: c.size, version: " ", client: files.vm.Client, limit: newThrottle()}
		_, _, err := f.ask(t.Context(), c.at, c.n)
		esxiSays(t, err, c.text)
	}
}

func TestESXiErrorsNameCauseAndCure(t *testing.T) {
	refuse := func(path string, status int) func(*esxitest.Server) {
		return func(s *esxitest.Server) {
			s.OnRequest = func(w http.ResponseWriter, r *http.Request) bool {
				if strings.HasSuffix(r.URL.Path, path) {
					w.WriteHeader(status)
				}
				return strings.HasSuffix(r.URL.Path, path)
			}
		}
	}
	const locked, busy = "locked file: shut down other VMs that use this disk", "limits its clients: let other imports"
	for _, c := range []struct {
		text   string
		change func(*esxitest.Server)
	}{
		{locked, func(s *esxitest.Server) { s.Locked = "[store 1] My VM/My VM-flat.vmdk" }},
		{locked, func(s *esxitest.Server) { s.Locked = "[store 2] My VM/My VM-delta.vmdk" }},
		{locked, func(s *esxitest.Server) { s.Locked = "[store 1] base/My VM-flat.vmdk" }},
		{locked, func(s *esxitest.Server) { s.Locked = esxitest.Descriptor }},
		{"on vSAN, which ESXi doesn't serve as a file: move the VM", (*esxitest.Server).MoveToVSAN},
		{"403 Forbidden: give a user who may browse", refuse("-flat.vmdk", http.StatusForbidden)},
		{busy, refuse("/sdk", http.StatusTooManyRequests)},
		{busy, refuse("-flat.vmdk", http.StatusTooManyRequests)},
		{"the VM is running on ESXi", func(s *esxitest.Server) {
			s.OnRequest = func(_ http.ResponseWriter, r *http.Request) bool {
				if strings.HasSuffix(r.URL.Path, "-flat.vmdk") {
					s.Power = "poweredOn"
				}
				return false
			}
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, begun := overLine(t), time.Now()
			c.change(s)
			_, err := openESXi(t.Context(), s.Source)
			esxiSays(t, err, c.text)
			for _, misleading := range []string{"same directory", "same folder", "put it there", "convert", "damaged"} {
				if strings.Contains(err.Error(), misleading) {
					t.Errorf("the advice misleads: %v", err)
				}
			}
			if took := time.Since(begun); took > time.Minute || c.text != busy && took > esxiRequestPatience {
				t.Errorf("it took %v: %v", took, err)
			}
		})
	}
}

func TestESXiImportWaitsForALimitAndALock(t *testing.T) {
	for _, status := range []int{http.StatusTooManyRequests, http.StatusServiceUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			s, begun := overLine(t), time.Now()
			s.Limit, s.Busy = 2, status
			esxiSays(t, importFirst(t, s, false, s.Disks[0]), "")
			if took := time.Since(begun); took < 30*time.Second || took > 2*busyPatience {
				t.Errorf("%d: want one wait for the block's end, and it took %v", status, took)
			}
		})
	}
	for lock, text := range map[time.Duration]string{50 * time.Minute: "", 2 * time.Hour: "locked file"} {
		synctest.Test(t, func(t *testing.T) {
			s, begun := overLine(t), time.Now()
			s.OnRequest = func(_ http.ResponseWriter, r *http.Request) bool {
				var from int
				if fmt.Sscanf(r.Header.Get("Range"), "bytes=%d", &from); from>>20 == 10 || from>>20 == 11 {
					s.Locked = "[store 1] My VM/My VM-flat.vmdk"
				}
				if time.Since(begun) > lock {
					s.Locked = ""
				}
				return false
			}
			esxiSays(t, importFirst(t, s, false, s.Disks[0]), text)
		})
	}
}

func TestThrottleNarrowsAndWidens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := newThrottle()
		width := func() int32 {
			var running atomic.Int32
			end := make(chan struct{})
			for range 2 * requestsAtOnce {
				go limit.do(t.Context(), func() error { running.Add(1); <-end; return nil })
			}
			synctest.Wait()
			defer synctest.Wait()
			defer close(end)
			return running.Load()
		}
		if n := width(); n != requestsAtOnce {
			t.Errorf("%d requests at first", n)
		}
		header := http.Header{"Retry-After": {"7"}}
		busy, _ := esxi.IsBusy(&http.Response{StatusCode: http.StatusTooManyRequests, Header: header})
		begun, answers := time.Now(), []error{busy, errSlow}
		err := limit.do(t.Context(), func() (err error) { err, answers = answers[0], answers[1:]; return err })
		if n := width(); n != requestsAtOnce-2 || time.Since(begun) != 7*time.Second || err != errSlow {
			t.Errorf("%d requests after %v: %v", n, time.Since(begun), err)
		}
		begun, busy.RetryAfter = time.Now(), 24*time.Hour
		err = limit.do(t.Context(), func() error { return busy })
		if n := width(); n != 1 || time.Since(begun) != busyPatience || !errors.Is(err, busy) {
			t.Errorf("%d requests after %v: %v", n, time.Since(begun), err)
		}
		for range 4 * widenAfter {
			limit.do(t.Context(), func() error { return nil })
		}
		if n := width(); n != requestsAtOnce {
			t.Errorf("%d requests in the end", n)
		}
	})
}
