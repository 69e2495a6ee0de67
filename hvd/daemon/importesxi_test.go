package daemon

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/esxitest"
)

// inBulk has f see the requests for large parts of a disk, which only the job makes.
func inBulk(s *esxitest.Server, f func(w http.ResponseWriter, from, to int) (answered bool)) {
	s.Change(func() {
		s.OnRequest = func(w http.ResponseWriter, r *http.Request) bool {
			var from, to int
			fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &from, &to)
			return to-from > 1<<20 && f(w, from, to)
		}
	})
}

// fromESXi is a part of TestImportVM.
func (x *importing) fromESXi(t *testing.T) {
	s, ctx := esxitest.Start(t), deadline(t)
	line := fmt.Sprintf("echo '%s' | duet vm import '%s' memory=96M", s.Source.Password, s.Source.URL)
	x.run(t, line+" --yes", 2, "give it by --esxi-fingerprint")
	line += " --esxi-fingerprint " + s.Source.Fingerprint
	x.run(t, line+" Bad_Name", 1, "name")
	request := api.ESXiImport{From: s.Source}
	for _, c := range []struct {
		text   string
		change func()
	}{
		{"is running", func() { s.Power = "poweredOn" }},
		{"started or changed", func() { s.Version = "2" }},
		{"started or changed", func() {
			s.Files[esxitest.Descriptor] = bytes.Replace(s.Files[esxitest.Descriptor], []byte("01"), []byte("02"), 1)
			copy(s.Disks[0][18<<20:], "the guest wrote this")
		}},
	} {
		inBulk(s, func(_ http.ResponseWriter, _, to int) bool {
			if to > 18<<20 {
				c.change()
			}
			return false
		})
		j := x.ended(t, x.c, api.JobFailed)(x.c.ImportESXi(ctx, request))
		if d := x.ready(t, x.c, "my-vm", "root"); !strings.Contains(j.Text, c.text) || d.State != "partial" {
			t.Fatalf("want %q: %+v, %+v", c.text, j, d)
		}
		s.Change(func() { s.Power = "poweredOff" })
	}

	inBulk(s, func(w http.ResponseWriter, _, _ int) bool { w.WriteHeader(http.StatusServiceUnavailable); return true })
	j, err := x.c.ImportESXi(ctx, request)
	succeeds(t, err)
	refusedAs(t, "a second import", errOf(x.c.ImportESXi(ctx, request)), api.ReasonDisksBusy)
	x.ended(t, x.c, api.JobFailed)(x.c.CancelJob(ctx, j.ID))

	n := 0
	inBulk(s, func(w http.ResponseWriter, from, to int) bool {
		switch n++; n % 4 {
		case 1: // the line breaks within an answer
			w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, to, len(s.Disks[0])))
			w.WriteHeader(http.StatusPartialContent)
			w.Write(make([]byte, 1<<16))
			panic(http.ErrAbortHandler)
		case 3:
			s.Session = "expired"
		}
		return false
	})
	x.run(t, line, 0, "it is imported from ESXi", "has the image's first", "is a snapshot")
	if v, err := x.c.VM(ctx, "my-vm"); err != nil || v.MemoryMiB != 96 {
		t.Errorf("%+v, %v", v, err)
	}
	x.holds(t, "my-vm", s.Disks...)
	for _, list := range []string{"audit", "events", "jobs"} {
		a, err := x.c.Send(ctx, http.MethodGet, "/v1/"+list)
		succeeds(t, err)
		b, _ := io.ReadAll(a.Body)
		a.Body.Close()
		if !bytes.Contains(b, []byte("ESXi")) || bytes.Contains(b, []byte("sesame")) {
			t.Errorf("%s: %s", list, b)
		}
	}
}
