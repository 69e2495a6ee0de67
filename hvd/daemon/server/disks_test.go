package server

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
	"github.com/duet-ft/duet/hvd/diskimage"
)

// The disks of a fake: VM db has one, root, whose content is what was imported last.
func (f *fake) Volume(context.Context) (api.Report, error) {
	return api.Report{Rows: []api.ReportRow{{Name: "portal", Value: "here"}}, Verdict: "fine", OK: true}, nil
}

func (f *fake) Disks(context.Context) ([]api.Disk, error) { return f.disks, nil }

func (f *fake) disk(vm, disk, doing string) (api.Disk, error) {
	if vm != "db" || disk != "root" {
		return api.Disk{}, api.Errorf(http.StatusNotFound, "VM %s has no disk %s", vm, disk)
	}
	return api.Disk{VM: vm, Name: disk, Doing: doing}, nil
}

func (f *fake) AddDisk(_ context.Context, vm, disk string, size api.DiskSize) (api.Disk, error) {
	n := size.SizeBytes
	return f.disk(vm, disk, fmt.Sprint("add ", n))
}

func (f *fake) DeleteDisk(_ context.Context, vm, disk string) error {
	_, err := f.disk(vm, disk, "")
	return err
}

func (f *fake) GrowDisk(_ context.Context, vm, disk string, size api.DiskSize) (api.Disk, error) {
	n := size.SizeBytes
	return f.disk(vm, disk, fmt.Sprint("grow ", n))
}

func (f *fake) CopyDisk(_ context.Context, vm, disk string, to api.DiskName) (api.Disk, error) {
	return f.disk(vm, disk, "copy "+to.VM+" "+to.Disk)
}

func (f *fake) CheckImage(_ context.Context, vm, disk string, s diskimage.Sample) (api.ImageCheck, error) {
	f.note("check %d and %d of %d bytes", len(s.Head), len(s.End), s.Size)
	_, err := f.disk(vm, disk, "")
	return api.ImageCheck{What: diskimage.Look(s).What, Note: "a note"}, err
}

func (f *fake) ImportAsIs(ctx context.Context, vm, disk string, file io.Reader, size int64, _ int) (api.Disk, error) {
	f.note("as it is")
	return f.ImportDisk(ctx, vm, disk, file, size, 0)
}

func (f *fake) ImportDisk(_ context.Context, vm, disk string, image io.Reader, _ int64, _ int) (api.Disk, error) {
	d, err := f.disk(vm, disk, "")
	if err != nil {
		return d, err
	}
	content, err := io.ReadAll(image)
	if err == nil {
		f.content = content
	}
	f.imported <- err
	return d, err
}

// hvd/daemon's TestResumeRefused asks for these two.
func (f *fake) Sums(context.Context, string, string, int64) (api.DiskSums, error) {
	return api.DiskSums{}, errors.ErrUnsupported
}

func (f *fake) ResumeImport(context.Context, string, string, int64, io.Reader) (api.Disk, error) {
	return api.Disk{}, errors.ErrUnsupported
}

func (f *fake) ExportDisk(_ context.Context, vm, disk, _ string, size func(n int64), w io.Writer) error {
	f.note("export %s %s", vm, disk)
	if _, err := f.disk(vm, disk, ""); err != nil {
		return err
	}
	size(int64(len(f.content)))
	half := f.content[:len(f.content)/2]
	if _, err := w.Write(half); err != nil || f.cut {
		return errors.Join(err, errors.New("the volume is gone"))
	}
	_, err := w.Write(f.content[len(half):])
	return err
}

