package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage"
)

// The disks of a host: root of VM db, which is imported to and exported from. Disk data is being zeroed at the first look.

func (h *host) Volume(context.Context) (api.Report, error) {
	return api.Report{
		Rows: []api.ReportRow{
			{Name: "portal", Value: "192.0.2.5:3260"},
			{Name: "COMPARE AND WRITE", Value: "no", Trouble: "without it nothing decides\x1b"},
		},
		Verdict: "no pair can work with this volume as it is: without it nothing decides",
	}, nil
}

func (h *host) Disks(context.Context) ([]api.Disk, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.looks++
	data := api.Disk{VM: "db", Name: "data", SizeBytes: 3 << 20, State: "new", Doing: cmp.Or(h.doing, "zeroing"), Percent: 41.6, CD: h.cd}
	if h.looks > 2 || len(h.asked) == 0 && h.looks > 1 {
		data.State, data.Doing = "ready", ""
		if h.doing == cancelledZeroing {
			data.State = "partial"
		}
	}
	return []api.Disk{
		{VM: "db", Name: "root", SizeBytes: 20 << 30, State: "ready"},
		data,
		{VM: "web", Name: "root", SizeBytes: 4097, State: "partial", Error: "the image broke off"},
	}, nil
}

func (h *host) AddDisk(_ context.Context, vm, disk string, size api.DiskSize) (api.Disk, error) {
	n := size.SizeBytes
	h.note(fmt.Sprintf("add disk %s of %s, %d bytes", disk, vm, n))
	return api.Disk{VM: vm, Name: disk, SizeBytes: n, State: "new"}, nil
}

func (h *host) DeleteDisk(_ context.Context, vm, disk string) error {
	if err := missing(vm); err != nil {
		return err
	}
	if disk == "dat" {
		return api.Errorf(http.StatusNotFound, "VM %s has no disk %s", vm, disk)
	}
	h.note("delete disk " + disk + " of " + vm)
	return nil
}

func (h *host) GrowDisk(_ context.Context, vm, disk string, size api.DiskSize) (api.Disk, error) {
	n := size.SizeBytes
	if err := missing(vm); err != nil {
		return api.Disk{}, err
	}
	h.note(fmt.Sprintf("grow disk %s of %s to %d bytes", disk, vm, n))
	if vm == "web" {
		return api.Disk{}, api.Errorf(http.StatusConflict, "VM web isn't stopped: stop it first")
	}
	if n >= 1<<40 { // its job fails later
		return api.Disk{VM: vm, Name: disk, State: "ready", Doing: "growing"}, nil
	}
	return api.Disk{VM: vm, Name: disk, SizeBytes: n, State: "ready"}, nil
}

func (h *host) CopyDisk(_ context.Context, vm, disk string, to api.DiskName) (api.Disk, error) {
	h.note(fmt.Sprintf("copy disk %s of %s to %s of %s", disk, vm, to.Disk, to.VM))
	return api.Disk{VM: to.VM, Name: to.Disk, State: "partial", Doing: "copying"}, nil
}

func (h *host) CheckImage(_ context.Context, _, disk string, s diskimage.Sample) (api.ImageCheck, error) {
	if disk == "full" {
		return api.ImageCheck{}, api.Errorf(http.StatusBadRequest, "disk image is too large")
	}
	return api.ImageCheck{What: diskimage.Look(s).What, Note: "the image may be cut"}, nil
}

func (h *host) ImportAsIs(ctx context.Context, vm, disk string, file io.Reader, size int64, _ int) (api.Disk, error) {
	h.note("as it is")
	return h.ImportDisk(ctx, vm, disk, file, size, 0)
}

func (h *host) ImportDisk(_ context.Context, vm, disk string, image io.Reader, size int64, _ int) (api.Disk, error) {
	b, err := io.ReadAll(image)
	if err != nil {
		return api.Disk{}, err
	}
	h.note(fmt.Sprintf("import disk %s of %s, %d bytes: %q", disk, vm, size, b))
	d := api.Disk{VM: vm, Name: disk, State: "ready"}
	if disk == "root" {
		d.Note = "VM db will start"
		d.Findings = []api.DiskFinding{{Effect: "no-start", Text: "/etc/fstab names /dev/sda2", Cure: "Name it by its UUID"}}
	}
	return d, nil
}

// Sums and ImportRest are those of an older host, which has neither. hvd/daemon's TestImportVM runs them on a real one.
func (h *host) Sums(context.Context, string, string, int64) (api.DiskSums, error) {
	return api.DiskSums{}, api.Errorf(http.StatusNotFound, "no such resource")
}

func (h *host) ResumeImport(context.Context, string, string, int64, io.Reader) (api.Disk, error) {
	return api.Disk{}, api.Errorf(http.StatusNotFound, "no such resource")
}

func (h *host) ExportDisk(_ context.Context, vm, disk, _ string, size func(n int64), w io.Writer) error {
	h.note("export disk " + disk + " of " + vm)
	if disk != "root" {
		return api.Errorf(http.StatusNotFound, "VM %s has no disk %s", vm, disk)
	}
	content := h.disk
	if content == nil {
		content = []byte("what the disk holds\n")
	}
	size(int64(len(content)))
	if h.cut {
		_, err := w.Write(content[:len(content)/2])
		return errors.Join(err, errors.New("the volume is gone"))
	}
	_, err := w.Write(content)
	return err
}

