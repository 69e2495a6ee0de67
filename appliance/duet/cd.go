package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/diskimage/formats"
)

// changeCD puts an image into a VM's drive, or takes it out.
func changeCD(ctx context.Context, e env) error {
	name, what := e.args[0], e.arg(1)
	if e.on("eject") == (what != "") {
		return e.misuse("give a FILE or --eject")
	}
	limited, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	v, err := e.client.VM(limited, name)
	// A host without a replica can't know what the guest can do. The request is refused if it can't.
	running := v.ChangesCD || v.Owner == api.OwnerOther && v.Role == "standby" && v.Unprotected
	switch {
	case err != nil:
		return err
	case what != "" && v.Boot == "":
		return fmt.Errorf("VM %s has no CD drive, as it doesn't boot by firmware: duet vm set %[1]s boot=firmware, or boot=bios", name)
	case what != "":
		return interruptible(ctx, func() error { return putCD(ctx, e, name, what, running, func() error { return nil }) })
	case v.CD == "" && !running && blankCD(v) != "":
		v.CD = blankCD(v)
	case v.CD == "":
		_, err = fmt.Fprintf(e.out, "VM %s has no CD in its drive\n", name)
		return err
	}
	if running {
		err = e.client.EjectCD(limited, name)
	} else {
		err = e.client.DeleteDisk(limited, name, v.CD)
	}
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(e.out, "the CD of VM %s is ejected, and its disk %s deleted\n", name, api.OneLine(v.CD))
	return err
}

// blankCD returns the disk that keeps the place of a drive which was emptied while the VM ran.
func blankCD(v api.VM) string {
	if v.Disks != nil {
		for _, d := range *v.Disks {
			if d.CD {
				return d.Name
			}
		}
	}
	return ""
}

// insertCD is putCD for a stopped VM.
func insertCD(ctx context.Context, e env, vm, what string, checked func() error) error {
	return putCD(ctx, e, vm, what, false, checked)
}

// putCD looks at the image first: a wrong file doesn't cost the CD that is there. checked is
// called in between.
func putCD(ctx context.Context, e env, vm, what string, running bool, checked func() error) error {
	image, size, path, err := openCD(ctx, e, what)
	if err != nil {
		return err
	}
	defer image.Close()
	s, whole, err := diskimage.Start(image, size)
	if err == nil {
		err = s.CheckCD()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if size < 0 { // a disk needs its size before its content
		f, err := spoolCD(ctx, e, whole)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		defer discard(f)
		if s.Size, err = f.Seek(0, io.SeekEnd); err == nil {
			err = s.CheckCD()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		whole = io.NewSectionReader(f, 0, s.Size)
	}
	if err := checked(); err != nil {
		return err
	}
	if running {
		disk, err := e.client.InsertCD(ctx, vm, whole, s.Size)
		if err == nil {
			_, err = fmt.Fprintf(e.out, "VM %s has the CD in its drive, as disk %s\n", vm, api.OneLine(disk.Name))
		}
		return err
	}
	disk, err := makeDrive(ctx, e, vm, vmimport.DiskSize(uint64(s.Size)))
	if err != nil {
		return err
	}
	im := e.importer(vm, path)
	im.Filled = func(api.Disk, int64) {}
	if err := im.Send(ctx, disk, whole, s.Size); err != nil {
		return fmt.Errorf("%w; the CD isn't complete: duet vm cd with the same file resumes, and duet vm cd %s --eject removes it", err, vm)
	}
	_, err = fmt.Fprintf(e.out, "VM %s has the CD in its drive, as disk %s; it starts from it if none of its other disks boots\n", vm, api.OneLine(disk))
	return err
}

// openCD opens what the command line names: size bytes, or -1. path is its name for people.
func openCD(ctx context.Context, e env, what string) (in io.ReadCloser, size int64, path string, err error) {
	if what == "-" {
		return io.NopCloser(e.in), -1, fromInput, nil
	}
	u, err := webAddress(what)
	if err != nil {
		return nil, 0, "", err
	}
	if u != nil {
		d, err := startDownload(ctx, u, e.timeout)
		if err != nil {
			return nil, 0, "", err
		}
		return d, d.size, shownAddress(u), nil
	}
	image, err := formats.OpenAsIs(what)
	if err != nil {
		return nil, 0, "", err
	}
	return struct {
		io.Reader
		io.Closer
	}{image.Reader(), image}, image.Size, what, nil
}

// spoolCD copies an image into a file without a name, which is gone when the program ends, however that ends.
func spoolCD(ctx context.Context, e env, image io.Reader) (*os.File, error) {
	f, err := os.CreateTemp("", "duet-cd-")
	if err != nil {
		return nil, err
	}
	_ = os.Remove(f.Name()) // Windows removes no file that is open: see discard
	why := fmt.Sprintf("the image doesn't tell its size: it goes into a temporary file in %s first (TMPDIR in the environment names another directory)", os.TempDir())
	if err := e.spool(ctx, why, f, image); err != nil {
		discard(f)
		return nil, err
	}
	return f, nil
}

// discard closes a temporary file, and removes it if it still has a name.
func discard(f *os.File) {
	f.Close()
	os.Remove(f.Name())
}

// makeDrive gives a VM a CD of size bytes in place of the one it has, and returns the name of its disk. One of that size stays, so that a copy that
// broke off goes on.
func makeDrive(ctx context.Context, e env, vm string, size uint64) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	disks, err := e.importHost().DisksOf(ctx, vm)
	if err != nil {
		return "", err
	}
	if i := slices.IndexFunc(disks, func(d api.Disk) bool { return d.CD }); i >= 0 {
		if disks[i].SizeBytes == size {
			return disks[i].Name, nil
		}
		if err := e.client.DeleteDisk(ctx, vm, disks[i].Name); err != nil {
			return "", err
		}
	}
	name := "cd"
	for n := 2; slices.ContainsFunc(disks, func(d api.Disk) bool { return d.Name == name && !d.CD }); n++ {
		name = fmt.Sprint("cd", n)
	}
	if _, err := e.client.AddDisk(ctx, vm, name, size); err != nil {
		return "", err
	}
	patch, _ := json.Marshal(object{"cd": name}) // a text has a form in JSON
	if _, err := e.client.Redefine(ctx, vm, patch); err != nil {
		if e.client.DeleteDisk(ctx, vm, name) != nil {
			return "", fmt.Errorf("%w; an empty disk is left: duet disk delete %s %s", err, vm, name)
		}
		return "", err
	}
	return name, nil
}

// ownCD are the names that makeDrive gives.
var ownCD = regexp.MustCompile(`^cd[0-9]*$`)

// lossOfCD has a question only for a disk that somebody made the CD by cd=NAME: there may be no file of it.
func lossOfCD(ctx context.Context, e env) (string, error) {
	disks, err := e.importHost().DisksOf(ctx, e.args[0])
	for _, d := range disks {
		if d.CD && !ownCD.MatchString(d.Name) {
			return fmt.Sprintf("Disk %s of VM %s (%s) is its CD: its content will be lost.", d.Name, d.VM, sizeText(d.SizeBytes)), nil
		}
	}
	return "", err
}