// checked asks whether a disk takes an image, and sends a file that is none.
func checked(ctx context.Context, t *testing.T, f *fake, c *api.Client) {
	t.Helper()
	image := append([]byte("QFI\xfb"), make([]byte, diskimage.HeadSize+1)...)
	s, err := diskimage.Read(bytes.NewReader(image), int64(len(image)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := c.CheckImage(ctx, "db", "root", s); err != nil || got != (api.ImageCheck{What: "a qcow2 file", Note: "a note"}) {
		t.Errorf("check: %+v, %v", got, err)
	}
	if _, err := c.CheckImage(ctx, "db", "root", diskimage.Sample{Head: []byte("x"), Size: 2}); err == nil || !strings.Contains(err.Error(), "1 bytes of an image of 2") {
		t.Errorf("a check of too little: %v", err)
	}
	if _, err := c.CheckImage(ctx, "db", "root", diskimage.Sample{Head: []byte("x"), Size: -2}); err == nil || !strings.Contains(err.Error(), "expected the image's size") {
		t.Errorf("a check of a size that there isn't: %v", err)
	}
	if d, err := c.Import(ctx, "db", "root", strings.NewReader("any file"), 8, true); err != nil || d.Name != "root" || <-f.imported != nil || string(f.content) != "any file" {
		t.Errorf("as it is: %v, %q", err, f.content)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if want := []string{fmt.Sprintf("check 65536 and 512 of %d bytes", len(image)), "as it is"}; !slices.Equal(f.asked, want) {
		t.Errorf("asked for %q, want %q", f.asked, want)
	}
	f.asked = nil
}

// TestDisks sends images larger than any other body, gets them back, and breaks both off.
func TestDisks(t *testing.T) {
	f := &fake{imported: make(chan error, 4)}
	addr, key := serve(t, f, token)
	c := api.Dial(api.Config{Address: addr, Token: token, Fingerprint: api.Fingerprint(public(key))})
	defer c.Close()
	ctx := deadline(t)
	if r, err := c.Volume(ctx); err != nil || !r.OK || len(r.Rows) != 1 {
		t.Errorf("volume: %+v, %v", r, err)
	}
	if list, err := c.Disks(ctx); err != nil || len(list) != 0 {
		t.Errorf("no disks: %+v, %v", list, err)
	}
	for want, ask := range map[string]func() (api.Disk, error){
		"add 4096":     func() (api.Disk, error) { return c.AddDisk(ctx, "db", "root", 4096) },
		"grow 8192":    func() (api.Disk, error) { return c.GrowDisk(ctx, "db", "root", 8192) },
		"copy web new": func() (api.Disk, error) { return c.CopyDisk(ctx, "db", "root", api.DiskName{VM: "web", Disk: "new"}) },
	} {
		if d, err := ask(); err != nil || d.Doing != want || d.Name != "root" {
			t.Errorf("%s: %+v, %v", want, d, err)
		}
	}
	image := bytes.Repeat([]byte("image "), 1<<20)
	if err := c.ImportDisk(ctx, "db", "root", bytes.NewReader(image), -1); err != nil || <-f.imported != nil || !bytes.Equal(f.content, image) {
		t.Errorf("import: %v, %d bytes", err, len(f.content))
	}
	checked(ctx, t, f, c)
	f.content = image
	export := func() ([]byte, error) {
		r, n, err := c.ExportDisk(ctx, "db", "root")
		if err != nil {
			return nil, err
		}
		defer r.Close()
		if n != int64(len(image)) {
			t.Errorf("export says %d bytes", n)
		}
		return io.ReadAll(r)
	}
	if got, err := export(); err != nil || !bytes.Equal(got, image) {
		t.Errorf("export: %v, %d bytes", err, len(got))
	}
	f.cut = true
	if got, err := export(); err == nil {
		t.Errorf("an export that broke off: no error after %d bytes", len(got))
	}
	broken := io.MultiReader(bytes.NewReader(image), iotest.ErrReader(errors.New("file is gone")))
	if err := c.ImportDisk(ctx, "db", "root", broken, -1); err == nil {
		t.Error("an import that broke off: no error")
	}
	select {
	case err := <-f.imported:
		if err == nil {
			t.Error("an import that broke off has a proper end for the host")
		}
	case <-ctx.Done():
		t.Error("the host never learns that the import broke off")
	}
	read := false
	refused := c.ImportDisk(ctx, "db", "other", readerFunc(func(p []byte) (int, error) { read = true; return len(p), nil }), -1)
	if refused == nil || !strings.Contains(refused.Error(), "has no disk") || read {
		t.Errorf("a refused import: %v, image read: %t", refused, read)
	}
	if err := c.DeleteDisk(ctx, "db", "root"); err != nil {
		t.Error(err)
	}
	if err := c.DeleteDisk(ctx, "db", "other"); err == nil {
		t.Error("a disk that isn't there was deleted")
	}
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// TestRefusedImage sends images as browsers do, which look for an answer when they have sent all, or before: they must hear why the
// image is refused.
func TestRefusedImage(t *testing.T) {
	s := httptest.NewServer(Handler(Config{Operations: opstest.Table(&fake{}), Log: func(string) {}}))
	defer s.Close()
	const size = 32 << 20 // more than sockets hold
	for _, sent := range []int{size, 1} {
		conn, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(5 * time.Minute))
		fmt.Fprintf(conn, "PUT /v1/vms/db/disks/other/content HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n", size)
		if n, err := conn.Write(make([]byte, sent)); err != nil {
			t.Errorf("the connection breaks after %d of %d bytes: %v", n, sent, err)
			continue
		}
		a, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Errorf("no answer after %d bytes: %v", sent, err)
			continue
		}
		if e := api.ReadError(a); e.Status != http.StatusNotFound || e.Line != "VM db has no disk other" {
			t.Errorf("after %d bytes: %+v", sent, e)
		}
	}
}

// TestHead asks for the header of what is long: no disk is read for that, and no recording made.
func TestHead(t *testing.T) {
	f := &fake{stream: io.NopCloser(strings.NewReader("recording")), content: []byte("disk")}
	s := httptest.NewServer(Handler(Config{Operations: opstest.Table(f), Log: func(string) {}}))
	defer s.Close()
	for _, path := range []string{"/v1/vms/db/disks/root/content", "/v1/vms/db/recording?for=1s"} {
		a, err := http.Head(s.URL + path)
		if err != nil {
			t.Errorf("%s: %v", path, err)
			continue
		}
		a.Body.Close()
		if a.StatusCode != http.StatusMethodNotAllowed || a.Header.Get("Allow") != http.MethodGet {
			t.Errorf("%s: status %d, allowed is %q", path, a.StatusCode, a.Header.Get("Allow"))
		}
	}
	if len(f.asked) != 0 {
		t.Errorf("the backend was asked for %q", f.asked)
	}
}