// TestExport writes a disk to a file with holes; one that breaks off leaves no file, and nothing is overwritten.
func TestExport(t *testing.T) {
	content := append(make([]byte, 1<<20), "end of the disk"...)
	h := &host{disk: content}
	s := serve(t, h)
	path := filepath.Join(t.TempDir(), "root.raw")
	export := func() error {
		return run(context.Background(), append(s.flags(), "disk", "export", "db", "root", path), nil, io.Discard, io.Discard)
	}
	if err := export(); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, content) {
		t.Errorf("the file has %d bytes (%v)", len(got), err)
	}
	if err := export(); !errors.Is(err, os.ErrExist) {
		t.Errorf("an export over a file: %v", err)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	h.cut = true
	h.disk = make([]byte, 8<<20)
	if err := export(); err == nil {
		t.Error("an export that broke off: no error")
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("an export that broke off leaves a file (%v)", err)
	}
}

// TestGrow says what is left to do in the guest, or why the disk hasn't grown.
func TestGrow(t *testing.T) {
	t.Parallel()
	full := api.Job{Kind: api.JobGrow, VM: "db", Target: "root", State: api.JobFailed, Text: "the pool is full"}
	for _, c := range []struct {
		size string
		jobs []api.Job
		want string
	}{
		{"40G", nil, "in the guest: enlarge the partition"},
		{"4T", []api.Job{full}, "disk root of VM db has 20G: the pool is full"},
		{"4T", nil, "disk root of VM db has 20G: the change was interrupted"},
	} {
		var notes strings.Builder
		err := run(t.Context(), append(serve(t, &host{work: work{jobs: c.jobs}}).flags(), "disk", "grow", "db", "root", c.size), nil, io.Discard, &notes)
		if said := fmt.Sprint(&notes, err); !strings.Contains(said, c.want) || strings.Contains(said, "growpart") != (err == nil) {
			t.Errorf("%s, want %s", said, c.want)
		}
	}
}

func TestSizes(t *testing.T) {
	for text, want := range map[string]uint64{"4096": 4096, "1K": 1 << 10, "512M": 512 << 20, "20g": 20 << 30, "20 GiB": 20 << 30, "3T": 3 << 40} {
		if n, err := parseSize(text); err != nil || n != want {
			t.Errorf("%s: %d, %v", text, n, err)
		}
		if again, err := parseSize(sizeText(want)); err != nil || again != want {
			t.Errorf("%d as text is %s, which is %d, %v", want, sizeText(want), again, err)
		}
	}
	for _, text := range []string{"", "0", "G", "-1", "1.5", "17179869184G", "20Gbit", strings.Repeat("9", 40)} {
		if n, err := parseSize(text); !errors.Is(err, errUsage) {
			t.Errorf("%q: %d, %v", text, n, err)
		}
	}
}

// TestImport asks the host what it makes of an image before it sends that, unless any file is to be taken.
func TestImport(t *testing.T) {
	h := &host{}
	s := serve(t, h)
	path := filepath.Join(t.TempDir(), "image")
	if err := os.WriteFile(path, []byte("content"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ line, asked, out, notes, err string }{
		{"db root " + path, `import disk root of db, 7 bytes: "content"`, "disk root of VM db holds the image, 7 bytes\n", "the image may be cut\nVM db will start\n/etc/fstab names /dev/sda2. Name it by its UUID\n", ""},
		{"db root -", `import disk root of db, -1 bytes: "piped"`, "disk root of VM db holds the image, 5 bytes\n", "the image may be cut\nVM db will start\n/etc/fstab names /dev/sda2. Name it by its UUID\n", ""},
		{"db root - --as-is", `as it is; import disk root of db, -1 bytes: "piped"`, "disk root of VM db holds the image, 5 bytes\n", "VM db will start\n/etc/fstab names /dev/sda2. Name it by its UUID\n", ""},
		{"db full " + path, "", "", "", "disk image is too large"},
		{"--as-is db full " + path, `as it is; import disk full of db, 7 bytes: "content"`, "disk full of VM db holds the image, 7 bytes\n", "", ""},
		{"db root - more", "", "", "", "too many arguments"},
	} {
		h.asked = nil
		var out, notes bytes.Buffer
		err := run(t.Context(), append(append(s.flags(), "disk", "import"), strings.Fields(c.line)...), strings.NewReader("piped"), &out, &notes)
		if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: %v", c.line, err)
		}
		if asked := strings.Join(h.asked, "; "); asked != c.asked || out.String() != c.out || notes.String() != c.notes {
			t.Errorf("%s: the host was asked for %q; output %q, notes %q", c.line, asked, out.String(), notes.String())
		}
	}
}

// TestImportVMWaits: the command goes by the disks as they are when the host has ended the import before.
func TestImportVMWaits(t *testing.T) {
	h := &host{doing: "importing"}
	err := run(t.Context(), append(serve(t, h).flags(), "vm", "import", "-", "db", "size=1M"), strings.NewReader("\xeb\x00"), io.Discard, io.Discard)
	if !errors.Is(err, vmimport.ErrOtherVM) || h.looks != 2 {
		t.Errorf("%v, after %d looks", err, h.looks)
	}
}

const cancelledZeroing = "zeroing until the partner's job is cancelled"

func TestCreateDiskCancelled(t *testing.T) {
	h := &host{doing: cancelledZeroing, looks: 2}
	err := run(t.Context(), append(serve(t, h).flags(), "disk", "create", "db", "data", "3M"), strings.NewReader(""), io.Discard, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "disk data of VM db is incomplete") {
		t.Error(err)
	}
}
