package daemon

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/esxitest"
	"github.com/duet-ft/duet/hvd/diskimage/imagetest"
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

	n, tried := 0, map[int]bool{}
	inBulk(s, func(w http.ResponseWriter, from, to int) bool {
		if tried[to] { // Requests overlap, so one of them might meet every fault.
			return false
		}
		tried[to] = true
		switch n++; n % 4 {
		case 1: // the line breaks within an answer
			w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, to, len(s.Disks[0])))
			w.Header().Set("Content-Length", fmt.Sprint(to+1-from))
			w.WriteHeader(http.StatusPartialContent)
			w.Write(make([]byte, 1<<16))
			return true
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
	x.snapshotsFromESXi(t)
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

// snapshotsFromESXi breaks an import off among the changes of its first disk, and then before its
// second disk. The third try has to recognize the first disk, which it can't read in order.
func (x *importing) snapshotsFromESXi(t *testing.T) {
	s, ctx := esxitest.Start(t), deadline(t)
	disk, delta := bytes.Clone(s.Disks[0]), imagetest.NewSnapshot(imagetest.SESparse, len(s.Disks[0]))
	delta.Scatter(disk, 400, rand.New(rand.NewPCG(1, 1)))
	s.Change(func() {
		s.Files["[store 1] My VM/0.vmdk"], s.Files["[store 1] My VM/1-sesparse.vmdk"] = s.Files[esxitest.Descriptor], delta.File
		s.Files[esxitest.Descriptor] = delta.Descriptor("1-sesparse.vmdk", "0.vmdk")
	})
	request := api.ESXiImport{From: s.Source, VM: "layered"}
	fails := func(text, root string, fault func(r *http.Request, from, to int) (refuse bool)) {
		t.Helper()
		s.Change(func() {
			s.OnRequest = func(w http.ResponseWriter, r *http.Request) bool {
				var from, to int
				fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &from, &to)
				refuse := fault(r, from, to)
				if refuse {
					w.WriteHeader(http.StatusForbidden)
				}
				return refuse
			}
		})
		j := x.ended(t, x.c, api.JobFailed)(x.c.ImportESXi(ctx, request))
		if d := x.ready(t, x.c, "layered", "root"); !strings.Contains(j.Text, text) || d.State != root {
			t.Fatalf("want %q: %+v, %+v", text, j, d)
		}
	}
	lastChanges := func(r *http.Request, from, to int) bool {
		return strings.HasSuffix(r.URL.Path, "sesparse.vmdk") && to-from > 256<<10 && to > 3<<20
	}
	fails("403", "partial", lastChanges)
	fails("started or changed", "partial", func(r *http.Request, from, to int) bool {
		if lastChanges(r, from, to) {
			s.Version = "2"
		}
		return false
	})
	fails("403", "ready", func(r *http.Request, from, to int) bool {
		return strings.HasPrefix(r.URL.Path, "/folder/base/") && to-from > 256<<10
	})
	s.Change(func() { delta.File[len(delta.File)-1]++ })
	fails("isn't that of", "ready", func(*http.Request, int, int) bool { return false })
	s.Change(func() { delta.File[len(delta.File)-1]-- })
	x.ended(t, x.c, api.JobDone)(x.c.ImportESXi(ctx, request))
	x.holds(t, "layered", disk, s.Disks[1])
}
